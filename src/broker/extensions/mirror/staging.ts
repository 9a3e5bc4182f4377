/**
 * Staging: the pending messages that a promotion takes from the source wait in a separate queue until the promotion is certain, so a failed
 * attempt leaves nothing behind. The entry that stores a message in its final place also removes it from that queue, so a failover neither
 * repeats nor skips one.
 *
 * From feature level 2, scheduled messages are copied into a second queue before the fence. That *early copy* has no effect by itself, because
 * the source goes on delivering and recalling. Under the fence, the source names those that are still pending, and the staging queue gets
 * references to them.
 */
import { createHash } from 'node:crypto'
import { assert } from '../../../lib/assert.ts'
import type { Clock } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { arrayOf, type Guard, isCount, tupleOf } from '../../../lib/guards.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { withStockListings } from '../../../message/logical-queues.ts'
import { findProperty, PropertyName, removeProperty } from '../../../message/properties.ts'
import { draftFrom, realDestination } from '../../../message/real-destination.ts'
import { bodyCrc, decodeRecord, decodeRecords, type RecordDraft, type StoredMessage } from '../../../message/record.ts'
import { STOCK_TIMER_SLOT_MS } from '../../../message/stock-state.ts'
import { isRetryTopic, STAGING_TOPIC_PREFIX, SystemTopic } from '../../../message/topic-name.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { BrokerIdentity } from '../../foundation/common/identity.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { AutoCreate } from '../../foundation/metadata/auto-create.ts'
import { enclosed } from '../../messaging/outbox/envelope.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { timerDraft } from '../../messaging/schedule/timer-messages.ts'
import { halfDraft, restarted } from '../../messaging/transaction/half-messages.ts'
import { dueMsOfTimer } from './hold.ts'
import { type CopyEnd, LEVELS_MAX, type StillPending } from './operations.ts'
import { consumedTopicOf, type Handover } from './pending.ts'
import type { MirrorSession } from './session.ts'
import { type Mirror, mirrorCommands, QueueRows, selects } from './tables.ts'

export interface StagingDeps {
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds' | 'byKey'>
  readonly autoCreate: Pick<AutoCreate, 'topicWithQueues'>
  readonly identity: Pick<BrokerIdentity, 'storeHost'>
  readonly uniqueId: () => string
  readonly clock: Clock
}

/** The `flag` of a staged record. */
const Staged = { message: 0, unlessCopied: 1, queueRows: 2, references: 3 } as const
/** The body of `Staged.references`: ranges of the early copy. */
const Ranges = arrayOf(tupleOf<[from: number, to: number]>(isCount, isCount))
const PAGE = { maxCount: 1_024, maxBytes: 512 * 1024 }
/**
 * The number of messages that are remembered to detect duplicates. Beyond it, a message that changes its form in the source during the read
 * is carried over twice.
 */
const IDENTITIES_MAX = 2_000_000
/** Bounds the memory of an early copy. Further messages are read under the fence. */
const EARLY_MESSAGES_MAX = 500_000
/** Allows for the clocks of the two clusters. */
const SKEW_MS = 300_000
const NO_PROPERTIES = Buffer.alloc(0)

export const stagingQueue = ({ name }: Pick<Mirror, 'name'>): Queue => ({
  topic: STAGING_TOPIC_PREFIX + name,
  queueId: 0,
})

export const earlyQueue = (mirror: Pick<Mirror, 'name'>): Queue => ({ ...stagingQueue(mirror), queueId: 1 })

/**
 * Identifies a message, whether it is a half message, a timer or already delivered. The message id alone is not enough: some clients set
 * none, and a Java producer reuses it when it sends one message object several times.
 */
function identityOf({ topic, queueId, properties, bornTimestampMs, reconsumeTimes, body }: RecordDraft): string {
  const labels = [PropertyName.UNIQ_KEY, PropertyName.TAGS, PropertyName.KEYS].map((name) =>
    findProperty(properties, name),
  )
  const text = JSON.stringify([topic, queueId, labels, bornTimestampMs, reconsumeTimes, bodyCrc(body)])
  return createHash('sha1').update(text).digest().toString('latin1', 0, 12)
}

/** The record that holds `message` in a staging queue, or undefined if its properties have no room for what the broker adds. */
function stagedRecord(
  { identity, uniqueId }: StagingDeps,
  message: RecordDraft,
  dueMs: number | undefined,
  mayBeCopied: boolean,
): RecordDraft | undefined {
  const properties = removeProperty(restarted(message.properties), PropertyName.TRANSACTION_CHECK_TIMES)
  const own = draftFrom(message, {
    storeHost: identity.storeHost,
    preparedTransactionOffset: 0,
    ...withStockListings({ sysFlag: message.sysFlag, properties }, true),
  })
  let draft: RecordDraft
  try {
    const uniqueKey = findProperty(properties, PropertyName.UNIQ_KEY)
    draft = dueMs === undefined ? halfDraft(own, uniqueKey ?? uniqueId()) : timerDraft(own, dueMs)
  } catch (error) {
    if (errorCode(error) !== 'MESSAGE_BAD_PROPERTIES') throw error
    return undefined
  }
  const flag = mayBeCopied && !isRetryTopic(message.topic) ? Staged.unlessCopied : Staged.message
  return { ...enclosed(draft, '', 0), flag }
}

/** Replaces the content of a queue, a page at a time. It cannot be used after a failure. */
class QueueWriter {
  /** The queue offset of the next record. */
  end = 0
  readonly #session: MirrorSession
  readonly #queue: Queue
  #drafts: RecordDraft[] = []
  #bytes = 0
  #isRestarted = false

  constructor(session: MirrorSession, queue: Queue) {
    this.#session = session
    this.#queue = queue
  }

  async add(draft: RecordDraft): Promise<void> {
    this.end++
    this.#drafts.push({ ...draft, ...this.#queue })
    if ((this.#bytes += draft.body.length) >= PAGE.maxBytes || this.#drafts.length >= PAGE.maxCount) await this.flush()
  }

  /** What an earlier attempt has written is kept until this one has something to replace it with. */
  async flush(): Promise<void> {
    const session = this.#session
    if (!this.#isRestarted) await session.propose(mirrorCommands.restart(this.#queue, 0, false))
    this.#isRestarted = true
    const drafts = this.#drafts
    ;[this.#drafts, this.#bytes] = [[], 0]
    await session.propose(mirrorCommands.advance(session.mirror.id, 0, []), drafts)
  }
}

interface EarlyMessage {
  readonly topic: string
  readonly consumedTopic: string
  readonly identity: string
  readonly dueMs: number
  /** In the early copy. Undefined if the message has no `stagedRecord`. */
  readonly queueOffset: number | undefined
  readonly bytes: number
}

/** Only its leader knows where each message came from, so the next one copies them again, or reads them under the fence. */
export class EarlyCopy {
  readonly #deps: StagingDeps
  readonly #session: MirrorSession
  readonly #version: string
  readonly #writer: QueueWriter
  /** By level, then by position. */
  readonly #messages = new Map<number, Map<number, EarlyMessage>>()
  readonly #next: number[] = []
  #count = 0

  /** The staging queue must be empty, because it could refer to the previous copy. */
  constructor(deps: StagingDeps, session: MirrorSession, version: string) {
    this.#deps = deps
    this.#session = session
    this.#version = version
    this.#writer = new QueueWriter(session, earlyQueue(session.mirror))
  }

  get end(): CopyEnd {
    return { version: this.#version, next: [...this.#next] }
  }

  /** Whether the queue has exactly what was copied. */
  get isIntact(): boolean {
    const { topic, queueId } = earlyQueue(this.#session.mirror)
    const bounds = this.#deps.store.queueBounds(topic, queueId)
    return this.#writer.end === 0 || (bounds?.min === 0 && bounds.max === this.#writer.end)
  }

  /** Copies what has been scheduled since the last call. The copy cannot be used after a failure. */
  async extend(handover: Handover): Promise<void> {
    const before = this.#writer.end
    for await (const item of handover.scheduled(this.end)) {
      if (this.#session.mirror.phase !== 'preparing') throw busy('the promotion was cancelled')
      if (this.#count >= EARLY_MESSAGES_MAX) break
      if (!('place' in item) || item.place === undefined || item.place.level >= LEVELS_MAX) continue
      const { level, position } = item.place
      const copied = 'message' in item ? await this.#copy(item.message, item.dueMs, handover) : undefined
      if (copied !== undefined)
        this.#messages.set(level, (this.#messages.get(level) ?? new Map<number, EarlyMessage>()).set(position, copied))
      while (this.#next.length < level) this.#next.push(0)
      this.#next[level] = position + 1
    }
    if (this.#writer.end > before) await this.#writer.flush()
  }

  /** The source also names the messages of other topics. */
  *find(pending: StillPending): Generator<EarlyMessage> {
    if ('timers' in pending) {
      for (const position of pending.timers) {
        const message = this.#messages.get(0)?.get(position)
        if (message !== undefined) yield message
      }
    } else
      for (const [position, message] of this.#messages.get(pending.level) ?? [])
        if (position >= pending.from) yield message
  }

  async #copy(stored: RecordDraft, dueMs: number, { keepsDelivering }: Handover): Promise<EarlyMessage | undefined> {
    const [destination, consumedTopic] = [realDestination(stored), consumedTopicOf(stored)]
    if (destination === undefined || consumedTopic === undefined) return undefined
    // This includes the topics that the mirror has not found yet, because no position is read twice.
    if (!selects(this.#session.mirror.topics, consumedTopic)) return undefined
    const message = draftFrom(stored, destination)
    const record = stagedRecord(this.#deps, message, dueMs, keepsDelivering)
    const [queueOffset, bytes] = [record && this.#writer.end, record?.body.length ?? 0]
    this.#count++
    if (record !== undefined) await this.#writer.add(record)
    return { topic: message.topic, consumedTopic, identity: identityOf(message), dueMs, queueOffset, bytes }
  }
}

/** One attempt to fill the staging queue. A dry run only counts. */
export class Stager {
  readonly carried = { scheduled: 0, transactions: 0, retries: 0, popped: 0 }
  copiedEarly = 0
  /** The messages whose properties have no room for what the broker adds. */
  unfit = 0
  readonly #deps: StagingDeps
  readonly #writer: QueueWriter
  readonly isDryRun: boolean
  readonly #identities = new Set<string>()
  /** The messages that the next record of references stands for. They must fit into one entry. */
  #references = noReferences()

  constructor(deps: StagingDeps, session: MirrorSession, isDryRun: boolean) {
    this.isDryRun = isDryRun
    this.#deps = deps
    this.#writer = new QueueWriter(session, stagingQueue(session.mirror))
  }

  /** `message` has its real destination. It is a half message without `dueMs`. */
  async addMessage(message: RecordDraft, dueMs: number | undefined, mayBeCopied: boolean): Promise<void> {
    if (!this.isDryRun && this.#isRepeated(identityOf(message), dueMs)) return
    const record = stagedRecord(this.#deps, message, dueMs, mayBeCopied)
    if (record === undefined) return void this.unfit++
    await this.#admit(message.topic, dueMs)
    if (!this.isDryRun) await this.#add(record)
  }

  /** Like `addMessage` for each message of the early copy that is for a selected topic. */
  async addEarly(messages: Iterable<EarlyMessage>, isSelected: (topic: string) => boolean): Promise<void> {
    const spend = workMeter(this.#deps.clock)
    for (const { topic, consumedTopic, identity, dueMs, queueOffset, bytes } of messages) {
      await spend(2)
      if (!isSelected(consumedTopic) || this.#isRepeated(identity, dueMs)) continue
      if (queueOffset === undefined) {
        this.unfit++
        continue
      }
      await this.#admit(topic, dueMs)
      this.copiedEarly++
      const references = this.#references
      const last = references.ranges.at(-1)
      if (last?.[1] === queueOffset) last[1]++
      else references.ranges.push([queueOffset, queueOffset + 1])
      if ((references.bytes += bytes) >= PAGE.maxBytes || ++references.count >= PAGE.maxCount)
        await this.#endReferences()
    }
  }

  async addRows(queue: QueueRows): Promise<void> {
    for (const row of queue.rows) if (row.kind === 'pop') this.carried.popped += row.offsets.length
    if (!this.isDryRun) await this.#add(this.#jsonRecord(Staged.queueRows, queue))
  }

  async flush(): Promise<void> {
    await this.#endReferences()
    await this.#writer.flush()
  }

  async #admit(topic: string, dueMs: number | undefined): Promise<void> {
    const isRetry = isRetryTopic(topic)
    this.carried[isRetry ? 'retries' : dueMs === undefined ? 'transactions' : 'scheduled']++
    if (isRetry && !this.isDryRun) await this.#deps.autoCreate.topicWithQueues(topic, 1, BROKER_OWNER)
  }

  /**
   * Whether this is a later form of a message that has already been staged. A half message can become a timer with any due time. A
   * scheduled message keeps its due time until it is overdue, and then has 0. With any other due time, it is a different message.
   */
  #isRepeated(identity: string, dueMs: number | undefined): boolean {
    const identities = this.#identities
    if (identities.has(`${identity}${dueMs}`) || identities.has(`${identity}undefined`)) return true
    if (identities.size >= IDENTITIES_MAX) return false
    identities.add(`${identity}${dueMs}`)
    if (dueMs !== undefined && dueMs <= this.#deps.clock.nowMs() + SKEW_MS) identities.add(`${identity}0`)
    return false
  }

  async #add(record: RecordDraft): Promise<void> {
    // Timers with the same due time are delivered in the order in which they are stored.
    await this.#endReferences()
    await this.#writer.add(record)
  }

  async #endReferences(): Promise<void> {
    const { ranges } = this.#references
    if (ranges.length === 0) return
    this.#references = noReferences()
    await this.#writer.add(this.#jsonRecord(Staged.references, ranges))
  }

  #jsonRecord(flag: number, content: object): RecordDraft {
    const { storeHost } = this.#deps.identity
    const head = { topic: '', queueId: 0, sysFlag: 0, bornTimestampMs: 0, bornHost: storeHost, storeHost }
    const body = Buffer.from(JSON.stringify(content))
    return { ...head, flag, reconsumeTimes: 0, preparedTransactionOffset: 0, body, properties: NO_PROPERTIES }
  }
}

const noReferences = () => ({ ranges: new Array<[from: number, to: number]>(), count: 0, bytes: 0 })

/** Moves the staged messages to where they wait in this group. */
export async function unstage(deps: StagingDeps, session: MirrorSession): Promise<void> {
  const { store } = deps
  const queue = stagingQueue(session.mirror)
  /** `next` is the position in the staging queue after `records`. */
  async function move(records: readonly StoredMessage[], next: number): Promise<void> {
    const [drafts, queues]: [RecordDraft[], QueueRows[]] = [[], []]
    for (const { flag, body } of records) {
      if (flag === Staged.queueRows) {
        queues.push(parsed(QueueRows, body))
        continue
      }
      const draft = draftFrom(decodeRecord(body, 0))
      if (flag === Staged.message || !(await isCopied(deps, draft))) drafts.push(draft)
    }
    await session.propose(mirrorCommands.advance(session.mirror.id, next, queues), drafts)
  }
  // An earlier attempt may have timed out, and its entry must not be repeated.
  await session.propose(mirrorCommands.barrier())
  const end = store.queueBounds(queue.topic, queue.queueId)?.max ?? 0
  for await (const page of pagesOf(deps, queue, session.mirror.staged, end)) {
    const records: StoredMessage[] = []
    for (const record of page.records) {
      if (record.flag !== Staged.references) {
        records.push(record)
        continue
      }
      if (records.length > 0) await move(records.splice(0), record.queueOffset)
      for (const [from, to] of parsed(Ranges, record.body))
        for await (const early of pagesOf(deps, earlyQueue(session.mirror), from, to)) records.push(...early.records)
      await move(records.splice(0), record.queueOffset + 1)
    }
    if (records.length > 0) await move(records, page.next)
  }
}

/** Retention may have deleted the first records while a promotion was being cancelled, which only force can then complete. */
async function* pagesOf({ store }: StagingDeps, queue: Queue, from: number, to: number) {
  for (let at = Math.max(from, store.queueBounds(queue.topic, queue.queueId)?.min ?? 0); at < to; ) {
    const limits = { maxCount: Math.min(PAGE.maxCount, to - at), maxBytes: PAGE.maxBytes }
    const { slices, nextQueueOffset: next } = await store.pull({ ...queue, queueOffset: at, ...limits })
    if (next <= at) throw busy(`staged message ${at} cannot be read`)
    yield { records: decodeRecords(Buffer.concat(slices)), next }
    at = next
  }
}

function parsed<Value>(guard: Guard<Value>, body: Buffer): Value {
  const value: unknown = JSON.parse(body.toString())
  assert(guard(value), 'a staged record must be valid')
  return value
}

/** Whether the source has delivered the timer message, or committed the half message, after it was read as pending. */
async function isCopied({ store, clock }: StagingDeps, draft: RecordDraft): Promise<boolean> {
  const [destination, key] = [realDestination(draft), findProperty(draft.properties, PropertyName.UNIQ_KEY)]
  const earliestMs = draft.topic === SystemTopic.timer ? dueMsOfTimer(draft) : draft.bornTimestampMs
  if (destination === undefined || key === undefined || earliestMs > clock.nowMs() + SKEW_MS) return false
  const identity = identityOf({ ...draft, ...destination })
  const { records } = await store.byKey({
    topic: destination.topic,
    key,
    isUnique: true,
    maxCount: 1,
    beginMs: earliestMs - SKEW_MS,
    endMs: Number.MAX_SAFE_INTEGER,
    accept(record) {
      const copy = decodeRecord(record, 0)
      // An identical message that was stored before the due time is not this timer. Both times are from the source's clock, so they can be
      // compared.
      const isEarly = draft.topic === SystemTopic.timer && copy.storeTimestampMs < earliestMs - 2 * STOCK_TIMER_SLOT_MS
      return !isEarly && identityOf(copy) === identity
    },
  })
  return records.length > 0
}
