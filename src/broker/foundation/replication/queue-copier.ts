/**
 * Copies the messages of a queue to the queue of the same name in another group, with their queue offsets and store
 * times. The feature that moves the queue decides when that is allowed, and carries the pages in its own operation.
 */

import { GAP_STEP } from '../../../domain/queue-gaps.ts'
import { type Guarded, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import { withStockListings } from '../../../message/logical-queues.ts'
import { draftFrom } from '../../../message/real-destination.ts'
import {
  recordBodyCrc,
  recordQueueOffset,
  recordStoreTimestampMs,
  type StoredMessage,
} from '../../../message/record.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import type { MessageStore } from '../../../store/index.ts'
import { brokerError } from '../common/errors.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { Proposals } from '../common/ports.ts'
import { busy } from './proposal-outcomes.ts'
import type { QueueCounters } from './queue-counters.ts'

export interface Queue {
  readonly topic: string
  readonly queueId: number
}

/** The queue offsets `[from, next)`. */
export interface QueueSpan {
  readonly from: number
  readonly next: number
}

/** What a copy needs from the feature that compacts topics. */
export interface CompactedCopies {
  isCompacted(topic: string): boolean
  /** Throws `BROKER_LIMIT_EXCEEDED` if the topic is compacted and its owner has no room. */
  admitCopy(topic: string, bytes: number): void
  /** Stores a page with gaps, which starts at the end of the queue. */
  appendSurvivors(queue: Queue, span: QueueSpan, messages: readonly StoredMessage[]): Promise<void>
  markersFrom(queue: Queue): number
}

/** How far a copy has come. */
export const CopyPosition = shape({
  min: isCount,
  /** The queue offset that the copy needs next. */
  end: isCount,
  /** Identifies the last message, if there is one. */
  last: maybe(isString),
})
export type CopyPosition = Guarded<typeof CopyPosition>

export interface QueueCopierDeps {
  readonly store: MessageStore
  readonly counters: QueueCounters
  readonly proposals: Proposals
  readonly identity: BrokerIdentity
}

/**
 * The target stores a page as one log entry, so the page size bounds how long a copy delays the sends of clients there.
 */
const PAGE = { maxCount: 4_096, maxBytes: 512 * 1024 }
/** The target shares its log between owners. With an owner of their own, copies cannot crowd out clients. */
export const COPY_OWNER = 'queue copy'

const WITHOUT_COMPACTION: CompactedCopies = {
  isCompacted: () => false,
  admitCopy() {},
  appendSurvivors: () => Promise.reject(brokerError('BROKER_UNSUPPORTED', 'this node cannot store queues with gaps')),
  markersFrom: () => 0,
}

export class QueueCopier {
  compactedCopies = WITHOUT_COMPACTION
  /**
   * Stores pages with gaps for topics that are not compacted. Such a queue has gaps if the source has carried some of
   * its messages out of old segments (`extensions/carry`).
   */
  carriedCopies: Pick<CompactedCopies, 'appendSurvivors'> = WITHOUT_COMPACTION
  /** Whether this group refuses sends for lack of disk space. Retention provides it. */
  isFull = (): boolean => false
  readonly #deps: QueueCopierDeps
  readonly #busy = new Set<string>()

  constructor(deps: QueueCopierDeps) {
    this.#deps = deps
  }

  /**
   * Source: the committed records from `queueOffset` on, up to one page. Empty at the end of the queue, and undefined
   * if retention has deleted that message. The page ends before `next`, and may have gaps. Rejects with `STORE_CORRUPT`
   * or `STORE_LOST`.
   */
  async read(
    { topic, queueId }: Queue,
    queueOffset: number,
  ): Promise<{ body: Buffer; count: number; next: number } | undefined> {
    const {
      status,
      slices,
      count,
      nextQueueOffset: next,
    } = await this.#deps.store.pull({ topic, queueId, queueOffset, ...PAGE })
    if (status === 'tooSmall' || status === 'removing') return undefined
    if (status === 'offsetFoundNull') {
      throw busy(`message ${queueOffset} of queue ${queueId} of ${topic} cannot be read`)
    }
    return { body: Buffer.concat(slices), count, next }
  }

  /**
   * Source: compaction may have removed the deletion markers before this queue offset. If a copy has not reached this
   * queue offset yet, the target may miss a marker, and keep a key that the source has deleted.
   */
  markersFrom(queue: Queue): number {
    return this.compactedCopies.markersFrom(queue)
  }

  /**
   * Target: throws `BROKER_DISK_FULL` while this group refuses sends. Copied records bypass the write path, and a queue
   * that moved here could not be written to. Every page is checked, and a move also calls this before its first one.
   */
  requireRoom(): void {
    if (!this.isFull()) return
    const { brokerName } = this.#deps.identity
    throw brokerError(
      'BROKER_DISK_FULL',
      `the disks of ${brokerName} are nearly full; free space there to resume copying`,
    )
  }

  /** Target: the position of the applied part of the queue. */
  async position(queue: Queue): Promise<CopyPosition> {
    const { min, max } = this.#boundsOf(queue)
    return { min, end: max, last: await this.#fingerprint(queue, max - 1) }
  }

  /**
   * Source: whether a copy at `position` can be continued. It cannot if retention has left a gap, or if an asynchronous
   * mode lost messages that were already copied.
   */
  async continues(queue: Queue, { min, end, last }: CopyPosition): Promise<boolean> {
    const own = await this.#fingerprint(queue, end - 1)
    const bounds = this.#boundsOf(queue)
    const hasLostMessages = this.#deps.store.queue(queue.topic, queue.queueId).afterGap(end - 1) >= end
    if (end < bounds.min || end > bounds.max) return false
    if (min < end && (hasLostMessages || end < this.markersFrom(queue))) return false
    return own === undefined || (min < end && last === own)
  }

  /**
   * Target: stores a page, and resolves with false if it does not start at the end of the queue. Call it in
   * `exclusively`, with no `await` after the check that the queue may take it. Rejects like `Proposals.records`.
   *
   * With `span`, the page holds the messages that exist in that range, which may be none, and the queue then ends
   * at `span.next`. Nothing else may write to the queue meanwhile.
   */
  append({ topic, queueId }: Queue, messages: readonly StoredMessage[], span?: QueueSpan): Promise<boolean> {
    const { counters, identity } = this.#deps
    const { compactedCopies } = this
    const end = counters.peek(topic, queueId)
    if ((span?.from ?? messages[0]?.queueOffset) !== end) return Promise.resolve(false)
    const next = span?.next ?? end + messages.length
    const isInOrder = (message: StoredMessage, at: number): boolean =>
      message.queueOffset > (messages[at - 1]?.queueOffset ?? end - 1) && message.queueOffset < next
    if (
      next < end ||
      !messages.every((one, at) => one.topic === topic && one.queueId === queueId && isInOrder(one, at))
    ) {
      throw brokerError(
        'BROKER_INVALID_PARAMETER',
        `the page is not a consecutive part of queue ${queueId} of ${topic}`,
      )
    }
    if (next === end) return Promise.resolve(true)
    this.requireRoom()
    compactedCopies.admitCopy(
      topic,
      messages.reduce((bytes, { size }) => bytes + size, 0),
    )
    const follows = ({ queueOffset }: StoredMessage, at: number): boolean =>
      this.canFollow((messages[at - 1]?.queueOffset ?? end - 1) + 1, queueOffset)
    if (messages.at(-1)?.queueOffset === next - 1 && messages.every(follows)) return this.#store(messages)
    const isCompacted = compactedCopies.isCompacted(topic)
    if (!isCompacted && messages.some(({ sysFlag }) => (sysFlag & SysFlag.listed) !== 0)) {
      return this.#appendRuns({ topic, queueId }, { from: end, next }, messages)
    }
    const survivors = messages.map((message) => ({ ...message, storeHost: identity.storeHost }))
    const copies = isCompacted ? compactedCopies : this.carriedCopies
    return copies.appendSurvivors({ topic, queueId }, { from: end, next }, survivors).then(() => true)
  }

  /** Whether an ordinary record can have this queue offset in a queue that ends at `end`. Other gaps need a page. */
  canFollow(end: number, queueOffset: number): boolean {
    return queueOffset === end || (queueOffset > end && queueOffset % GAP_STEP === 0)
  }

  /**
   * Stores the consecutive parts of a page as ordinary messages, and its gaps separately. A message enters its logical
   * queues only when it is stored in that way.
   */
  async #appendRuns(queue: Queue, span: QueueSpan, messages: readonly StoredMessage[]): Promise<boolean> {
    let at = 0
    for (let end = span.from; end < span.next;) {
      if (this.#deps.counters.peek(queue.topic, queue.queueId) !== end) return false
      const first = at
      while (messages[at]?.queueOffset === end + at - first) at++
      const next = at > first ? end + at - first : (messages[at]?.queueOffset ?? span.next)
      if (at > first) await this.#store(messages.slice(first, at))
      else await this.carriedCopies.appendSurvivors(queue, { from: end, next }, [])
      end = next
    }
    return true
  }

  /**
   * Target: like `append`, for messages of several queues, none of them compacted. They are stored in the given order.
   */
  appendMerged(messages: readonly StoredMessage[]): Promise<boolean> {
    this.requireRoom()
    const ends = new Map<string, number>()
    for (const { topic, queueId, queueOffset } of messages) {
      const key = `${topic}@${queueId}`
      const end = ends.get(key) ?? this.#deps.counters.peek(topic, queueId)
      if (!this.canFollow(end, queueOffset)) return Promise.resolve(false)
      ends.set(key, queueOffset + 1)
    }
    return this.#store(messages)
  }

  #store(messages: readonly StoredMessage[]): Promise<boolean> {
    const { proposals, identity } = this.#deps
    const drafts = messages.map((message) => {
      // The store host is part of the offset message id, which must lead to this group's log.
      const draft = draftFrom(message, { storeHost: identity.storeHost, ...withStockListings(message, false) })
      const minQueueOffset = message.queueOffset - (message.queueOffset % GAP_STEP)
      return { originalStoreTimestampMs: message.storeTimestampMs, minQueueOffset, ...draft }
    })
    return new Promise((resolve, reject) =>
      proposals.records(drafts, (error) => (error ? reject(error) : resolve(true)), 'applied', undefined, COPY_OWNER),
    )
  }

  /**
   * Target: runs one step of a copy, such as `append` or a restart of the queue. A page gets its queue offsets only
   * when it is proposed, so no other step may be waiting for the log. Rejects with `BROKER_BUSY` while one is.
   */
  async exclusively<Result>({ topic, queueId }: Queue, step: () => Promise<Result>): Promise<Result> {
    const key = `${topic}@${queueId}`
    if (this.#busy.has(key)) throw busy(`an earlier step of the copy of queue ${queueId} of ${topic} is in progress`)
    this.#busy.add(key)
    try {
      return await step()
    } finally {
      this.#busy.delete(key)
    }
  }

  #boundsOf({ topic, queueId }: Queue): { readonly min: number; readonly max: number } {
    return this.#deps.store.queue(topic, queueId)
  }

  async #fingerprint({ topic, queueId }: Queue, queueOffset: number): Promise<string | undefined> {
    if (queueOffset < 0) return undefined
    const [record] = (await this.#deps.store.pull({ topic, queueId, queueOffset, maxCount: 1, maxBytes: 1 })).slices
    if (record === undefined || recordQueueOffset(record, 0) !== queueOffset) return undefined
    return `${recordStoreTimestampMs(record, 0)} ${recordBodyCrc(record, 0)}`
  }
}
