/** Typed topics. */
import { payloadError, type Codec } from './codec.ts'
import type { MessageContext, MessageHandler } from './consumer/message-context.ts'
import { clientErrors } from './core/errors.ts'
import { checkTopicName } from './core/names.ts'
import type { ReceivedMessage } from './core/received-message.ts'
import type { OutgoingMessage } from './producer/outgoing-message.ts'

const CONTENT_TYPE = 'content-type'

/**
 * Binds a topic name to a codec, for type-safe sending and consuming.
 *
 * ```ts
 * const orders = new TypedTopic('Orders', json((value) => Order.parse(value)))
 * await producer.send(orders.message({ id: 7, amount: 120 }, { tag: 'new' }))
 * await consumer.subscribe(orders.name).run(orders.handler(async (order) => { await bill(order.amount) }))
 * ```
 */
export class TypedTopic<Value> {
  /** The topic name. */
  readonly name: string
  readonly #codec: Codec<Value>

  /** @throws `CLIENT_MESSAGE_ILLEGAL` if the topic name is invalid. */
  constructor(name: string, codec: Codec<Value>) {
    checkTopicName(name)
    this.name = name
    this.#codec = codec
  }

  /** Encodes a value as a message for `Producer.send`. */
  message(value: Value, fields: Omit<OutgoingMessage, 'topic' | 'body'> = {}): OutgoingMessage {
    const properties = { ...fields.properties, [CONTENT_TYPE]: this.#codec.contentType }
    return { ...fields, topic: this.name, body: this.#codec.encode(value), properties }
  }

  /**
   * Decodes a message's payload. A message without a content type is assumed to use this codec.
   * @throws `CLIENT_PAYLOAD` if the content type differs or decoding fails.
   */
  valueOf(message: ReceivedMessage): Value {
    const { contentType } = this.#codec
    const actualType = message.property(CONTENT_TYPE)
    if (actualType !== undefined && mediaType(actualType) !== mediaType(contentType)) {
      throw clientErrors.create(
        'CLIENT_PAYLOAD',
        `message ${message.messageId} has content type ${actualType}, expected ${contentType}`,
      )
    }
    try {
      return this.#codec.decode(message.body)
    } catch (error) {
      throw payloadError(`cannot decode message ${message.messageId} of topic ${this.name} as ${contentType}`, error)
    }
  }

  /**
   * Wraps a typed handler for a consumer's `run`. Undecodable messages are dead-lettered immediately, since retrying
   * cannot help.
   */
  handler(handle: (value: Value, message: ReceivedMessage, context: MessageContext) => unknown): MessageHandler {
    return (message, context) => {
      let value: Value
      try {
        value = this.valueOf(message)
      } catch (error) {
        context.delayLevel = -1
        throw error
      }
      return handle(value, message, context)
    }
  }
}

/** Strips parameters such as `; charset=utf-8`. */
function mediaType(contentType: string): string | undefined {
  return contentType.split(';', 1)[0]?.trim().toLowerCase()
}
