/** One run of the chaos panel: a steady load on a new topic, with live consumers and a final audit. */
import { Admin, type MessageQueue, Producer } from '../../client/index.ts'
import type { ChaosLoad, ChaosState } from '../../http-api/api/chaos.ts'
import { type Clock, sleep, type Timer } from '../../lib/clock.ts'
import { deferred } from '../../lib/deferred.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { HistoryChecker, type Report } from '../history/checker.ts'
import type { HistoryEvent } from '../history/events.ts'
import { Audit } from '../load/audit.ts'
import { LoadMonitor } from '../load/load-monitor.ts'
import { SendLoad } from '../load/send-load.ts'
import { type ClusterAccess, createQueues } from '../load/topic-follower.ts'
import { Workload } from '../load/workload.ts'
import { type AwaitRecovery, watchRecovery } from '../verify/recovery.ts'
import { judge, type Result } from '../verify/verdict.ts'

export interface VerifiedLoadDeps {
  readonly clock: Clock
  readonly access: ClusterAccess
  readonly load: ChaosLoad
}

/** The consumer group, and the prefix of the topics. */
const NAME = 'raftmq-chaos'
const IN_FLIGHT = 1_024
const SAMPLE_MS = 250
/** Five minutes. */
const MAX_SAMPLES = 1_200
/** Longer than the lease of a queue lock that a consumer could not release. */
const READ_TIMEOUT_MS = 90_000
/** The longest fault, and a slow restart. */
const RECOVERY_TIMEOUT_MS = 120_000
/** How long a stopped load continues at most, while a group recovers from a fault. */
const STOP_DELAY_MAX_MS = 60_000
/** A forgotten load must not fill the disk. */
const MAX_LOG_GIB = 2
/** The checker needs about 40 bytes of memory per message. */
const MAX_MESSAGES = 4_000_000
/** The approximate size of a record apart from its body. */
const RECORD_OVERHEAD_BYTES = 256
const MAX_UNVERIFIED = 500_000

const brief = ({ status, problems }: Result) => ({ status, problems: [...problems] })

interface Parts {
  readonly topic: string
  readonly queues: readonly MessageQueue[]
  readonly producer: Producer
  readonly monitor: LoadMonitor
  readonly awaitRecovery: AwaitRecovery
}

export class VerifiedLoad {
  readonly monitor: LoadMonitor
  readonly #awaitRecovery: AwaitRecovery
  readonly #deps: VerifiedLoadDeps
  readonly #topic: string
  readonly #startedAtMs: number
  readonly #checker = new HistoryChecker({ maxFindings: 1 })
  readonly #series: ChaosState['series'] = []
  readonly #producer: Producer
  readonly #sends: SendLoad
  readonly #audit: Audit
  readonly #sampler: Timer
  readonly #closed = new AbortController()
  /** Resolved when the load has reached one of its limits, and must not wait for a recovery. */
  readonly #atLimit = deferred<void>()
  #phase: ChaosState['phase'] = 'running'
  #isSending = true
  #error: string | null = null
  /** Set only if the topic was read to its end. */
  #report: Report | undefined
  #verdict: ChaosState['verdict'] = null

  /** Deletes the topics of earlier runs and starts sending. */
  static async start(deps: VerifiedLoadDeps): Promise<VerifiedLoad> {
    const { clock, access } = deps
    const topic = `${NAME}-${clock.nowMs()}`
    const admin = new Admin({ ...access, clock })
    try {
      const earlier = (await admin.topics()).filter((name) => new RegExp(`^${NAME}-\\d{13}$`).test(name))
      await Promise.allSettled(earlier.map((name) => admin.deleteTopic(name)))
      const queues = await createQueues(admin, clock, topic)
      const monitor = new LoadMonitor(clock)
      const awaitRecovery = await watchRecovery({ clock, access, queues, monitor })
      const producer = new Producer({ ...access, group: NAME, compressOverBytes: Infinity, clock, log: silentLog })
      await producer.start()
      return new VerifiedLoad(deps, { topic, queues, producer, monitor, awaitRecovery })
    } finally {
      admin.close()
    }
  }

  private constructor(deps: VerifiedLoadDeps, { topic, queues, producer, monitor, awaitRecovery }: Parts) {
    const { clock, access, load } = deps
    const history = {
      append: (event: HistoryEvent): void => {
        this.#checker.append(event)
        monitor.append(event)
      },
    }
    const workload = new Workload({ clock, run: 'chaos', topic, bodyBytes: load.bodyBytes, history })
    this.monitor = monitor
    this.#awaitRecovery = awaitRecovery
    this.#deps = deps
    this.#topic = topic
    this.#producer = producer
    this.#startedAtMs = clock.nowMs()
    const checker = this.#checker
    const liveGroup = `${NAME}-live`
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
      history,
    })
    this.#sends = new SendLoad({
      clock,
      producers: [producer],
      inFlight: IN_FLIGHT,
      ratePerSecond: load.messagesPerSecond,
      message: (index, sequence) => workload.message(index, sequence),
      onOutcome: (index, sequence, error, result) => workload.outcome(index, sequence, error, result),
    })
    this.#sampler = clock.every(SAMPLE_MS, () => this.#sample())
  }

  get phase(): ChaosState['phase'] {
    return this.#phase
  }

  get isSending(): boolean {
    return this.#isSending
  }

  get state(): Omit<ChaosState, 'events'> {
    return {
      phase: this.#phase,
      load: this.#deps.load,
      topic: this.#topic,
      startedAtMs: this.#startedAtMs,
      counts: this.#counts,
      verdict: this.#phase === 'done' ? this.#verdict : null,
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

  /**
   * Keeps sending until `recovered` resolves, for at most `STOP_DELAY_MAX_MS`. Then verifies the remaining messages,
   * and judges the run.
   */
  async finish(recovered?: Promise<unknown>): Promise<void> {
    if (this.#phase !== 'running') return
    this.#phase = 'verifying'
    const timeout = sleep(this.#deps.clock, STOP_DELAY_MAX_MS, this.#closed.signal).catch(() => undefined)
    await Promise.race([recovered, this.#atLimit.promise, timeout])
    if (this.#closed.signal.aborted) return
    this.#isSending = false
    const endMs = this.#deps.clock.monotonicMs()
    await this.#sends.stop()
    const evidence = await this.#awaitRecovery(endMs, RECOVERY_TIMEOUT_MS, this.#closed.signal)
    let readError: string | null = null
    try {
      const unread = (await this.#audit.finish(READ_TIMEOUT_MS)).find(({ error }) => error !== null)
      this.#report = this.#checker.report({ isComplete: true })
      if (unread !== undefined) this.#error = `${unread.replica} was not compared: ${unread.error}`
    } catch (error) {
      readError = errorMessage(error)
    }
    const report = this.#report ?? this.#checker.report({ isComplete: false })
    const { safety, recovery } = judge({ ...evidence, report, readError, sends: this.monitor.totals })
    this.#verdict = { safety: brief(safety), recovery: brief(recovery) }
    await this.close()
  }

  /** Stops without verifying. */
  async close(): Promise<void> {
    this.#closed.abort()
    this.#isSending = false
    this.#sampler.cancel()
    void this.#sends.stop()
    await Promise.allSettled([this.#audit.close(), this.#producer.close()])
    this.#phase = 'done'
  }

  #sample(): void {
    if (!this.#isSending) return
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
    if (this.#error === null) return
    this.#atLimit.resolve()
    void this.finish()
  }
}
