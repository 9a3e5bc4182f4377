/**
 * Applies the maximum age of a topic to the retries of its messages. A retry queue mixes topics and ages, so a floor
 * cannot remove them. Instead the node that serves a read skips them, and has the leader count them as deleted.
 */
import { lruCache } from '../../../lib/lru-cache.ts'
import { poppedTopicOf, subscribedTopicOf } from '../../../message/pop-retries.ts'
import { recordOffset, recordProperties, recordQueueOffset, recordStoreTimestampMs } from '../../../message/record.ts'
import { retryTopic } from '../../../message/topic-name.ts'
import type { PullRequest, PullResult } from '../../../store/index.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import { ForwardedSession } from '../../foundation/api/context.ts'
import type { Condition } from '../../foundation/common/scopes.ts'
import { limitsOf } from '../../foundation/metadata/topic-limits.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import { firstStoreMs, type Read, type RetryFilter } from '../../messaging/delivery/retry-ages.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import type { LimitBase } from './contents.ts'
import { COUNTED_RETRIES_MAX, topicLimitOperations } from './operations.ts'
import { type Remover, unsettledStep } from './remover.ts'

export interface ExpiredRetriesDeps extends Omit<LimitBase, 'contents'> {
  readonly remover: Leading<Remover>
}

const REPORT_PERIOD_MS = 2_000
const QUEUES_MAX = 10_000

export class ExpiredRetries implements RetryFilter {
  readonly isInUse: Condition
  readonly #deps: ExpiredRetriesDeps
  readonly #task: PeriodicTask
  readonly #own = { principal: { username: '' }, session: new ForwardedSession('', 0) }
  /** By `topic@group`. */
  readonly #unreported = new Map<string, [topic: string, group: string, messages: number]>()
  /** The CommitLog offset of the last retry that was counted in each queue, because a consumer may read it again. */
  readonly #counted = lruCache<string, number>(QUEUES_MAX)

  constructor(deps: ExpiredRetriesDeps) {
    this.#deps = deps
    this.isInUse = deps.floors.whileAny('discards')
    const spec = { name: 'expired-retries', periodMs: REPORT_PERIOD_MS, startsStopped: true }
    this.#task = deps.tasks.every(spec, () => this.#report())
  }

  /**
   * Reads with `read`, and skips the expired retries. Rejects with `BROKER_BUSY` at a retry that may have expired, if
   * this node cannot be sure of the time or of the topic's limit.
   */
  pull(group: string, request: PullRequest, read: Read): ReturnType<Read> {
    const { topics, leadership, retention, store, clock } = this.#deps
    const isTimeKnown = clock.isProvisional?.() !== true
    let isInDoubt = false
    const accept = (record: Buffer): boolean => {
      if (request.accept?.(record) === false) return false
      const retry = { topic: request.topic, properties: recordProperties(record, 0) }
      const topic = topics.get(subscribedTopicOf(retry) ?? '')
      const { maxAgeMs, agePolicy } = limitsOf(topic ?? { attributes: {} })
      if (topic === undefined || maxAgeMs === undefined || agePolicy === 'reject') return true
      if (isTimeKnown) {
        const nowMs = retention.nowMs()
        const storedMs = firstStoreMs({ storeTimestampMs: recordStoreTimestampMs(record, 0), ...retry })
        if (storedMs >= nowMs - maxAgeMs) return true
        if (recordOffset(record, 0) >= (unsettledStep(store, nowMs, nowMs - maxAgeMs)?.offset ?? Infinity)) return true
      }
      isInDoubt ||= !isTimeKnown || leadership.view.leader === null
      if (!isInDoubt) this.#count(topic.topicName, group, request, record)
      return isInDoubt
    }
    const checked = (result: PullResult): ReturnType<Read> =>
      isInDoubt
        ? Promise.reject(busy('this node cannot tell whether a retry has expired until it has a leader'))
        : result
    const result = read({ ...request, accept })
    return result instanceof Promise ? result.then(checked) : checked(result)
  }

  #count(topic: string, group: string, { topic: retries, queueId }: PullRequest, record: Buffer): void {
    // Count only in the group's own retry topics. A tool that reads the retries of another group loses nothing.
    if (retries !== retryTopic(group) && poppedTopicOf(retries, group) === undefined) return
    const queue = `${retries}@${group}@${queueId}`
    const key = `${topic}@${group}`
    const offset = recordOffset(record, 0)
    const isConsumed = recordQueueOffset(record, 0) < (this.#deps.offsets.get(retries, group, queueId) ?? 0)
    if (isConsumed || offset <= (this.#counted.get(queue) ?? -1)) return
    this.#counted.set(queue, offset)
    this.#unreported.set(key, [topic, group, (this.#unreported.get(key)?.[2] ?? 0) + 1])
    this.#task.start()
  }

  /** A report that fails is not repeated, because it may have been counted. */
  async #report(): Promise<void> {
    const { leadership, remover, forwarder } = this.#deps
    const all = [...this.#unreported.values()]
    this.#unreported.clear()
    if (all.length === 0) this.#task.stop()
    while (all.length > 0) {
      const counts = all.splice(0, COUNTED_RETRIES_MAX)
      if (leadership.isReady) await remover.require().count('age', counts)
      else await callAsync(forwarder, topicLimitOperations.countExpiredRetries, this.#own, { counts })
    }
  }
}
