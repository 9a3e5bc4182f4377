/** Where a group begins that has no offset yet (RocketMQ RebalancePushImpl.computePullFromWhere). */
import { maxOffset, queueEnds, searchOffset } from '../core/broker-api.ts'
import type { ClientCore } from '../core/client-core.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import { leaderOf, type TopicRoute } from '../core/topic-route.ts'
import type { ConsumeFrom } from './group-options.ts'
import { isRetryTopic, retryTopic } from '../../message/topic-name.ts'

export interface InitialOffsetDeps {
  readonly core: ClientCore
  readonly group: string
  readonly from: ConsumeFrom
  readonly timeoutMs: number
}

/** The clocks of brokers may be so far behind this one: nothing new is to be passed over for that. */
const CLOCKS_DIFFER_MS = 600_000

/** A slow broker must not delay the start of a consumer for long. */
const ENDS_TIMEOUT_MS = 1_000

export class InitialOffset {
  readonly #deps: InitialOffsetDeps
  /** Topic → when the consumer began to listen, by the wall clock, and its queues then; nothing where nobody could say. */
  readonly #met = new Map<string, { readonly atMs: number; readonly queues: ReadonlySet<string> }>()
  /** `queueKey` → the end of the queue when the consumer subscribed, until it is used. */
  readonly #ends = new Map<string, number>()

  constructor(deps: InitialOffsetDeps) {
    this.#deps = deps
  }

  /** Learns the topic's route, and with it which queues are older than the consumer's interest in them. Never rejects. */
  async meet(topic: string): Promise<void> {
    const { routes, options } = this.#deps.core
    try {
      const route = await routes.refresh(topic)
      if (this.#met.has(topic)) return
      this.#met.set(topic, { atMs: options.clock.nowMs(), queues: new Set(route?.readQueues.map(queueKey)) })
      if (route !== undefined && this.#deps.from === 'last' && !isRetryTopic(topic)) await this.#noteEnds(route)
    } catch {
      // Nobody could say: its queues count as older.
    }
  }

  /** The queueOffset to begin with. Errors: those of `ClientCore.callLeader`. */
  async of(queue: MessageQueue): Promise<number> {
    const { core, from, group, timeoutMs } = this.#deps
    if (from === 'first' || queue.topic === retryTopic(group)) return 0
    const { invoke } = core
    const limits = { timeoutMs, signal: core.closing, isRead: true }
    const met = this.#met.get(queue.topic)
    if (from === 'last' && met?.queues.has(queueKey(queue)) !== false) {
      const end = await core.callLeader(queue, (address, options) => maxOffset(invoke, address, queue, options), limits)
      const noted = this.#ends.get(queueKey(queue)) ?? end
      this.#ends.delete(queueKey(queue))
      return Math.min(noted, end)
    }
    // A queue that came since is new, and nothing of it is to be skipped. Or its broker was away, and it holds what is older.
    const timestampMs = from === 'last' ? Math.max(0, (met?.atMs ?? 0) - CLOCKS_DIFFER_MS) : from.getTime()
    const at = { queue, timestampMs }
    return core.callLeader(queue, (address, options) => searchOffset(invoke, address, at, options), limits)
  }

  /** Queues are assigned after the consumer has started, and messages sent in between must not be skipped. Best effort. */
  async #noteEnds({ topic, brokers }: TopicRoute): Promise<void> {
    const { invoke, closing } = this.#deps.core
    await Promise.allSettled(
      [...brokers].map(async ([brokerName, group]) => {
        const address = leaderOf(group)
        if (address === undefined) return
        const ends = await queueEnds(invoke, address, topic, { timeoutMs: ENDS_TIMEOUT_MS, signal: closing })
        for (const [queueId, end] of ends) this.#ends.set(queueKey({ topic, brokerName, queueId }), end)
      }),
    )
  }
}
