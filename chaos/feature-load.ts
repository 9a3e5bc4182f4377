/** Runs a scenario's feature workloads together and checks them once all their messages are finished. */
import { sleep, systemClock } from '../src/lib/clock.ts'
import { errorMessage } from '../src/lib/errors.ts'
import { seededRandom } from '../src/lib/prng.ts'
import type { AllowedLoss } from '../src/tools/history/allowed-losses.ts'
import { type HistoryWriter, historyWriter } from '../src/tools/load/history.ts'
import { waitForCount } from '../src/tools/load/load-record.ts'
import { Violation } from '../testkit/checkers/violation.ts'
import { readTopic } from '../testkit/read-topic.ts'
import { type Workload, WorkloadRun } from '../testkit/workloads/workload.ts'
import { type Exposure, LOSSLESS, type RealDriver, type RealDriverDeps, realDriver } from './features/driver.ts'

export interface FeatureLoadRequest extends Pick<RealDriverDeps, 'namesrv' | 'access' | 'brokerName' | 'exposure'> {
  /** By name. */
  readonly workloads: ReadonlyMap<string, Workload>
  readonly seed: number
  /** The history file, with one event per line. */
  readonly historyPath: string
}

interface Running {
  readonly name: string
  readonly driver: RealDriver
  readonly run: WorkloadRun
  /** The first violations. */
  readonly violations: readonly string[]
}

const POLL_INTERVAL_MS = 50
/** Further violations appear only in the history. */
const MAX_VIOLATIONS = 2

export class FeatureLoad {
  readonly #request: FeatureLoadRequest
  readonly #history: HistoryWriter
  readonly #running: readonly Running[]
  readonly #exposure: Exposure & { losses: readonly AllowedLoss[] | undefined }
  #closed: Promise<void> | undefined
  /** A request that was in flight can still complete after the clients are closed. */
  #isHistoryOpen = true

  constructor(request: FeatureLoadRequest) {
    const { workloads, namesrv, access, brokerName, seed, historyPath } = request
    this.#request = request
    const exposure = { ...(request.exposure ?? LOSSLESS), losses: undefined }
    this.#exposure = exposure
    this.#history = historyWriter(historyPath)
    const note = (text: string): void => {
      if (this.#isHistoryOpen) this.#history.append({ type: 'note', atMs: systemClock.monotonicMs(), text })
    }
    this.#running = [...workloads].map(([name, workload], at) => {
      const violations: string[] = []
      const guard = (check: () => void): void => {
        try {
          check()
        } catch (error) {
          if (!(error instanceof Violation)) throw error
          note(`violation: ${error.message}`)
          if (violations.length < MAX_VIOLATIONS) violations.push(`${name}: ${error.message}`)
        }
      }
      const driver = realDriver({ namesrv, access, brokerName, exposure, random: seededRandom(seed + at), note, guard })
      return { name, driver, violations, run: new WorkloadRun(workload, driver) }
    })
  }

  /** The violations found so far. */
  get violations(): readonly string[] {
    return this.#running.flatMap(({ violations }) => violations)
  }

  async start(): Promise<void> {
    const started = this.#running.map(async ({ driver, run }) => {
      await driver.start()
      await run.prepare()
      run.start()
    })
    // Otherwise a failure would let the caller close while other workloads are still creating clients.
    await Promise.allSettled(started)
    await Promise.all(started)
  }

  /** Resolves once each feature has finished `count` more messages. */
  async waitForFinished(count: number, withinMs: number): Promise<void> {
    const enough = this.#running.map(({ name, run }) =>
      waitForCount({
        clock: systemClock,
        count,
        timeoutMs: withinMs,
        label: `finished (${name})`,
        current: () => run.finishedCount,
      }),
    )
    await Promise.all(enough)
  }

  /** Runs the load during `work`, and then the final checks, even if `work` has failed. Rejects with all problems. */
  async during(work: () => Promise<void>, withinMs: number): Promise<void> {
    const failures: string[] = []
    const fail = (error: unknown): void => void failures.push(errorMessage(error))
    await this.start().then(work).catch(fail)
    await this.stop(withinMs).catch(fail)
    await this.close()
    // A violation often explains the timeout that follows it.
    const problems = [...this.violations, ...failures]
    if (problems.length > 0) throw new Error(problems.join('; '))
  }

  /**
   * Stops sending, waits for all messages to finish, runs the final checks and closes. `readLosses` returns what the
   * `exposure` has lost, on the wall clock.
   */
  async stop(withinMs: number, readLosses?: () => Promise<readonly AllowedLoss[]>): Promise<void> {
    await Promise.all(this.#running.map(({ run }) => run.stop()))
    this.#exposure.losses = await readLosses?.()
    const endMs = systemClock.monotonicMs() + withinMs
    // Asking a workload can start its periodic work, so the verdict uses the answers that ended the wait.
    const ask = () => this.#running.map((one) => ({ one, unfinished: one.run.unfinished }))
    let answers = ask()
    while (answers.some(({ unfinished }) => unfinished.length > 0) && systemClock.monotonicMs() < endMs) {
      await sleep(systemClock, POLL_INTERVAL_MS)
      answers = ask()
    }
    // An election may also happen while the workloads finish.
    this.#exposure.losses = await readLosses?.()
    await Promise.all(answers.map(({ one, unfinished }) => this.#verify(one, unfinished)))
    await this.close()
  }

  /** Idempotent. */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    await Promise.all(this.#running.map(({ run }) => run.stop()))
    await Promise.all(this.#running.map(({ run, driver }) => run.close().finally(() => driver.close())))
    this.#isHistoryOpen = false
    this.#history.close()
  }

  async #verify({ name, run, driver }: Running, unfinished: readonly string[]): Promise<void> {
    driver.guard(() => {
      if (unfinished.length === 0) return
      const message = `${unfinished.length} acknowledged messages were never consumed, starting with ${unfinished[0]}`
      throw new Violation('progress', message)
    })
    for (const topic of run.workload.topics) {
      const bodies: Buffer[] = []
      await readTopic({
        clock: systemClock,
        namesrv: this.#request.namesrv,
        topic,
        group: `${name}_readers`,
        onMessage: ({ body }) => void bodies.push(body),
      })
      driver.guard(() => run.checkStored(topic, bodies))
    }
    await run.check().catch((error: unknown) =>
      driver.guard(() => {
        throw error
      }),
    )
  }
}
