/**
 * Chooses the start offset of a queue without a committed offset (RocketMQ RebalancePushImpl.computePullFromWhere).
 * `from: 'last'` means the end of the queue when the consumer subscribed, however much later it first reads the queue.
 */
import { holdsRetries } from '../../filter/subscribed-messages.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { isRetryTopic, retryTopic } from '../../message/topic-name.ts'
import { ResponseCode } from '../../remoting/codes.ts'
import { maxOffset, queueEnds, searchOffset } from '../core/broker-client.ts'
import type { BrokerCall, ClientCore } from '../core/client-core.ts'
import { responseCodeOf } from '../core/errors.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import { settledWithin } from '../core/signals.ts'
import { consumedQueues } from '../core/topic-route.ts'
import type { ConsumeFrom } from './group-options.ts'
import type { OffsetStore } from './offset-store.ts'

export interface InitialOffsetDeps {
  readonly core: ClientCore
  readonly offsets: OffsetStore
  readonly group: string
  readonly from: ConsumeFrom
  readonly model: 'cluster' | 'broadcast'
  readonly timeoutMs: number
}

interface Subscribed {
  readonly wallMs: number
  readonly monotonicMs: number
  /** The queues that existed then. Undefined if the route lookup failed. */
  queues: ReadonlySet<string> | undefined
}

/** Tolerated lag of broker clocks, so that clock skew does not skip new messages. */
const CLOCK_SKEW_MS = 600_000
/** A slow broker must not delay the start of a consumer for long. */
const START_WAIT_MS = 1_000
/** The first guess of how long a request takes. */
const LATENCY_MS = 20

export class InitialOffset {
  readonly #deps: InitialOffsetDeps
  readonly #subscribed = new Map<string, Subscribed>()
  /** `queueKey` → the end of the queue when the consumer subscribed. */
  readonly #ends = new Map<string, number>()

  constructor(deps: InitialOffsetDeps) {
    this.#deps = deps
  }

  /** Fetches the topic's route, and records its queues and where they end. Never rejects. */
  async recordSubscription(topic: string): Promise<void> {
    const { routes, options } = this.#deps.core
    const isFirst = !this.#subscribed.has(topic)
    const subscribed: Subscribed = {
      wallMs: options.clock.nowMs(),
      monotonicMs: options.clock.monotonicMs(),
      queues: undefined,
    }
    if (isFirst) this.#subscribed.set(topic, subscribed)
    try {
      const route = await routes.refresh(topic)
      subscribed.queues = new Set(route && consumedQueues(route).map(queueKey))
    } catch {
      return
    }
    if (!isFirst || this.#deps.from !== 'last' || isRetryTopic(topic)) return
    await Promise.allSettled(
      Array.from(this.#queuesByBroker(topic), ([name, queues]) => this.#recordEnds(name, topic, queues)),
    )
  }

  /**
   * Commits where a new group starts in all queues of the topic, before they are assigned. A member that joins or
   * restarts later would otherwise start at a later end. Never rejects; `startOf` does the rest for each queue.
   */
  async commitIfNew(topic: string): Promise<void> {
    const { core, offsets } = this.#deps
    if (!this.#isCommitted(topic)) return
    const commits = Array.from(this.#queuesByBroker(topic).values(), async ([sample, ...others]) => {
      if (sample === undefined || (await offsets.read(sample, core.closing)) !== undefined) return
      await Promise.all(others.map((queue) => this.#commitUnlessStored(queue)))
      await this.#commitUnlessStored(sample)
    })
    await settledWithin(core.options.clock, START_WAIT_MS, Promise.allSettled(commits))
  }

  /**
   * Makes sure that the group has an offset in the queues of a pop. Left to itself, a broker starts a new group at the
   * first message of a recent queue. Throws the errors of `ClientCore.callLeader`.
   */
  async commitBeforePop({ topic, brokerName, queueId }: MessageQueue): Promise<void> {
    if (!this.#isCommitted(topic)) return
    const queues = queueId < 0 ? this.#queuesByBroker(topic).get(brokerName) : [{ topic, brokerName, queueId }]
    await Promise.all((queues ?? []).map((queue) => this.#commitUnlessStored(queue))).catch((error: unknown) => {
      // Popping needs only the permission Sub, whereas the end of a queue is disclosed only with Get.
      if (responseCodeOf(error) !== ResponseCode.NO_PERMISSION) throw error
    })
  }

  /** Where to start in a queue without a committed offset. Throws the errors of `ClientCore.callLeader`. */
  async startOf(queue: MessageQueue): Promise<number> {
    const { core, offsets } = this.#deps
    const queueOffset = await this.#resolve(queue)
    if (!this.#isCommitted(queue.topic)) return queueOffset
    const isStored = await this.#commit(queue, queueOffset).catch((error: unknown) => {
      core.options.log.debug({ queue, error: errorMessage(error) }, 'failed to commit the initial offset')
      return true
    })
    return (isStored ? undefined : await offsets.read(queue, core.closing)) ?? queueOffset
  }

  /** The other start positions can be found again. A broadcasting member's file must also show that it has started. */
  #isCommitted(topic: string): boolean {
    const { from, model, group } = this.#deps
    return model === 'broadcast' || (from === 'last' && !holdsRetries(topic, group))
  }

  async #commitUnlessStored(queue: MessageQueue): Promise<void> {
    const { core, offsets } = this.#deps
    if ((await offsets.read(queue, core.closing)) === undefined) await this.#commit(queue, await this.#resolve(queue))
  }

  /** Returns false if another member was first. */
  async #commit(queue: MessageQueue, queueOffset: number): Promise<boolean> {
    const { core, offsets } = this.#deps
    const ignored = await offsets.commit([{ queue, queueOffset, kind: 'initial' }], core.closing)
    return ignored === undefined || ignored.length === 0
  }

  async #resolve(queue: MessageQueue): Promise<number> {
    const { offsets } = this.#deps
    return Math.min(await this.#positionOf(queue), offsets.latestStart?.(queue) ?? Number.POSITIVE_INFINITY)
  }

  async #positionOf(queue: MessageQueue): Promise<number> {
    const { core, from, group } = this.#deps
    const { invoke } = core
    if (from === 'first' || queue.topic === retryTopic(group)) return 0
    const search = (timestampMs: number, ageMs?: number): Promise<number> =>
      this.#read(queue, (address, options) => searchOffset(invoke, address, { queue, timestampMs, ageMs }, options))
    if (from !== 'last') return search(from.getTime())
    const recorded = this.#ends.get(queueKey(queue))
    const subscribed = this.#subscribed.get(queue.topic)
    if (recorded !== undefined || subscribed === undefined || isRetryTopic(queue.topic)) {
      return Math.min(recorded ?? Number.POSITIVE_INFINITY, await this.#endOf(queue, this.#deps.timeoutMs))
    }
    // A queue that appeared after subscribing is either new, and must be read in full, or was offline and holds old
    // messages. Searching by time handles both cases.
    const timestampMs = Math.max(0, subscribed.wallMs - CLOCK_SKEW_MS)
    if (subscribed.queues?.has(queueKey(queue)) === false) return search(timestampMs)
    // The servers were unavailable at the start. A RaftMQ broker counts back on its own clock, which needs no allowance
    // for skew, but one for the time that the request takes.
    const { clock } = core.options
    for (let latencyMs = LATENCY_MS; ;) {
      const sentMs = clock.monotonicMs()
      const found = await search(timestampMs, Math.ceil(sentMs - subscribed.monotonicMs + latencyMs))
      const tookMs = clock.monotonicMs() - sentMs
      if (tookMs <= latencyMs) return found
      latencyMs *= 2
    }
  }

  async #recordEnds(brokerName: string, topic: string, queues: readonly MessageQueue[]): Promise<void> {
    const { invoke, closing, routes } = this.#deps.core
    const address = routes.leader(brokerName)
    if (address === undefined) return
    const ends = await queueEnds(invoke, address, topic, { timeoutMs: START_WAIT_MS, signal: closing }).catch(
      (error: unknown) => {
        // A proxy does not serve this request, and a consumer may lack the permission for it.
        if (errorCode(error) !== 'CLIENT_REJECTED') throw error
        return undefined
      },
    )
    await Promise.all(
      queues.map(async (queue) => {
        this.#ends.set(queueKey(queue), ends?.get(queue.queueId) ?? (await this.#endOf(queue, START_WAIT_MS)))
      }),
    )
  }

  #endOf(queue: MessageQueue, timeoutMs: number): Promise<number> {
    return this.#read(
      queue,
      (address, options) => maxOffset(this.#deps.core.invoke, address, queue, options),
      timeoutMs,
    )
  }

  #read(queue: MessageQueue, call: BrokerCall<number>, timeoutMs = this.#deps.timeoutMs): Promise<number> {
    const { core } = this.#deps
    return core.callLeader(queue, call, { timeoutMs, signal: core.closing, isRead: true })
  }

  #queuesByBroker(topic: string): Map<string, MessageQueue[]> {
    const { routes } = this.#deps.core
    const route = routes.get(topic)
    return Map.groupBy(route === undefined ? [] : consumedQueues(route), (queue) => routes.groupOf(queue))
  }
}
