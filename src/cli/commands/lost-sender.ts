import { Producer } from '../../client/producer/producer.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { StoredMessage } from '../../message/record.ts'
import { type ClientIo, findTopic } from './client-io.ts'
import { meantPlace, sentAgain } from './lost-message.ts'

export interface LostSenderDeps {
  readonly namesrv: string
  /** The broker group that originally stored the messages, if known. */
  readonly group: string | undefined
}

/** Errors specific to one message. Resending continues with the next message. */
const ownFaults: ReadonlySet<string | undefined> = new Set([
  'CLIENT_REFUSED',
  'CLIENT_MESSAGE_ILLEGAL',
  'MESSAGE_BAD_COMPRESSION',
  'MESSAGE_COMPRESSION_UNSUPPORTED',
])

export class LostSender {
  readonly #producer: Producer
  readonly #to: LostSenderDeps
  readonly #io: ClientIo
  /** Caches whether topics exist. Sending to a deleted topic would auto-create it. */
  readonly #topics = new Map<string, boolean>()

  constructor(to: LostSenderDeps, io: ClientIo) {
    this.#to = to
    this.#io = io
    this.#producer = new Producer({ namesrv: to.namesrv, group: 'raftmq_lost', clock: io.clock, ...io.connecting })
  }

  start(): Promise<void> {
    return this.#producer.start()
  }

  close(): Promise<void> {
    return this.#producer.close()
  }

  /** Resolves with undefined on success, or with the reason for a permanent rejection. Throws on transient errors. */
  async send(message: StoredMessage): Promise<string | undefined> {
    const { topic, queueId } = meantPlace(message)
    if (!(await this.#isThere(topic))) return `topic ${topic} does not exist`
    try {
      // Use the original queue to preserve message order.
      const queues = await this.#producer.queues(topic)
      const queue = queues.find((each) => each.brokerName === this.#to.group && each.queueId === queueId)
      await this.#producer.send({ ...sentAgain(message), ...(queue && { queue }) })
      return undefined
    } catch (error) {
      if (ownFaults.has(errorCode(error))) return errorMessage(error)
      throw error
    }
  }

  async #isThere(topic: string): Promise<boolean> {
    const known = this.#topics.get(topic) ?? (await findTopic({ ...this.#to, topic }, this.#io)) !== undefined
    this.#topics.set(topic, known)
    return known
  }
}
