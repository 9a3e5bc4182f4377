/** A scenario's plain load: recorded sends, a consumer, and checks that offsets and topics are never rolled back. */
import { readNodes } from '../src/client/admin/base/node-statuses.ts'
import { Admin } from '../src/client/index.ts'
import { queueKey } from '../src/client/core/message-queue.ts'
import { sleep, systemClock } from '../src/lib/clock.ts'
import type { LossStatus } from '../src/net/status/loss-status.ts'
import { type HistoryWriter, historyWriter } from '../src/tools/load/history.ts'
import { LoadRecord, type Note, waitForCount } from '../src/tools/load/load-record.ts'
import { BODY_BYTES } from '../src/tools/load/recorded-load.ts'
import { Workload } from '../src/tools/load/workload.ts'
import { readTopic } from '../testkit/read-topic.ts'
import { retryPatiently } from './retry.ts'
import { DeliveryTracker, LIVE_GROUP, type Traffic, type WorkloadName } from './traffic.ts'
import { workloads } from './workloads.ts'

export interface RunLoadRequest {
  readonly workload: WorkloadName
  readonly namesrv: string
  readonly run: string
  readonly ratePerSecond: number
  readonly historyPath: string
}

export const TOPIC = 'chaos'
export const QUEUES = 4
/** The first group that `planCluster` creates. */
export const BROKER = 'broker-a'
const POLL_INTERVAL_MS = 50
/** Per round. */
const MAX_TOPICS = 20
const TOPIC_EVERY_MS = 200
/** The leader batches one-way offset commits and logs them every 200 ms. */
const OFFSETS_LOGGED_WITHIN_MS = 500

export class RunLoad {
  readonly #request: RunLoadRequest
  readonly #traffic: Traffic
  readonly #history: HistoryWriter
  readonly #record: LoadRecord
  readonly #deliveries = new DeliveryTracker()
  readonly #admin: Admin
  /** The queues in which the group has had an offset. */
  readonly #committedQueues = new Set<string>()
  readonly #topics: string[] = []
  /** Keyed by election term. */
  readonly #losses = new Map<number, LossStatus>()

  constructor(request: RunLoadRequest) {
    const { namesrv, historyPath, run, ratePerSecond, workload } = request
    this.#request = request
    this.#history = historyWriter(historyPath)
    this.#record = new LoadRecord(systemClock, this.#history)
    this.#traffic = workloads[workload].traffic({
      namesrv,
      topic: TOPIC,
      brokerName: BROKER,
      queues: QUEUES,
      group: LIVE_GROUP,
      run,
      ratePerSecond,
      history: this.#history,
      record: this.#record,
      deliveries: this.#deliveries,
    })
    this.#admin = new Admin({ namesrv })
  }

  get acknowledged(): number {
    return this.#record.acknowledged
  }

  /** Distinct queue positions delivered to the consumer. */
  get delivered(): number {
    return this.#deliveries.count
  }

  /** Acknowledgements per 100 ms. */
  get timeline(): readonly number[] {
    return this.#record.timeline
  }

  get notes(): readonly Note[] {
    return this.#record.notes
  }

  async start(): Promise<void> {
    await this.#callAdmin((admin) => admin.createTopic({ topic: TOPIC, queues: QUEUES, broker: BROKER }))
    // The stock consumer runs the handlers of a queue in parallel; ours starts them in queue order.
    const order = this.#request.workload === 'own' ? 'queue' : 'none'
    this.#history.append({
      type: 'subscribed',
      atMs: systemClock.monotonicMs(),
      group: LIVE_GROUP,
      from: 'first',
      order,
    })
    await this.#traffic.start()
  }

  note(text: string): void {
    this.#record.note(text)
  }

  faultBegins(): void {
    this.#history.append({ type: 'fault', atMs: systemClock.monotonicMs() })
  }

  healed(resumeWithinMs: number): void {
    this.note('healed')
    this.#history.append({ type: 'healed', atMs: systemClock.monotonicMs(), resumeWithinMs })
  }

  /** Restarts the gap measurements. */
  resetGaps(): void {
    this.#record.resetGap()
    this.#deliveries.resetGap(systemClock.monotonicMs())
  }

  get gaps(): { readonly sendsMs: number; readonly deliveriesMs: number } {
    const deliveriesMs = this.#deliveries.longestGapMs(systemClock.monotonicMs())
    return { sendsMs: Math.round(this.#record.gap.lengthMs), deliveriesMs: Math.round(deliveriesMs) }
  }

  /** See `LoadRecord.waitForAcks`. */
  waitForAcknowledged(count: number, withinMs: number): Promise<void> {
    return this.#record.waitForAcks(count, withinMs)
  }

  /** Like `more`, for deliveries. */
  moreDelivered(count: number, withinMs: number): Promise<void> {
    return waitForCount({
      clock: systemClock,
      count,
      timeoutMs: withinMs,
      label: 'delivered',
      current: () => this.delivered,
    })
  }

  /** Creates a topic and records the current offsets, which must both survive the next fault. */
  async recordBaseline(): Promise<void> {
    const topic = `chaos_${this.#topics.length}`
    await this.#callAdmin((admin) => admin.createTopic({ topic, queues: 1 }))
    this.#topics.push(topic)
    const shown = await this.#shownOffsets()
    // The leader may report offsets that are not in the log yet.
    await sleep(systemClock, OFFSETS_LOGGED_WITHIN_MS)
    this.#recordOffsets(shown, false)
  }

  /** Creates topics during a fault. Each acknowledged one must exist at the end. */
  async createTopics(isExpired: () => boolean): Promise<void> {
    for (let attempt = 0; attempt < MAX_TOPICS && !isExpired(); attempt++) {
      const topic = `chaos_meanwhile_${this.#topics.length}_${attempt}`
      const isMade = await this.#admin.createTopic({ topic, queues: 1 }).then(
        () => true,
        () => false,
      )
      if (isMade) this.#topics.push(topic)
      await sleep(systemClock, TOPIC_EVERY_MS)
    }
  }

  /** Reports topics that have disappeared, and records the current offsets for the history checker. */
  async rolledBack(): Promise<readonly string[]> {
    this.#recordOffsets(await this.#shownOffsets(), true)
    const topics = new Set(await this.#callAdmin((admin) => admin.topics()))
    return this.#topics.filter((topic) => !topics.has(topic)).map((topic) => `${topic} is gone`)
  }

  #recordOffsets(shown: ReadonlyMap<string, number>, isProvisional: boolean): void {
    for (const queue of shown.keys()) this.#committedQueues.add(queue)
    for (const queue of this.#committedQueues) {
      const atMs = systemClock.monotonicMs()
      const queueOffset = shown.get(queue) ?? 0
      this.#history.append({ type: 'committed', atMs, group: LIVE_GROUP, queue, queueOffset, isProvisional })
    }
  }

  #callAdmin<T>(call: (admin: Admin) => Promise<T>): Promise<T> {
    return retryPatiently(() => call(this.#admin))
  }

  async #shownOffsets(): Promise<ReadonlyMap<string, number>> {
    const rows = await this.#callAdmin((admin) => admin.groupStats(LIVE_GROUP))
    return new Map(rows.map(({ queue, consumerOffset }) => [queueKey(queue), consumerOffset]))
  }

  /**
   * Resolves once `count` nodes have the same fully committed log without corrupt ranges. Sending must have stopped.
   */
  async converged(count: number, withinMs: number): Promise<void> {
    const endMs = systemClock.monotonicMs() + withinMs
    for (;;) {
      // A removed node stays registered for a while but does not respond.
      const alive = (await this.#callAdmin(readNodes)).flatMap(({ status }) => status ?? [])
      const indexes = alive.map(({ lastIndex, commitIndex }) => [lastIndex, commitIndex])
      const damaged = alive.filter(({ corruptRanges }) => corruptRanges > 0).length
      const [first] = indexes.flat()
      const isSame = indexes.length === count && first !== undefined && indexes.flat().every((index) => index === first)
      if (isSame && damaged === 0) return
      if (systemClock.monotonicMs() > endMs) {
        const text = `${JSON.stringify(indexes)}, ${damaged} with corrupt ranges`
        throw new Error(`the nodes have different logs ${withinMs} ms later: ${text}`)
      }
      await sleep(systemClock, POLL_INTERVAL_MS)
    }
  }

  /** The losses that the group has declared, as far as they were read. */
  get losses(): readonly LossStatus[] {
    return [...this.#losses.values()]
  }

  /** The group keeps only its newest losses, so call this after every round. */
  async readLosses(): Promise<void> {
    const nodes = await this.#callAdmin(readNodes)
    for (const loss of nodes.flatMap(({ status }) => status?.losses ?? [])) this.#losses.set(loss.term, loss)
  }

  /**
   * Stops sending and waits for in-flight sends and then for the consumer. Reports a consumer that does not catch up.
   */
  async stop(deliveredWithinMs: number): Promise<readonly string[]> {
    try {
      await this.#traffic.stopSends()
      return await this.#drained(deliveredWithinMs)
    } finally {
      await this.#traffic.close()
    }
  }

  async #drained(withinMs: number): Promise<readonly string[]> {
    const endMs = systemClock.monotonicMs() + withinMs
    for (;;) {
      const ends = await this.#callAdmin((admin) => admin.topicStats(TOPIC))
      const missing = ends.reduce((sum, { messages }) => sum + messages, 0) - this.delivered
      if (missing <= 0) return []
      if (systemClock.monotonicMs() > endMs) {
        return [`${missing} messages were not delivered within ${withinMs} ms of the last send`]
      }
      await sleep(systemClock, POLL_INTERVAL_MS)
    }
  }

  /** Reads the topic from the start with a new group and writes the events to `path`. */
  async readAll(path: string): Promise<void> {
    const { namesrv, run } = this.#request
    const history = historyWriter(path)
    const workload = new Workload({ clock: systemClock, run, topic: TOPIC, bodyBytes: BODY_BYTES, history })
    try {
      await readTopic({
        clock: systemClock,
        namesrv,
        topic: TOPIC,
        group: `chaos_${run}`,
        onMessage: (message) => workload.received('the final reader', message),
      })
    } finally {
      history.close()
    }
  }

  close(): void {
    this.#admin.close()
    this.#history.close()
  }
}
