/** One run of the chaos panel: a steady load on a new topic, with live consumers and a final audit. */
import { Admin, type MessageQueue, Producer } from '../../client/index.ts'
import type { ChaosLoad, ChaosState } from '../../http-api/api/chaos.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { HistoryChecker, type Report } from '../history/checker.ts'
import { Audit } from '../load/audit.ts'
import { SendLoad } from '../load/send-load.ts'
import { type ClusterAccess, createQueues } from '../load/topic-follower.ts'
import { Workload } from '../load/workload.ts'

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
/** Longer than the lease of a queue lock that a consumer could not release. */
const READ_TIMEOUT_MS = 90_000
/** A forgotten load must not fill the disk. */
const MAX_LOG_GIB = 2
/** The checker needs about 40 bytes of memory per message. */
const MAX_MESSAGES = 4_000_000
/** The approximate size of a record apart from its body. */
const RECORD_OVERHEAD_BYTES = 256
const MAX_UNVERIFIED = 500_000

export class VerifiedLoad {
  readonly #deps: VerifiedLoadDeps
  readonly #topic: string
  readonly #startedAtMs: number
  readonly #checker = new HistoryChecker({ maxFindings: 1 })
  readonly #series: ChaosState['series'] = []
  readonly #producer: Producer
  readonly #sends: SendLoad
  readonly #audit: Audit
  readonly #sampler: Timer
  #phase: ChaosState['phase'] = 'running'
  #error: string | null = null
  #report: Report | undefined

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
    const [checker, liveGroup] = [this.#checker, `${NAME}-live`]
    this.#audit = new Audit({
      clock,
      access,
      topic,
      queues,
      run: topic,
      group: NAME,
      liveGroup,
      workload,
      checker,
      history: checker,
    })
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
      counts: this.#counts,
      violations: this.#violations,
      series: [...this.#series],
      error: this.#error,
    }
  }

  /** Until the audit, a message is verified when it is delivered, and lost when another one has its position. */
  get #counts(): ChaosState['counts'] {
    const { sent, acknowledged, failed, indeterminate } = this.#checker.totals
    const { verified, replaced, storedTwice } = this.#checker.progress
    const lost = this.#report?.lost.length ?? replaced
    const found = this.#report === undefined ? verified : acknowledged - lost
    return { sent, acknowledged, failed: failed + indeterminate, verified: found, lost, duplicated: storedTwice }
  }

  get #violations(): string[] {
    const { findings = [], counts } = this.#report ?? {}
    return findings.filter(({ kind }) => kind !== 'lost').map(({ kind, text }) => `${counts?.[kind]} ${kind}: ${text}`)
  }

  /** Stops sending and verifies the remaining messages. A failure is reported in `state.error`. */
  async finish(): Promise<void> {
    if (this.#phase !== 'running') return
    this.#phase = 'verifying'
    try {
      await this.#sends.stop()
      const unread = (await this.#audit.finish(READ_TIMEOUT_MS)).find(({ error }) => error !== null)
      this.#report = this.#checker.report({ isComplete: true })
      if (unread !== undefined) this.#error = `${unread.replica} was not compared: ${unread.error}`
    } catch (error) {
      const { acknowledged, verified, lost } = this.#counts
      this.#error = `${acknowledged - verified - lost} messages could not be verified: ${errorMessage(error)}`
    }
    await this.close()
  }

  /** Stops without verifying. */
  async close(): Promise<void> {
    this.#sampler.cancel()
    void this.#sends.stop()
    await Promise.allSettled([this.#audit.close(), this.#producer.close()])
    this.#phase = 'done'
  }

  #sample(): void {
    if (this.#phase !== 'running') return
    const { seconds, acknowledged, acksPerSecond, latencyMs } = this.#sends.report()
    // A shorter interval, such as the first one, would give a misleading rate.
    if (seconds * 1_000 < SAMPLE_MS * 0.9) return
    this.#sends.resetStats()
    const p99Ms = acknowledged === 0 ? null : latencyMs.p99
    this.#series.push({ atMs: this.#deps.clock.nowMs(), acknowledgedPerSecond: Math.round(acksPerSecond), p99Ms })
    if (this.#series.length > MAX_SAMPLES) this.#series.shift()
    const counts = this.#counts
    const logBytes = counts.sent * (this.#deps.load.bodyBytes + RECORD_OVERHEAD_BYTES)
    if (logBytes > MAX_LOG_GIB * 2 ** 30) this.#error = `the load stopped at its limit of ${MAX_LOG_GIB} GiB`
    else if (counts.sent > MAX_MESSAGES) this.#error = `the load stopped at its limit of ${MAX_MESSAGES} messages`
    else if (counts.acknowledged - counts.verified - counts.lost > MAX_UNVERIFIED) {
      this.#error = 'the load stopped because the consumers fell behind'
    }
    if (this.#error !== null) void this.finish()
  }
}
