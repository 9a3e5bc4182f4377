/**
 * A stock broker as the source of a promotion. It has no fence of its own: a topic's permission only changes its
 * routes. A topic without queues, however, refuses every send and pull, and its messages can still be read by their
 * offsets.
 *
 * What is pending is reconstructed from the system topics, as RocketMQ does when it restarts.
 */
import { chunksOf } from '../../../lib/chunks.ts'
import { Findings } from '../../../domain/migration-findings.ts'
import { realDestination } from '../../../message/real-destination.ts'
import {
  endedHalves,
  recallKeysOf,
  REVIVE_GROUP,
  STOCK_TIMER_SLOT_MS,
  StockPops,
  stockTimerOf,
} from '../../../message/stock-state.ts'
import { REVIVE_TOPIC_PREFIX, SystemTopic, TRANSACTION_GROUP } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { delays } from '../../foundation/config/options-values.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { clampQueueCount, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { originalQueueOffset } from '../../messaging/transaction/half-messages.ts'
import { type Handover, isDestinedFor, type Pending } from './pending.ts'
import { findUnreadableState } from './preflight.ts'
import type { MirrorSession } from './session.ts'
import { scan, type SourceOffsets, type TimerProgress, unreadable } from './source.ts'
import { selects } from './tables.ts'

/** A send that was accepted just before the fence is in the log after this time. */
const SETTLE_MS = 300
/**
 * The same with DLedger or a controller, where a send may wait for its replicas until `maxWaitAckTimeMs` or
 * `slaveTimeout`.
 */
const REPLICATED_SETTLE_MS = 3_100
/**
 * A stock broker advances its timer read time slightly before the timers of that slot reach their queues. This margin
 * covers that delay.
 */
const TIMER_MARGIN_MS = 3_000
const DISPATCH_POLL_MS = 20
const DISPATCH_POLLS_MAX = 150
const TOPICS_AT_A_TIME = 4
const TIMERS: Queue = { topic: SystemTopic.timer, queueId: 0 }
const HALVES: Queue = { topic: SystemTopic.transactionHalf, queueId: 0 }

/**
 * The part of the timer topic that has been read. It holds days of delivered timers, so most of it is read before the
 * fence.
 */
interface TimerScan {
  readonly progress: TimerProgress
  next: number
  /** By queue offset, the due time. */
  readonly pending: Map<number, number>
  /** By due time, keys of `recallKeysOf`. */
  readonly recalls: Map<number, Set<string>>
  readonly pops: StockPops
}

const isDelivered = (progress: TimerProgress, queueOffset: number, dueMs: number): boolean =>
  dueMs < progress.readTimeMs - TIMER_MARGIN_MS && queueOffset < progress.queueOffset

export class StockHandover implements Handover {
  readonly keepsDelivering = true
  readonly #session: MirrorSession
  #prepared: { readonly version: string; readonly timers: TimerScan | undefined } | undefined

  constructor(session: MirrorSession) {
    this.#session = session
  }

  /**
   * Matches by pattern, to include the topics that the mirror has not found yet. Each timer is scanned only once, so
   * one that is skipped now would be missed.
   */
  readonly #isSelected = (topic: string): boolean => selects(this.#session.mirror.topics, topic)

  async obstacles(): Promise<string[]> {
    const settings = await this.#session.source.settings()
    const findings = new Findings()
    findUnreadableState((key) => settings.get(key), findings)
    return findings.all.map(({ message }) => message)
  }

  async checkFence(configs: readonly TopicConfig[]): Promise<void> {
    const { source } = this.#session
    const theirs = (await source.topics()).configs
    const current = configs.flatMap(({ topicName }) => theirs.get(topicName) ?? [])
    for (const chunk of chunksOf(current, TOPICS_AT_A_TIME)) {
      await Promise.all(chunk.map((config) => source.stock.checkTopicUpdate(config)))
    }
  }

  /**
   * Uses a separate instance, because `pending` would use up the timer scan that `prepare` has made for the real
   * promotion.
   */
  preview(offsets: SourceOffsets): AsyncGenerator<Pending> {
    return new StockHandover(this.#session).pending(offsets)
  }

  async prepare(): Promise<void> {
    this.#prepared = { version: await this.#version(), timers: await this.#scanTimers(undefined) }
  }

  /**
   * A value that changes when the source's master changes or restarts, or its delay levels change. The prepared timer
   * scan is then discarded, because the broker may have lost the end of its log and reused queue offsets.
   */
  async #version(): Promise<string> {
    const { source } = this.#session
    const { epoch } = source
    const [runtime, settings] = await Promise.all([source.stock.runtime(), source.settings()])
    return `${epoch} ${runtime.get('bootTimestamp')} ${settings.get('messageDelayLevel')}`
  }

  async fence(configs: readonly TopicConfig[]): Promise<void> {
    const settings = await this.#session.source.settings()
    await this.#update(configs.map((config) => ({ ...config, readQueueNums: 0, writeQueueNums: 0 })))
    const isReplicated = ['enableDLegerCommitLog', 'enableControllerMode'].some((name) => settings.get(name) === 'true')
    await this.#session.sleep(isReplicated ? REPLICATED_SETTLE_MS : SETTLE_MS)
    await this.#dispatched()
  }

  async unfence(configs: readonly TopicConfig[]): Promise<void> {
    const theirs = (await this.#session.source.topics()).configs
    const isFenced = ({ topicName }: TopicConfig): boolean => {
      const config = theirs.get(topicName)
      return config?.readQueueNums === 0 && config.writeQueueNums === 0
    }
    await this.#update(configs.filter(isFenced))
  }

  async *pending(offsets: SourceOffsets): AsyncGenerator<Pending> {
    const [settings, version] = await Promise.all([this.#session.source.settings(), this.#version()])
    yield* this.#halves(offsets)
    yield* this.#delayed(settings)
    const prepared = this.#prepared?.version === version ? this.#prepared.timers : undefined
    this.#prepared = undefined
    const timers = await this.#scanTimers(prepared)
    if (timers !== undefined) yield* this.#timers(timers)
    await this.#dispatched()
    yield* this.#popped(timers?.pops ?? new StockPops(), offsets, settings)
    await this.#dispatched()
  }

  async #update(configs: readonly TopicConfig[]): Promise<void> {
    for (const chunk of chunksOf(configs, TOPICS_AT_A_TIME)) {
      await Promise.all(chunk.map((config) => this.#session.source.stock.updateTopic(config)))
    }
  }

  /** Resolves once the queues have every message that is in the broker's log now. */
  async #dispatched(): Promise<void> {
    let end: number | undefined
    for (let polls = 0; polls < DISPATCH_POLLS_MAX; polls++) {
      const runtime = await this.#session.source.stock.runtime()
      const valueOf = (name: string): number => Number(runtime.get(name)) || 0
      // A send that waits for a stalled disk holds the lock of the log, and is not in `commitLogMaxOffset` yet. So the
      // end is read only while the lock has not been held for long.
      if (valueOf('pageCacheLockTimeMills') < SETTLE_MS) end ??= valueOf('commitLogMaxOffset')
      if (valueOf('commitLogMaxOffset') - valueOf('dispatchBehindBytes') >= (end ?? Infinity)) return
      await this.#session.sleep(DISPATCH_POLL_MS)
    }
    throw busy('the source has not dispatched its log to its queues yet')
  }

  async *#halves(offsets: SourceOffsets): AsyncGenerator<Pending> {
    const { source } = this.#session
    const fromOf = (topic: string): number => offsets.get(`${topic}@${TRANSACTION_GROUP}`)?.get(0) ?? 0
    const ended = new Set<number>()
    for await (const op of scan(
      source,
      { topic: SystemTopic.transactionOp, queueId: 0 },
      fromOf(SystemTopic.transactionOp),
    )) {
      for (const queueOffset of endedHalves(op)) ended.add(queueOffset)
    }
    await this.#dispatched()
    for await (const message of scan(source, HALVES, fromOf(HALVES.topic))) {
      if (!ended.has(message.queueOffset) && !ended.has(originalQueueOffset(message))) yield { message }
    }
  }

  async *#delayed(settings: ReadonlyMap<string, string>): AsyncGenerator<Pending> {
    const { source } = this.#session
    const text = settings.get('messageDelayLevel') ?? ''
    const delaysMs = delays.fromText(text)
    if (delaysMs === undefined) {
      throw brokerError('BROKER_REJECTED', `the source has the invalid messageDelayLevel "${text}"`)
    }
    const progress = await source.stock.delayOffsets()
    for (const [queueId, delayMs] of delaysMs.entries()) {
      const from = progress.get(queueId + 1) ?? 0
      for await (const message of scan(source, { topic: SystemTopic.schedule, queueId }, from)) {
        yield { message, dueMs: message.storeTimestampMs + delayMs }
      }
    }
  }

  /** Continues `before`, if there is one. Undefined if the broker has no timers. */
  async #scanTimers(before: TimerScan | undefined): Promise<TimerScan | undefined> {
    const { source } = this.#session
    const progress = before?.progress ?? (await source.stock.timerProgress())
    if (progress === undefined) return undefined
    const timers: TimerScan = before ?? {
      progress,
      next: 0,
      pending: new Map(),
      recalls: new Map(),
      pops: new StockPops(),
    }
    await this.#dispatched()
    for await (const message of scan(source, TIMERS, timers.next)) {
      const { queueOffset, properties } = message
      const timer = stockTimerOf(properties)
      timers.next = queueOffset + 1
      if (timer === undefined || isDelivered(progress, queueOffset, timer.dueMs)) continue
      if (timer.recalls !== undefined) {
        timers.recalls.getOrInsertComputed(timer.dueMs, () => new Set()).add(timer.recalls)
      } else if (realDestination(message)?.topic.startsWith(REVIVE_TOPIC_PREFIX) === true) timers.pops.add(message)
      else if (isDestinedFor(this.#isSelected, message)) timers.pending.set(queueOffset, timer.dueMs)
    }
    return timers
  }

  async *#timers(timers: TimerScan): AsyncGenerator<Pending> {
    const { source } = this.#session
    const { pending, recalls } = timers
    // The scan began before the fence, and the source has delivered more timers since.
    const progress = (await source.stock.timerProgress()) ?? timers.progress
    const queueOffsets: number[] = []
    for (const [queueOffset, dueMs] of pending) {
      if (!isDelivered(progress, queueOffset, dueMs)) queueOffsets.push(queueOffset)
    }
    const wanted = new Set(queueOffsets)
    let next = 0
    for (const [at, queueOffset] of queueOffsets.entries()) {
      if (queueOffset < next) continue
      // Timers that are far apart are read one by one.
      const page = await source.read(
        TIMERS,
        queueOffset,
        (queueOffsets[at + 1] ?? Infinity) > queueOffset + 32 ? 1 : undefined,
      )
      if (page.next <= queueOffset || page.min > queueOffset) throw unreadable(TIMERS, queueOffset)
      ;({ next } = page)
      for (const message of page.messages) {
        const destination = realDestination(message)
        const timer = stockTimerOf(message.properties)
        if (!wanted.has(message.queueOffset) || destination === undefined || timer === undefined) continue
        const isRecalled = recallKeysOf(message.properties, destination).some((key) =>
          recalls.get(timer.dueMs)?.has(key),
        )
        if (!isRecalled) yield { message, dueMs: timer.dueMs + STOCK_TIMER_SLOT_MS }
      }
    }
  }

  async *#popped(
    pops: StockPops,
    offsets: SourceOffsets,
    settings: ReadonlyMap<string, string>,
  ): AsyncGenerator<Pending> {
    const { source } = this.#session
    const topic = REVIVE_TOPIC_PREFIX + source.clusterName
    const revived = offsets.get(`${topic}@${REVIVE_GROUP}`)
    for (let queueId = clampQueueCount(Number(settings.get('reviveQueueNum')) || 0); queueId-- > 0;) {
      for await (const message of scan(source, { topic, queueId }, (revived?.get(queueId) ?? -1) + 1)) pops.add(message)
    }
    for (const { topic: popped, queueId, ...batch } of pops.unacknowledged()) {
      yield { queue: { topic: popped, queueId, rows: [{ kind: 'pop', owner: BROKER_OWNER, ...batch }] } }
    }
  }
}
