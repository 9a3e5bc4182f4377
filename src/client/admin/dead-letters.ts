/** Lists and resends the messages in a consumer group's dead-letter topic, `%DLQ%group`. */
import * as z from 'zod/mini'
import { present } from '../../lib/assert.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { isString, shape } from '../../lib/guards.ts'
import { boolean, string } from '../../lib/value-types.ts'
import { liteQueueName } from '../../message/logical-queues.ts'
import { poppedTopicOf } from '../../message/pop-retries.ts'
import { isJmsGroup } from '../../message/jms-properties.ts'
import { PropertyName } from '../../message/properties.ts'
import {
  dlqTopic,
  isSendForbidden,
  RESEND_FURTHEST_GROUP,
  RESEND_GROUP,
  RESEND_HELD_GROUP,
  retryTopic,
} from '../../message/topic-name.ts'
import { clientErrors, confirmed } from '../core/errors.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import { checkGroupName } from '../core/names.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { checkFunction, parseOptions, withDefault, type Fields } from '../core/validation.ts'
import { propertiesFrom } from '../../message/trust.ts'
import { Admin } from './admin.ts'
import type { AdminConnection } from './base/connection.ts'
import { retriesReadBy } from './consumer-groups/group-members.ts'
import { GroupOffsets } from './consumer-groups/group-offsets.ts'
import { GroupSettings } from './consumer-groups/group-settings.ts'
import { liteBindingOf } from './consumer-groups/lite-groups.ts'
import { Messages } from './messages/messages.ts'
import { ifPermitted, resendProgress } from './resend-progress.ts'
import { batchesOf, ResendSteps } from './resend-steps.ts'
import { RESEND_MARK, ResentCopies } from './resent-copies.ts'
import { withProgress } from './base/apply-to-each.ts'

export { RESEND_GROUP }

/** A message that exhausted its retries. */
export interface DeadLetter {
  /** The message as stored in the dead-letter topic. */
  readonly message: ReceivedMessage
  /** The topic that the message was originally sent to. */
  readonly topic: string
  /** Whether a `resend` without `ids` has already processed it. If `isHeld` is true, the resend may have skipped it. */
  readonly isResent: boolean
  /**
   * Whether a `resend` has processed it, but it does not count as consumed, because it or an earlier letter of its
   * queue was skipped.
   */
  readonly isHeld: boolean
}

/** A dead letter prepared for resending. Can be passed to `Producer.send`. */
export interface ResendMessage {
  /** The original topic or the group's retry topic. */
  readonly topic: string
  /** The message body. */
  readonly body: Buffer
  /** The application-defined 32-bit integer flag. */
  readonly flag: number
  /** The original properties, without those specific to earlier deliveries. */
  readonly properties: Readonly<Record<string, string>>
  /** Set for a message that returns to its lite topic. */
  readonly liteTopic?: string
  /** Set if the message must return to its broker group, because a consumer may pop its retries only there. */
  readonly queue?: MessageQueue
}

/** Options of {@link DeadLetters.resend}. */
export interface ResendOptions {
  /** Resends only these message IDs, even if they were resent before. Default: every dead letter not yet resent. */
  readonly ids?: readonly string[] | undefined
  /**
   * If true, resends to the original topic, so that every subscribed group receives the message again. Default false:
   * resends to this group only.
   */
  readonly toTopic?: boolean | undefined
  /**
   * If true, the letters that this or an earlier call has skipped count as consumed, so that a full disk may delete
   * them. Not with `ids`. Default false.
   */
  readonly discardSkipped?: boolean | undefined
  /**
   * If true, calls `send` for up to 64 letters at once, provided that it can look up the copies by message ID. Letters
   * with the same sharding key or lite topic stay in order, and an interruption can repeat some. Default false: one
   * letter at a time.
   */
  readonly concurrent?: boolean | undefined
}

const resendSchema = z.strictObject({
  ids: z.optional(z.array(string, 'an array of strings')),
  toTopic: withDefault(boolean, false),
  discardSkipped: withDefault(boolean, false),
  concurrent: withDefault(boolean, false),
} satisfies Fields<ResendOptions>)

/** The original topic, one kind of the group's retries, or the kind that suits the way in which a letter failed. */
type Destination = 'topic' | 'sentBack' | 'popped' | 'asConsumed'

const isSendResult = shape({ status: isString })

const NOT_PUBLISHED = 'a consumer without permission to publish supplied the content, and the topic has no such message'

/** Bound the report of skipped letters, whose content a producer chooses. */
const REPORTED_IDS_MAX = 100
const REPORTED_LENGTH_MAX = 200

/** Delivery-specific properties that are stripped before resending. */
const deliveryProperties: ReadonlySet<string> = new Set([
  ...propertiesFrom('broker'),
  RESEND_MARK,
  PropertyName.RETRY_TOPIC,
  PropertyName.FIRST_POP_TIME,
  PropertyName.INNER_MULTI_QUEUE_OFFSET,
  PropertyName.DELAY,
  PropertyName.TIMER_DELAY_SEC,
  PropertyName.TIMER_DELAY_MS,
  PropertyName.TIMER_DELIVER_MS,
  PropertyName.TRAN_MSG,
  PropertyName.RECONSUME_TIME,
  PropertyName.MAX_RECONSUME_TIMES,
  PropertyName.CONSUME_START_TIME,
  PropertyName.MIN_OFFSET,
  PropertyName.MAX_OFFSET,
  PropertyName.WAIT,
])

/** Lists and resends a consumer group's dead letters. Methods throw the errors of {@link AdminConnection}. */
export class DeadLetters {
  readonly #connection: AdminConnection
  readonly #group: string
  readonly #offsets: GroupOffsets

  /** @throws `CLIENT_OPTION` if the group name is invalid. */
  constructor(connection: AdminConnection, group: string) {
    checkGroupName(group)
    this.#connection = connection
    this.#group = group
    this.#offsets = new GroupOffsets(connection)
  }

  /** Yields the group's dead letters, oldest first within each queue. */
  async *list(): AsyncGenerator<DeadLetter, undefined> {
    const topic = dlqTopic(this.#group)
    if ((await this.#connection.route(topic)) === undefined) return undefined
    const known = new Map<string, Awaited<ReturnType<typeof resendProgress>>>()
    for await (const message of new Messages(this.#connection).range({ topic })) {
      const queue = queueOf(message)
      const key = queueKey(queue)
      const progress = known.get(key) ?? (await resendProgress(this.#offsets, queue))
      known.set(key, progress)
      const isResent = message.queueOffset < progress.processed
      const isHeld = isResent && message.queueOffset >= progress.consumed
      yield { message, topic: topicOf(message, this.#group), isResent, isHeld }
    }
    return undefined
  }

  /**
   * Resends dead letters through `send`, records the progress and returns the number resent. A letter
   * that cannot be resent is skipped and stays unconsumed in the dead-letter topic. Any other error of `send` is
   * rethrown, and earlier messages remain resent.
   * @throws `CLIENT_OPTION` if a requested ID is not found, or if without `toTopic` the group's consumers
   * read no retries; `CLIENT_PAYLOAD`, after resending the rest, if some letters are corrupt or not valid for a send,
   * or with `toTopic` name a topic that does not exist or are a consumer's copy of a message that the topic does not
   * have; `CLIENT_NOT_CONFIRMED` if `send` resolves with another status than `SEND_OK`.
   */
  async resend(send: (message: ResendMessage) => Promise<unknown>, options: ResendOptions = {}): Promise<number> {
    checkFunction('send', send)
    const { ids, toTopic, discardSkipped, concurrent } = parseOptions(resendSchema, options, 'resend')
    if (discardSkipped && ids !== undefined) {
      throw clientErrors.create(
        'CLIENT_OPTION',
        'a resend by ID records no progress, so it cannot discard skipped letters',
      )
    }
    const remainingIds = ids === undefined ? undefined : new Set(ids)
    if (remainingIds === undefined) await new Admin(this.#connection).createGroup(RESEND_GROUP)
    let count = 0
    const skipped = new SkippedLetters()
    const heldQueues = new Set<string>()
    let destination: Destination | undefined = toTopic ? 'topic' : undefined
    let liteCheck: Promise<void> | undefined
    const copies = new ResentCopies(this.#connection, toTopic ? undefined : this.#group)
    const steps = new ResendSteps(copies, concurrent)
    const commit = this.#progressRecorder()
    const strays = new Map<string, Promise<boolean>>()
    const resendOne = async (letter: DeadLetter, mark?: string): Promise<boolean> => {
      const mayStray = !toTopic && (await strays.getOrInsertComputed(letter.topic, (topic) => this.#mayStray(topic)))
      const queue = { topic: retryTopic(this.#group), brokerName: letter.message.brokerName, queueId: 0 }
      const marking = (message: ResendMessage) => {
        const properties = mark === undefined ? message.properties : { ...message.properties, [RESEND_MARK]: mark }
        return send({ ...message, properties, ...(mayStray && { queue }) })
      }
      const failure = await this.#resendOne(letter, marking, present(destination, 'the destination'))
      if (failure === undefined) count += 1
      else skipped.add(letter.message, failure)
      return failure === undefined
    }
    const prepare = async (letters: readonly DeadLetter[]): Promise<void> => {
      if (!toTopic && letters.some(({ message }) => message.liteTopic !== undefined)) {
        await (liteCheck ??= this.#refuseLiteGroup())
      }
      destination ??= await this.#retryDestination()
    }
    try {
      for await (const batch of batchesOf(this.list())) {
        const key = queueKey(queueOf(batch[0].message))
        if (remainingIds !== undefined) {
          for (const letter of batch.filter(({ message }) => remainingIds.delete(message.messageId))) {
            await prepare([letter])
            await resendOne(letter)
          }
        } else if (batch[0].isResent) {
          const lastHeld = batch.findLast(({ isHeld }) => isHeld)
          if (discardSkipped) await commit(RESEND_GROUP, lastHeld)
          else if (lastHeld !== undefined) heldQueues.add(key)
        } else {
          await prepare(batch)
          const furthest = () => ifPermitted(this.#offsets, RESEND_FURTHEST_GROUP, queueOf(batch[0].message))
          for await (const { letters, stored, mark, isFurthest } of steps.of(key, batch, furthest)) {
            const areSent = await allEnded(letters.map(async (one) => stored.has(one) || resendOne(one, mark)))
            if (isFurthest === true) await commit(RESEND_FURTHEST_GROUP, letters.at(-1))
            const firstSkipped = discardSkipped || !areSent.includes(false) ? letters.length : areSent.indexOf(false)
            const consumed = heldQueues.has(key) ? 0 : firstSkipped
            // The held position comes first, because it moves the progress past the whole step.
            if (consumed < letters.length) {
              heldQueues.add(key)
              await commit(RESEND_HELD_GROUP, letters.at(-1))
            }
            await commit(RESEND_GROUP, letters[consumed - 1])
          }
        }
      }
    } catch (error) {
      throw withProgress(error, count, `${count} resent`)
    }
    const [missing] = remainingIds ?? []
    if (missing !== undefined) {
      throw clientErrors.create('CLIENT_OPTION', `message ${missing} is not a dead letter of group ${this.#group}`)
    }
    if (skipped.isEmpty) return count
    const state = discardSkipped ? 'but count as consumed' : 'unconsumed until they are discarded (--discard-skipped)'
    const remedy = `they remain in ${dlqTopic(this.#group)}, ${state}, and only a resend by ID tries them again`
    throw clientErrors.create('CLIENT_PAYLOAD', `${count} resent; ${skipped.describe()}; ${remedy}`)
  }

  /** Returns a function that moves a group's offset past a letter, if there is one. */
  #progressRecorder(): (group: string, letter: DeadLetter | undefined) => Promise<void> {
    const created = new Map<string, Promise<void>>([[RESEND_GROUP, Promise.resolve()]])
    return async (group, letter) => {
      if (letter === undefined) return
      await created.getOrInsertComputed(group, () => new Admin(this.#connection).createGroup(group))
      await this.#offsets.commit(group, { queue: queueOf(letter.message), queueOffset: letter.message.queueOffset + 1 })
    }
  }

  /** A group may have changed between popping and pulling since a letter failed, so its present consumers decide. */
  async #retryDestination(): Promise<Destination> {
    // Listing the members needs a permission that resending does not.
    const connected = await retriesReadBy(this.#connection, this.#group).catch(() => undefined)
    const read = connected ?? (isJmsGroup(this.#group) ? 'none' : undefined)
    if (read !== 'none') return read === undefined || read === 'both' ? 'asConsumed' : read
    throw clientErrors.create(
      'CLIENT_OPTION',
      `the consumers of group ${this.#group} read no retries, so they would never receive the dead letters; ` +
        'resend them to the topic (--to-topic), where every group receives them',
    )
  }

  /** Whether a producer could choose a broker group that has the retry topic, but not the letter's topic. */
  async #mayStray(topic: string): Promise<boolean> {
    // A producer chooses the name of the topic, which can be invalid.
    const route = await this.#connection.route(topic).catch(() => undefined)
    const retries = route && (await this.#connection.route(retryTopic(this.#group)))
    return retries?.writeQueues.some(({ brokerName }) => route?.brokers.has(brokerName) === false) === true
  }

  /** A lite group reads no retry topic, so it would never receive the messages. */
  async #refuseLiteGroup(): Promise<void> {
    if (liteBindingOf(await new GroupSettings(this.#connection).get(this.#group)) === undefined) return
    const remedy = 'resend them to the topic (--to-topic), where every group receives them'
    throw clientErrors.create(
      'CLIENT_OPTION',
      `the dead letters of lite group ${this.#group} cannot go to it alone; ${remedy}`,
    )
  }

  /**
   * Resolves with the reason if this letter cannot be resent. Rejects if the failure may be temporary or affect all
   * letters.
   */
  async #resendOne(
    letter: DeadLetter,
    send: (message: ResendMessage) => Promise<unknown>,
    destination: Destination,
  ): Promise<SkipReason | undefined> {
    const toTopic = destination === 'topic'
    const body = bodyOf(letter.message)
    if (body === undefined) return { reason: 'of a corrupt body' }
    try {
      const source = toTopic ? await this.#published(letter, body) : letter.message
      if (source === undefined) return { reason: NOT_PUBLISHED }
      const result = await send(this.#toResendMessage({ ...letter, message: source }, body, destination))
      if (isSendResult(result)) confirmed(result)
      return undefined
    } catch (error) {
      const detail = errorMessage(error).slice(0, REPORTED_LENGTH_MAX)
      if (errorCode(error) === 'CLIENT_MESSAGE_ILLEGAL') {
        return { reason: 'the message is not valid for a send', detail }
      }
      if (toTopic && (await this.#isUnusable(letter.topic, error))) {
        return { reason: 'the topic accepts no sends', detail }
      }
      throw error
    }
  }

  /** Whether `error` means that the topic does not exist, or is not one that producers send to. */
  async #isUnusable(topic: string, error: unknown): Promise<boolean> {
    const code = errorCode(error)
    if (code !== 'CLIENT_NO_ROUTE' && code !== 'CLIENT_REJECTED') return false
    return isSendForbidden(topic) || (await this.#connection.route(topic)) === undefined
  }

  /**
   * The message as a producer sent it to its topic, or undefined if that cannot be established. A consumer that may not
   * publish to the topic can send back any content, so such a copy counts only if the topic has an original with the
   * same ID and body.
   */
  async #published({ message, topic }: DeadLetter, body: Buffer): Promise<ReceivedMessage | undefined> {
    if (message.property(PropertyName.RETURNED_BY) === undefined) return message
    const original = await new Messages(this.#connection).byId(message.messageId, topic)
    return original?.storedTopic === topic && bodyOf(original)?.equals(body) === true ? original : undefined
  }

  /** Keeps the message ID so that consumers can deduplicate. */
  #toResendMessage({ message, topic }: DeadLetter, body: Buffer, destination: Destination): ResendMessage {
    const toTopic = destination === 'topic'
    const { liteTopic } = message
    // Drop the lite properties when resending to the topic. The field `liteTopic` selects the queue instead, and the
    // broker lists the message under its lite topic again.
    const liteProperties: readonly string[] =
      toTopic && liteTopic !== undefined ? [PropertyName.LITE_TOPIC, PropertyName.INNER_MULTI_DISPATCH] : []
    const kept = [...message.properties].filter(
      ([name]) => !deliveryProperties.has(name) && !liteProperties.includes(name),
    )
    // ORIGIN_MESSAGE_ID marks a deliberate repeat, so that a deduplication window does not drop it as a retry of the
    // first send.
    const properties = { [PropertyName.ORIGIN_MESSAGE_ID]: message.offsetMessageId, ...Object.fromEntries(kept) }
    const { flag } = message
    // A message that was forwarded from a lite topic to an ordinary topic still has `liteTopic`, but is not listed
    // under it. Only a listed message returns to its lite topic.
    const listings = message.property(PropertyName.INNER_MULTI_DISPATCH)?.split(',') ?? []
    const isLite = liteTopic !== undefined && listings.includes(liteQueueName(topic, liteTopic))
    if (toTopic) return { topic, body, flag, properties, ...(isLite && { liteTopic }) }
    const retry = { ...properties, [PropertyName.RETRY_TOPIC]: topic }
    const resent = { topic: retryTopic(this.#group), body, flag, properties: retry }
    const firstPop = message.property(PropertyName.FIRST_POP_TIME)
    const popTime = destination === 'popped' ? (firstPop ?? String(message.storeTimestampMs)) : firstPop
    if (popTime === undefined || destination === 'sentBack') return resent
    // With this property, a RaftMQ broker stores the message in the group's POP retry topic.
    const queue = { topic: resent.topic, brokerName: message.brokerName, queueId: 0 }
    return { ...resent, queue, properties: { ...retry, [PropertyName.FIRST_POP_TIME]: popTime } }
  }
}

/** Like `Promise.all`, but fails only when no send is running any more, so that the count in the error is final. */
async function allEnded<Result>(running: readonly Promise<Result>[]): Promise<Result[]> {
  await Promise.allSettled(running)
  return Promise.all(running)
}

/** Returns undefined for a corrupt body, which must not block the messages after it. */
function bodyOf(message: ReceivedMessage): Buffer | undefined {
  try {
    return message.body
  } catch {
    return undefined
  }
}

/** For a popped message, stock brokers record the POP retry topic as the origin; strip its prefix. */
export function topicOf(message: ReceivedMessage, group: string): string {
  const topic =
    message.property(PropertyName.RETRY_TOPIC) ?? message.property(PropertyName.DLQ_ORIGIN_TOPIC) ?? message.storedTopic
  return poppedTopicOf(topic, group) ?? topic
}

function queueOf({ storedTopic: topic, brokerName, queueId }: ReceivedMessage): MessageQueue {
  return { topic, brokerName, queueId }
}

interface SkipReason {
  readonly reason: string
  readonly detail?: string
}

/** The letters that a resend has skipped, by reason. */
class SkippedLetters {
  readonly #byReason = new Map<string, { count: number; readonly ids: string[]; readonly detail: string | undefined }>()

  get isEmpty(): boolean {
    return this.#byReason.size === 0
  }

  add({ messageId }: ReceivedMessage, { reason, detail }: SkipReason): void {
    const same = this.#byReason.getOrInsert(reason, { count: 0, ids: [], detail })
    same.count += 1
    if (same.ids.length < REPORTED_IDS_MAX) same.ids.push(messageId.slice(0, REPORTED_LENGTH_MAX))
  }

  describe(): string {
    const reasons = Array.from(this.#byReason, ([reason, { count, ids, detail }]) => {
      const first = detail === undefined ? '' : `; the first: ${detail}`
      return `${count} skipped because ${reason} (${ids.join(', ')}${count > ids.length ? ', …' : ''}${first})`
    })
    return reasons.join('; ')
  }
}
