/**
 * A sandbox in a worker thread, so that no script can block the event loop. The thread starts with the first job and
 * ends when it is idle. QuickJS cannot interrupt its built-in functions, so a watchdog terminates a thread that is
 * stuck.
 */
import { Worker } from 'node:worker_threads'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { filterErrors } from '../errors.ts'
import { type Sandbox, type SandboxJob, type SandboxResult, Verdict } from './sandbox.ts'
import { type WorkerData, type WorkerRequest, type WorkerResponse, workerMain } from './worker.ts'

/** The watchdog counts ticks instead of elapsed time, so that a pause of the process is not blamed on the script. */
const TICK_MS = 100
/** How long a script may exceed its time limit before the thread is terminated. */
const GRACE_MS = 1_000
/** The limit for everything other than the script, such as loading QuickJS. */
const SETUP_TIMEOUT_MS = 30_000
const IDLE_TIMEOUT_MS = 60_000

export class ThreadSandbox implements Sandbox {
  readonly #clock: Clock
  #worker: Worker | undefined
  #idle: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  run(job: SandboxJob): Promise<SandboxResult> {
    this.#idle?.cancel()
    const worker = (this.#worker ??= this.#start())
    const progress = new Int32Array(new SharedArrayBuffer(8))
    const verdicts = new Uint8Array(new SharedArrayBuffer(job.messages?.length ?? 1))
    return new Promise((resolve, reject) => {
      let failure = 'it was stopped'
      let isStuck = false
      let stalledMs = 0
      let seen = ''
      const watchdog = this.#clock.every(TICK_MS, () => {
        const state = progress.join()
        stalledMs = state === seen ? stalledMs + TICK_MS : 0
        seen = state
        const isInScript = Atomics.load(progress, 1) === 1
        if (stalledMs < (isInScript ? job.timeoutMs + GRACE_MS : SETUP_TIMEOUT_MS)) return
        watchdog.cancel()
        isStuck = isInScript
        failure = 'it does not respond'
        worker.off('message', onMessage)
        this.close()
      })
      const end = (): void => {
        watchdog.cancel()
        worker.off('message', onMessage).off('error', onError).off('exit', onExit)
      }
      const onMessage = (response: WorkerResponse): void => {
        end()
        worker.unref()
        if (this.#worker === worker) this.#idle = this.#clock.after(IDLE_TIMEOUT_MS, () => this.close())
        resolve({ verdicts: verdicts.slice(0, Atomics.load(progress, 0)), ...response })
      }
      const onError = (error: unknown): void => {
        failure = errorMessage(error)
      }
      const onExit = (): void => {
        end()
        if (!isStuck && Atomics.load(progress, 1) === 0) {
          return reject(filterErrors.create('FILTER_SANDBOX', `the sandbox for script filters failed: ${failure}`))
        }
        const at = Math.min(Atomics.load(progress, 0), verdicts.length - 1)
        verdicts[at] = isStuck ? Verdict.timeout : Verdict.exception
        const error = isStuck ? `the filter ran longer than ${job.timeoutMs} ms` : `the sandbox ended: ${failure}`
        resolve({ verdicts: verdicts.slice(0, at + 1), error, scriptMs: Infinity })
      }
      worker.on('message', onMessage).on('error', onError).on('exit', onExit)
      worker.postMessage({ job, atMs: this.#clock.monotonicMs(), progress, verdicts } satisfies WorkerRequest, [])
    })
  }

  close(): void {
    this.#idle?.cancel()
    void this.#worker?.terminate()
    this.#worker = undefined
  }

  #start(): Worker {
    const worker = new Worker(`(${workerMain.toString()})()`, {
      eval: true,
      execArgv: [],
      env: {},
      workerData: { moduleUrl: import.meta.url, Verdict, idleTimeoutMs: IDLE_TIMEOUT_MS } satisfies WorkerData,
      // With these limits, exhausting the heap ends the thread instead of the process.
      resourceLimits: { stackSizeMb: 8, maxYoungGenerationSizeMb: 8, maxOldGenerationSizeMb: 512 },
    })
    const forget = (): void => {
      if (this.#worker === worker) this.#worker = undefined
    }
    return worker.on('error', forget).on('exit', forget)
  }
}
