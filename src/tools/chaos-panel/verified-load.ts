/** One run of the chaos panel: a steady load on a new topic, with a reader that verifies it. */
import { Admin, type MessageQueue, Producer } from '../../client/index.ts'
import type { ChaosLoad, ChaosState } from '../../console/api/chaos.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { SendLoad } from '../load/send-load.ts'
import { type ClusterAccess, createQueues, TopicFollower } from '../load/topic-follower.ts'
import { Workload } from '../load/workload.ts'
import { LiveChecker } from './live-checker.ts'

export interface VerifiedLoadDeps {
  readonly clock: Clock
  readonly access: ClusterAccess
  readonly load: ChaosLoad
  readonly onAcknowledged: (broker: string) => void
}

/** The consumer group, and the prefix of the topics. */
const NAME = 'raftmq-chaos'
const IN_FLIGHT = 1_024
const SAMPLE_MS = 250
/** Five minutes. */
const MAX_SAMPLES = 1_200
const READ_TIMEOUT_MS = 60_000
/** A forgotten load must not fill the disk. This also bounds the checker's bit set to a few megabytes. */
const MAX_LOG_GIB = 2
/** The approximate size of a record apart from its body. */
const RECORD_OVERHEAD_BYTES = 256
const MAX_UNDECIDED = 500_000

export class VerifiedLoad {
  readonly #deps: VerifiedLoadDeps
  readonly #topic: string
  readonly #startedAtMs: number
  readonly #checker = new LiveChecker()
  readonly #series: ChaosState['series'] = []
  readonly #producer: Producer
  readonly #sends: SendLoad
  readonly #follower: TopicFollower
  readonly #sampler: Timer
  #phase: ChaosState['phase'] = 'running'
  #error: string | null = null

  /** Deletes the topics of earlier runs and starts sending. */
  static async start(deps: VerifiedLoadDeps): Promise<VerifiedLoad> {
    const { clock, access } = deps
    const topic = `${NAME}-${clock.nowMs()}`
    const admin = new Admin({ ...access, clock })
    try {
      const earlier = (await admin.topics()).filter((name) => new RegExp(`^${NAME}-\\d{13}$`).test(name))
      await Promise.allSettled(earlier.map((name) => admin.deleteTopic(name)))
      const queues = await createQueues(admin, clock, topic)
      const producer = new Producer({ ...access, group: NAME, compressOverBytes: Infinity, clock, log: silentLog })
      await producer.start()
      return new VerifiedLoad(deps, { topic, queues, producer })
    } finally {
      admin.close()
    }
  }

  private constructor(
    deps: VerifiedLoadDeps,
    parts: { readonly topic: string; readonly queues: readonly MessageQueue[]; readonly producer: Producer },
  ) {
    const { clock, access, load, onAcknowledged } = deps
    const { topic, queues, producer } = parts
    const workload = new Workload({ clock, run: 'chaos', topic, bodyBytes: load.bodyBytes, history: this.#checker })
    this.#deps = deps
    this.#topic = topic
    this.#producer = producer
    this.#startedAtMs = clock.nowMs()
    const onMessage = workload.received.bind(workload, NAME)
    this.#follower = new TopicFollower({ clock, access, queues, group: NAME, run: topic, onMessage })
    this.#sends = new SendLoad({
      clock,
      producers: [producer],
      inFlight: IN_FLIGHT,
      ratePerSecond: load.messagesPerSecond,
      message: (index, sequence) => workload.message(index, sequence),
      onOutcome(index, sequence, error, result) {
        workload.outcome(index, sequence, error, result)
        if (result !== undefined) onAcknowledged(result.queue.brokerName)
      },
    })
    this.#sampler = clock.every(SAMPLE_MS, () => this.#sample())
  }

  get phase(): ChaosState['phase'] {
    return this.#phase
  }

  get state(): Omit<ChaosState, 'events'> {
    return {
      phase: this.#phase,
      load: this.#deps.load,
      topic: this.#topic,
      startedAtMs: this.#startedAtMs,
      counts: this.#checker.counts,
      series: [...this.#series],
      error: this.#error,
    }
  }

  /** Stops sending and verifies the remaining messages. A failure is reported in `state.error`. */
  async finish(): Promise<void> {
    if (this.#phase !== 'running') return
    this.#phase = 'verifying'
    try {
      await this.#sends.stop()
      await this.#follower.readToEnd(READ_TIMEOUT_MS)
      this.#checker.settle({ isAtEnd: true })
    } catch (error) {
      this.#error = `${this.#checker.undecided} messages could not be verified: ${errorMessage(error)}`
    }
    await this.close()
  }

  /** Stops without verifying. */
  async close(): Promise<void> {
    this.#sampler.cancel()
    void this.#sends.stop()
    await Promise.allSettled([this.#follower.close(), this.#producer.close()])
    this.#phase = 'done'
  }

  #sample(): void {
    this.#checker.settle({ isAtEnd: false })
    if (this.#phase !== 'running') return
    const { seconds, acknowledged, acksPerSecond, latencyMs } = this.#sends.report()
    // A shorter interval, such as the first one, would give a misleading rate.
    if (seconds * 1_000 < SAMPLE_MS * 0.9) return
    this.#sends.resetStats()
    const p99Ms = acknowledged === 0 ? null : latencyMs.p99
    this.#series.push({ atMs: this.#deps.clock.nowMs(), acknowledgedPerSecond: Math.round(acksPerSecond), p99Ms })
    if (this.#series.length > MAX_SAMPLES) this.#series.shift()
    const logBytes = this.#checker.counts.sent * (this.#deps.load.bodyBytes + RECORD_OVERHEAD_BYTES)
    if (logBytes > MAX_LOG_GIB * 2 ** 30) this.#error = `the load stopped at its limit of ${MAX_LOG_GIB} GiB`
    else if (this.#checker.undecided > MAX_UNDECIDED) this.#error = 'the load stopped because the reader fell behind'
    if (this.#error !== null) void this.finish()
  }
}
