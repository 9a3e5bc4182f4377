/** What a topic holds in this group: its queues, their sizes and their oldest messages. */
import { lruCache } from '../../../lib/lru-cache.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Command } from '../../foundation/common/ports.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import type { CompactedContents } from '../compaction/contents.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { restartedQueue } from '../../foundation/replication/queue-restarts.ts'
import { READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import type { Span } from '../../foundation/progress/subscription-matches.ts'
import type { Floors } from './floors.ts'

/** What the services of topic limits have in common. */
export interface LimitBase extends Messaging {
  readonly floors: Floors
  readonly contents: Contents
}

export interface ContentsDeps extends Foundation {
  readonly compactedContents: CompactedContents
}

/** A span that reached to the end of its queue when it was created. */
export interface Tail extends Span {
  /** `MessageStore.appendedBytes` at that time. */
  readonly endBytes: number
}

const TIMES_MAX = 65_536

export class Contents implements Lifecycle {
  readonly #deps: ContentsDeps
  /**
   * Store times by position and version. The same messages are asked for again and again, and may be in a remote store.
   */
  readonly #times = lruCache<string, number>(TIMES_MAX)

  constructor(deps: ContentsDeps) {
    this.#deps = deps
  }

  hasQueues(topic: string): boolean {
    return this.#deps.store.queueIds(topic).length > 0
  }

  /** The visible messages of the queues that are served here. Empty queues are left out. */
  spans(topic: string): Tail[] {
    const { store, progress } = this.#deps
    return progress.spans(topic).map((span) => ({ endBytes: store.appendedBytes(topic, span.queueId), ...span }))
  }

  /** The number of messages that `spans` have or had. */
  messagesIn(topic: string, spans: readonly Span[]): number {
    return sumOf(spans, ({ queueId, min, max }) => this.#deps.store.queue(topic, queueId).countWithHidden(min, max))
  }

  /** The stored size of `spans`, and how much of it a store other than the log has. */
  async sizeOf(topic: string, spans: readonly Tail[]): Promise<{ bytes: number; olderBytes: number }> {
    const { store, compactedContents, clock } = this.#deps
    const spend = workMeter(clock)
    let bytes = 0
    let olderBytes = 0
    for (const { queueId, min, endBytes } of spans) {
      const older = { ...store.olderPart(topic, queueId, min) }
      if (min > 0 && older.end > min && compactedContents.isCompacted(topic)) {
        older.bytes = await compactedContents.bytesOf({ topic, queueId, from: min, end: older.end })
      }
      bytes += older.bytes + Math.max(0, endBytes - (await store.bytesBefore(topic, queueId, older.end)))
      olderBytes += older.bytes
      await spend(3)
    }
    return { bytes, olderBytes }
  }

  /** The store time of a message. Rejects like the store that has it. */
  async timeAt(topic: string, queueId: number, queueOffset: number): Promise<number | undefined> {
    const key = `${topic}@${queueId}@${queueOffset}@${this.#deps.compactedContents.versionOf({ topic, queueId })}`
    const known = this.#times.get(key)
    if (known !== undefined) return known
    const timeMs = await this.#deps.store.timeOfQueueOffset(topic, queueId, queueOffset)
    if (timeMs !== undefined) this.#times.set(key, timeMs)
    return timeMs
  }

  /** The earliest store time among the first messages of `spans`. */
  async oldestMs(topic: string, spans: readonly Span[]): Promise<number | undefined> {
    const spend = workMeter(this.#deps.clock)
    let oldestMs: number | undefined
    for (const { queueId, min, max } of spans) {
      const timeMs = min < max ? await this.timeAt(topic, queueId, min) : undefined
      if (timeMs !== undefined) oldestMs = Math.min(oldestMs ?? timeMs, timeMs)
      await spend(READ_UNITS)
    }
    return oldestMs
  }

  /** The oldest messages whose removal leaves at most `maxBytes`, as a span for each queue. */
  async excessOf(topic: string, spans: readonly Tail[], maxBytes: number): Promise<Span[]> {
    const { store, compactedContents } = this.#deps
    const versions = (): string => spans.map(({ queueId }) => compactedContents.versionOf({ topic, queueId })).join()
    const measured = compactedContents.isCompacted(topic) ? versions() : undefined
    const { bytes, olderBytes } = await this.sizeOf(topic, spans)
    if (bytes <= maxBytes) return []
    if (measured !== undefined) {
      const excess = await compactedContents.oldest(topic, spans, bytes - maxBytes)
      // A compaction during the measurement may already have freed the space, and removing this excess would then
      // delete live keys needlessly.
      if (versions() !== measured) throw busy(`topic ${topic} was compacted while it was measured`)
      return excess
    }
    if (bytes - maxBytes < olderBytes) return this.#olderShare(topic, spans, (bytes - maxBytes) / olderBytes)
    const local = spans.map(({ queueId, min, max }) => ({
      queueId,
      min: Math.min(max, store.olderPart(topic, queueId, min).end),
      max,
    }))
    const ends = await this.#firstInLog(topic, local, bytes - olderBytes - maxBytes)
    return spans.map(({ queueId, min }, at) => ({ queueId, min, max: ends[at] ?? min }))
  }

  applied(command: Command): void {
    if (restartedQueue(command) !== undefined) this.#times.clear()
  }

  topicDeleted(): void {
    this.#times.clear()
  }

  /** Clears the cache, because a follower may install a snapshot, and is not told of the topics that it deletes. */
  roleChanged(): void {
    this.#times.clear()
  }

  /**
   * Tiered messages cannot be ordered across queues cheaply, so the same fraction of the bytes is removed from each
   * queue.
   */
  async #olderShare(topic: string, spans: readonly Span[], fraction: number): Promise<Span[]> {
    const { store, clock } = this.#deps
    const spend = workMeter(clock)
    const excess: Span[] = []
    for (const { queueId, min } of spans) {
      const { bytes, end } = store.olderPart(topic, queueId, min)
      let low = min
      let high = end
      while (low < high) {
        const middle = Math.floor((low + high) / 2)
        if (store.olderPart(topic, queueId, middle).bytes > bytes * (1 - fraction)) low = middle + 1
        else high = middle
        await spend(READ_UNITS)
      }
      excess.push({ queueId, min, max: high })
    }
    return excess
  }

  /**
   * Finds the shortest prefix of the log that contains `bytes` of the spans. Returns, for each span, the first queue
   * offset after that prefix. The end of the prefix is found by an exponential and then a binary search. A queue is no
   * longer probed once it has no record between the search's two bounds.
   */
  async #firstInLog(topic: string, spans: readonly Span[], bytes: number): Promise<number[]> {
    const { store, clock } = this.#deps
    if (bytes === 0) return spans.map(({ min }) => min)
    const spend = workMeter(clock)
    const all = spans.map((span) => ({ ...span, minBytes: 0, probe: 0, probeBytes: 0 }))
    let open = all.filter(({ min, max }) => min < max)
    let low = store.endOffset
    let high = store.endOffset
    for (const queue of open) {
      const [first] = await store.units(topic, queue.queueId, { from: queue.min, count: 1 })
      low = Math.min(low, first?.offset ?? 0)
      queue.minBytes = await store.bytesBefore(topic, queue.queueId, queue.min)
      await spend(READ_UNITS)
    }
    for (let missing = bytes, step = bytes; high - low > 1 && this.messagesIn(topic, open) > 1; step *= 4) {
      const offset = Math.min(low + step, Math.floor((low + high) / 2))
      let found = 0
      for (const queue of open) {
        const probe = await store.queueOffsetAt(topic, queue.queueId, offset, queue)
        queue.probe = probe
        queue.probeBytes = probe === queue.min ? queue.minBytes : await store.bytesBefore(topic, queue.queueId, probe)
        found += queue.probeBytes - queue.minBytes
        await spend(READ_UNITS)
      }
      if (found >= missing) {
        high = offset
        for (const queue of open) queue.max = queue.probe
      } else {
        low = offset
        missing -= found
        for (const queue of open) {
          queue.min = queue.probe
          queue.minBytes = queue.probeBytes
        }
      }
      open = open.filter(({ min, max }) => min < max)
    }
    return all.map(({ max }) => max)
  }
}
