/**
 * Connects topic limits to the retention of the log: which part of the log they require it to keep, and which
 * unconsumed messages it deletes.
 */
import type { Cause } from '../../../domain/contracts/retention.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { readerKey } from '../../foundation/maintenance/held-messages.ts'
import type { LogDeletion } from '../../foundation/maintenance/retention-service.ts'
import type { LimitBase } from './contents.ts'
import type { Span } from '../../foundation/progress/subscription-matches.ts'
import { largestCounts, type Unconsumed } from './deletions.ts'
import { READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import { countUnconsumed, protectedGroups } from './unconsumed.ts'
import { HeldQueue, type Hold, type HoldQuery } from '../../foundation/progress/queue-holds.ts'

export class LogGuard {
  readonly #deps: LimitBase
  #longest = { version: -1, ageMs: 0 }

  constructor(deps: LimitBase) {
    this.#deps = deps
  }

  /** The topics whose maximum age needs a log older than `ageMs`, longest first. */
  olderThan(ageMs: number): { topic: string; maxAgeMs: number }[] {
    const { floors, topics, retentionPolicy } = this.#deps
    return floors
      .topicsThat('discards')
      .flatMap((topic) => {
        const config = topics.get(topic)
        const maxAgeMs = config === undefined ? 0 : retentionPolicy.neededLogAgeMs(config)
        return maxAgeMs > ageMs ? { topic, maxAgeMs } : []
      })
      .sort((a, b) => b.maxAgeMs - a.maxAgeMs)
  }

  /**
   * The log is kept at least this long, even if a configuration file or another group's definition has bypassed the
   * checks.
   */
  get neededAgeMs(): number {
    const { counter: version } = this.#deps.topics.version
    if (version !== this.#longest.version) this.#longest = { version, ageMs: this.olderThan(0)[0]?.maxAgeMs ?? 0 }
    return this.#longest.ageMs
  }

  /** The unconsumed messages that a limit protects. */
  async *holds({ includes }: HoldQuery): AsyncGenerator<Hold> {
    const { floors, topics, progress, clock } = this.#deps
    const spend = workMeter(clock)
    for (const topic of floors.topicsThat('rejects')) {
      const config = topics.get(topic)
      const spans = progress.spans(topic).filter(({ queueId }) => includes(topic, queueId))
      for (const group of config === undefined || spans.length === 0 ? [] : protectedGroups(progress, config)) {
        for (const { queueId } of spans) yield { ...progress.holdOf({ topic, group, queueId }), reason: 'protected' }
        await spend(3 * spans.length)
      }
      await spend(READ_UNITS)
    }
  }

  /** Like `count`, for carried messages. */
  readonly countCarried = async (topic: string, spans: readonly Span[], isExpired: boolean) => {
    const counts = await countUnconsumed(this.#deps, topic, spans)
    return counts.length === 0 ? undefined : ([isExpired ? 'retention' : 'disk', counts] satisfies [Cause, Unconsumed])
  }

  /** The unconsumed messages that a move of the log start deletes. Undefined if there are none. */
  async count({ from, to, isForced, held, yielding }: LogDeletion): Promise<readonly [Cause, Unconsumed] | undefined> {
    const { topics, contents, retentionPolicy, store, clock } = this.#deps
    const spend = workMeter(clock)
    const counts: Unconsumed[number][] = []
    const carried = new Map(held.map((queue) => [`${queue.topic}@${queue.queueId}`, queue]))
    for (const topic of Array.from(store.topics())) {
      const config = topics.get(topic)
      if (config === undefined || retentionPolicy.keeperOf(config) !== undefined) continue
      const spans: Span[] = []
      // A filter may leave out the messages that a reader yields, so for those readers it saves none.
      const yielded: Span[] = []
      for (const span of contents.spans(topic)) {
        const { queueId } = span
        // An earlier move has counted what lies before `from`, although the queues may not have dropped it yet.
        const min = await store.queueOffsetAt(topic, queueId, from, span)
        const max = await store.queueOffsetAt(topic, queueId, to, { min, max: span.max })
        const inRange = { queueId, min, max }
        const queue = carried.get(`${topic}@${queueId}`)
        for (const part of outside(queue, inRange)) spans.push(part)
        const unfiltered = queue?.holds.filter(({ filter }) => filter === undefined) ?? []
        for (const part of yielding.size > 0 ? outside(queue && new HeldQueue(queue, unfiltered), inRange) : []) {
          yielded.push(part)
        }
        await spend(READ_UNITS)
      }
      const yields = ([, group]: Unconsumed[number]): boolean => yielding.has(readerKey({ topic, group }))
      for (const count of await countUnconsumed(this.#deps, topic, spans)) if (!yields(count)) counts.push(count)
      for (const count of await countUnconsumed(this.#deps, topic, yielded)) if (yields(count)) counts.push(count)
      await spend()
    }
    return counts.length === 0 ? undefined : [isForced ? 'disk' : 'retention', largestCounts(counts)]
  }
}

const outside = (queue: HeldQueue | undefined, span: Span): Span[] =>
  (queue?.outside(span) ?? [span]).filter(({ min, max }) => min < max)
