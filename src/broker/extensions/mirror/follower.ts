/**
 * Copies one queue. Each read begins with the last message that this group has, and continues only if the source has the same one
 * there. That detects a source that has lost its tail or recreated the topic, even after it has grown again, and needs no state
 * besides the queue itself.
 */
import type { Clock } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { Semaphore } from '../../../lib/semaphore.ts'
import { DELETE_RETENTION, DELETE_RETENTION_DEFAULT_MS } from '../../../lib/topic-flags.ts'
import { decodeRecord, type StoredMessage } from '../../../message/record.ts'
import type { MessageStore } from '../../../store/index.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { isCompacted, isLiteTopic, type Topics } from '../../foundation/metadata/topics.ts'
import { busy, notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue, QueueCopier, QueueSpan } from '../../foundation/replication/queue-copier.ts'
import type { QueueCounters } from '../../foundation/replication/queue-counters.ts'
import { type MirrorSession, reasonOf } from './session.ts'
import { type SourceBounds, type SourcePage, unreadable } from './source.ts'
import { mirrorCommands } from './tables.ts'

export interface FollowerDeps {
  readonly topics: Pick<Topics, 'get'>
  readonly store: Pick<MessageStore, 'queueBounds' | 'pull'>
  readonly counters: Pick<QueueCounters, 'peek'>
  readonly queueCopier: Pick<QueueCopier, 'append' | 'appendMerged' | 'exclusively'>
  readonly retention: { readonly rejectsSends: boolean }
  readonly clock: Clock
}

/** Why a queue is not copied any more. It continues at `resumeAt` once its messages here are discarded. */
export interface Stop {
  readonly kind: 'expired' | 'recreated' | 'truncated'
  readonly reason: string
  readonly resumeAt: number
}

/** The messages of the source in the queue offsets `[from, next)`, where `from` is the end of the copy. */
export interface Fetched extends QueueSpan {
  readonly messages: readonly StoredMessage[]
  /** The end of the source's queue. */
  readonly max: number
  readonly readAtMs: number
}

/** The pause before a stopped queue is compared again, in contacts. A source that was only lagging then resumes by itself. */
const STOPPED_CONTACTS = 10
/** An idle queue is compared again after this many waits. */
const IDLE_WAITS = 4
/**
 * The minimum lag that a copy of a compacted topic is allowed. Without it, a topic whose deletion markers expire at once could never be
 * copied.
 */
const GRACE_MIN_MS = 5_000

const fingerprintOf = ({ storeTimestampMs, bornTimestampMs, bodyCrc }: StoredMessage): string =>
  `${storeTimestampMs} ${bornTimestampMs} ${bodyCrc}`

export class QueueFollower {
  readonly queue: Queue
  stop: Stop | undefined
  /** Why the last step has failed, unless the whole source is unreachable. */
  failure: string | undefined
  /** Undefined until the queue has been compared with the source. */
  sourceEnd: number | undefined
  /** Since when messages may be missing here. Undefined while the copy is complete. */
  behindSinceMs: number | undefined
  readonly #deps: FollowerDeps
  readonly #session: MirrorSession
  readonly #merged: { step(): Promise<boolean> }
  readonly #turns = new Semaphore(1)
  #last: { readonly queueOffset: number; readonly fingerprint: string } | undefined
  #isClosed = false

  /** `merged` copies all queues of the topic instead, if that is a lite topic. */
  constructor(
    deps: FollowerDeps,
    session: MirrorSession,
    queue: Queue,
    behindSinceMs: number,
    merged: { step(): Promise<boolean> },
  ) {
    this.#merged = merged
    this.#deps = deps
    this.#session = session
    this.queue = queue
    this.behindSinceMs = behindSinceMs
  }

  get bounds(): SourceBounds {
    return this.#deps.store.queueBounds(this.queue.topic, this.queue.queueId) ?? { min: 0, max: 0 }
  }

  /** Whether the queue is known to be a prefix of the source's, so that offsets mean the same in both. */
  get isVerified(): boolean {
    return this.sourceEnd !== undefined && this.stop === undefined
  }

  async run(): Promise<void> {
    const session = this.#session
    while (this.#isRunning) {
      try {
        const hasCopied = await this.#step()
        this.failure = undefined
        if (this.stop !== undefined) for (let at = 0; at < STOPPED_CONTACTS; at++) await session.nextContact()
        else if (this.behindSinceMs === undefined) await (hasCopied ? session.nextBatch() : this.#wait())
      } catch (error) {
        const reason = reasonOf(error)
        const isTransient = errorCode(error) === 'BROKER_BUSY' || errorCode(error)?.startsWith('REMOTING_') === true
        this.failure = isTransient ? undefined : reason
        this.behindSinceMs ??= this.#deps.clock.nowMs() - session.silentMs
        await (errorCode(error) === 'BROKER_BUSY' ? session.nextBatch() : session.nextContact())
      }
    }
  }

  /** Copies everything that the source has acknowledged so far, unless the queue is stopped. */
  async catchUp(): Promise<void> {
    const session = this.#session
    const end = await session.reads.run(() => session.source.end(this.queue))
    for (let isCompared = false; !isCompared || (this.stop === undefined && this.bounds.max < end); ) {
      try {
        if (!(await this.#step()) && this.bounds.max < end) await session.nextBatch()
        isCompared = true
      } catch (error) {
        if (errorCode(error) !== 'BROKER_BUSY') throw error
        await session.nextBatch()
      }
    }
  }

  /** Discards the messages of a stopped queue, so that it is copied again. */
  resync(): Promise<void> {
    return this.#turns.run(async () => {
      if (this.stop === undefined) return
      await this.#restart(this.stop.resumeAt, this.stop.kind !== 'expired')
      this.stop = undefined
      this.behindSinceMs = this.#deps.clock.nowMs()
    })
  }

  /** Compares the queue and reads its next page. Resolves with false if the queue is stopped, and with true if it has restarted. */
  fetch(maxCount: number): Promise<Fetched | boolean> {
    return this.#turns.run(() => this.#session.reads.run(() => this.#fetch(maxCount)))
  }

  /** Records that a page is stored. */
  copied({ messages, from, next, max, readAtMs }: Fetched): void {
    const last = messages.at(-1)
    if (next > from) this.#last = last && { queueOffset: last.queueOffset, fingerprint: fingerprintOf(last) }
    const copiedMs = last?.storeTimestampMs ?? (next > from ? readAtMs : (this.behindSinceMs ?? readAtMs))
    this.behindSinceMs = next >= max ? undefined : Math.max(copiedMs, this.behindSinceMs ?? 0)
  }

  close(): void {
    this.#isClosed = true
  }

  get #isRunning(): boolean {
    return !this.#isClosed && this.#session.isOpen
  }

  checkRunning(): void {
    if (!this.#isRunning) throw notLeader('the queue is no longer mirrored')
  }

  async #wait(): Promise<void> {
    const session = this.#session
    const end = this.bounds.max
    for (let waits = 0; waits < IDLE_WAITS && this.#isRunning; ) {
      let sourceEnd = await session.source.wait(this.queue, end)
      if (sourceEnd === undefined) {
        await session.nextContact()
        sourceEnd = await session.reads.run(() => session.source.end(this.queue))
      } else waits++
      if (sourceEnd === end) continue
      this.sourceEnd = sourceEnd
      if (sourceEnd > this.bounds.max) this.behindSinceMs ??= this.#deps.clock.nowMs()
      return
    }
  }

  /** Copies one page. Resolves with whether the queue has changed. */
  #step(): Promise<boolean> {
    const config = this.#deps.topics.get(this.queue.topic)
    if (config !== undefined && isLiteTopic(config)) return this.#merged.step()
    return this.#turns.run(() => this.#session.reads.run(() => this.#copy()))
  }

  async #copy(): Promise<boolean> {
    const { queueCopier } = this.#deps
    const page = await this.#fetch()
    if (typeof page === 'boolean') return page
    if (page.next > page.from) {
      this.checkRunning()
      if (!(await queueCopier.exclusively(this.queue, () => queueCopier.append(this.queue, page.messages, page))))
        throw busy('the queue has changed during the read')
    }
    this.copied(page)
    return page.next > page.from
  }

  async #fetch(maxCount?: number): Promise<Fetched | boolean> {
    const { counters, topics, retention, clock } = this.#deps
    const { source, mirror } = this.#session
    const { queue } = this
    this.checkRunning()
    const { min, max: end } = this.bounds
    if (counters.peek(queue.topic, queue.queueId) !== end) throw busy('an earlier page is not applied yet')
    if (retention.rejectsSends) throw brokerError('BROKER_DISK_FULL', 'the disks of this group are nearly full')
    const readAtMs = clock.nowMs()
    const last = await this.#fingerprint(end - 1)
    let page = await source.read(queue, last === undefined ? end : end - 1, maxCount)
    const config = topics.get(queue.topic)
    const allowsGaps = config !== undefined && isCompacted(config)
    // A source redirects pulls after a reset of offsets or the deletion of the topic, which must not skip the comparison.
    const lacksLast = (): boolean => last !== undefined && page.min < end && page.next < end && page.max >= end
    if (lacksLast()) {
      // A pull at another queue offset ends the redirection.
      await source.read(queue, end, 1)
      page = await source.read(queue, end - 1, maxCount)
    }
    if (lacksLast() && !allowsGaps) throw unreadable(queue, end - 1)
    const [first] = page.messages
    const differs = first?.queueOffset === end - 1 && fingerprintOf(first) !== last
    // A node that lags reports a short queue too, so only the source's own end counts.
    if (differs || (page.max < end && (await source.end(queue)) < end))
      return this.#stopAt(await this.#divergence(page))
    if (page.next <= end && page.max > end && page.min <= end) page = await source.read(queue, end, maxCount)
    if (page.min > end && min === end && !mirror.isPositioned && this.sourceEnd === undefined) {
      await this.#restart(page.min, false)
      return true
    }
    this.sourceEnd = Math.max(end, page.max)
    const messages = page.messages.filter(({ queueOffset }) => queueOffset >= end)
    const gap = allowsGaps ? -1 : messages.findIndex(({ queueOffset }, at) => queueOffset !== end + at)
    const resumeAt = Math.max(page.min, allowsGaps ? end : (messages[0]?.queueOffset ?? page.next))
    if (resumeAt > end) {
      const reason = `the source no longer has the ${resumeAt - end} messages from queue offset ${end}, which were never copied`
      return this.#stopAt({ kind: 'expired', reason, resumeAt })
    }
    const graceMs = Math.max(GRACE_MIN_MS, Number(config?.attributes[DELETE_RETENTION] ?? DELETE_RETENTION_DEFAULT_MS))
    if (
      allowsGaps &&
      min < end &&
      messages.length < page.next - end &&
      readAtMs - (this.behindSinceMs ?? readAtMs) > graceMs
    ) {
      const reason = `the copy has lagged for longer than ${DELETE_RETENTION}, so it may keep keys that the source has deleted`
      return this.#stopAt({ kind: 'expired', reason, resumeAt: page.min })
    }
    this.stop = undefined
    if (gap > 0) messages.length = gap
    const next = allowsGaps ? Math.max(end, page.next) : end + messages.length
    if (next === end && page.max > end) throw unreadable(queue, end)
    return { messages, from: end, next, max: page.max, readAtMs }
  }

  async #restart(queueOffset: number, forgetsConsumers: boolean): Promise<void> {
    this.checkRunning()
    this.#last = undefined
    await this.#session.propose(mirrorCommands.restart(this.queue, queueOffset, forgetsConsumers))
  }

  #stopAt(stop: Stop): false {
    this.stop = stop
    this.behindSinceMs ??= this.#deps.clock.nowMs()
    return false
  }

  /** The oldest message that both sides have tells a lost tail from a new topic. */
  async #divergence({ min, max }: SourcePage): Promise<Stop> {
    const own = this.bounds
    const common = Math.max(min, own.min)
    const [theirs] = common < max ? (await this.#session.source.read(this.queue, common, 1)).messages : []
    this.sourceEnd = max
    const ends = `it ends at ${max} there and at ${own.max} here`
    return theirs !== undefined && fingerprintOf(theirs) === (await this.#fingerprint(theirs.queueOffset))
      ? { kind: 'truncated', reason: `the source lacks the latest messages of this copy (${ends})`, resumeAt: min }
      : { kind: 'recreated', reason: `the source has a different queue of this name (${ends})`, resumeAt: min }
  }

  /** Undefined if this group does not have that message. */
  async #fingerprint(queueOffset: number): Promise<string | undefined> {
    if (this.#last?.queueOffset === queueOffset) return this.#last.fingerprint
    if (queueOffset < this.bounds.min) return undefined
    const [record] = (await this.#deps.store.pull({ ...this.queue, queueOffset, maxCount: 1, maxBytes: 1 })).slices
    const message = record && decodeRecord(record, 0)
    return message?.queueOffset === queueOffset ? fingerprintOf(message) : undefined
  }
}
