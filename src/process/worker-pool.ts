/**
 * The worker processes of a proxy or of a broker node (docs/internals/runtime.md). `node:cluster`
 * accepts the connections here and passes them to the workers in turn. This process also replaces workers and decides
 * the connection quotas. It never reads from their ports.
 */
import cluster from 'node:cluster'
import type { Clock, Timer } from '../lib/clock.ts'
import { defineErrors } from '../lib/errors.ts'
import { Liveness } from '../lib/liveness.ts'
import type { Log } from '../lib/log.ts'
import type { Metric } from '../net/metrics/exposition.ts'
import { workerFamilies } from '../server/proxy-metrics.ts'
import { type FromWorker, type ToWorker, WORKER_FLAG, type WorkerStart } from './proxy-channel.ts'
import { countCrash, restartDelayMs } from '../lib/restart-backoff.ts'
import { type QuotaMember, SharedQuotas } from './shared-quotas.ts'
import { describeError } from './user-errors.ts'

export const proxyWorkerErrors = defineErrors({
  PROXY_WORKER_FAILED: {
    doc: 'A worker of a proxy or a broker node failed to start, so that server has stopped.',
    retriable: false,
  },
})

/** A worker that is silent for this long is killed, because `/health` does not depend on it. */
const SILENCE_MAX_MS = 30_000
/** In addition to the time that the requests in flight get. */
const STOP_MARGIN_MS = 5_000

export interface WorkerHandle {
  readonly pid: number | undefined
  /** Drops the message if the process has gone. */
  send(message: ToWorker): void
  kill(): void
}

/** Starts a worker. `onExit` is called once, after the last message, with a signal, an exit code or an error. */
export type ForkWorker = (onMessage: (message: FromWorker) => void, onExit: (cause: string) => void) => WorkerHandle

export const forkWorker: ForkWorker = (onMessage, onExit) => {
  // Windows would otherwise leave the choice to the system, which favors a few processes.
  cluster.schedulingPolicy = cluster.SCHED_RR
  // bin/mqshutdown signals every process with this option, and must find only the primary.
  const execArgv = process.execArgv.filter((argument) => argument !== '--conditions=mqshutdown')
  cluster.setupPrimary({ args: ['proxy', WORKER_FLAG], execArgv })
  const worker = cluster.fork()
  const child = worker.process
  const kill = (): void => void child.kill('SIGKILL')
  let failure: string | undefined
  // A worker ends by itself when the primary has gone, but only if its event loop still turns.
  process.once('exit', kill)
  worker.on('message', onMessage).on('error', (error) => {
    failure = describeError(error)
  })
  child.once('close', (code, signal) => {
    process.off('exit', kill)
    onExit(child.pid === undefined ? (failure ?? 'spawn failed') : (signal ?? `exit code ${code}`))
  })
  return { pid: child.pid, kill, send: (message) => void (child.connected && child.send(message, () => {})) }
}

export interface WorkerPoolDeps {
  readonly count: number
  readonly fork: ForkWorker
  /** Called for each process. */
  readonly startOf: (worker: number) => WorkerStart
  /** Hears every message after the pool has. */
  readonly onMessage: (message: FromWorker, worker: Worker) => void
  readonly onExit: (worker: Worker) => void
  readonly clock: Clock
  readonly log: Log
}

/** One process. */
export interface Worker {
  readonly handle: WorkerHandle
  readonly startedMs: number
  readonly exited: PromiseWithResolvers<void>
  /** Set when it is told to start. */
  quotas?: QuotaMember
  state: 'loading' | 'loaded' | 'starting' | 'listening'
  notReadyReason: string | undefined
  failure?: string
}

/** A worker and its replacements. */
interface Slot {
  readonly number: number
  worker?: Worker | undefined
  restart?: Timer
  restarts: number
  consecutiveCrashes: number
}

export class WorkerPool {
  readonly slots: readonly Slot[]
  readonly quotas = new SharedQuotas()
  readonly #deps: WorkerPoolDeps
  readonly #liveness: Liveness<Worker>
  readonly #started = Promise.withResolvers<void>()
  #isStarted = false
  #isStopping = false

  constructor(deps: WorkerPoolDeps) {
    const { clock } = deps
    this.#deps = deps
    this.slots = Array.from({ length: deps.count }, (_, at) => ({
      number: at + 1,
      restarts: 0,
      consecutiveCrashes: 0,
    }))
    this.#liveness = new Liveness({
      clock,
      periodMs: 1_000,
      peers: () => this.workers,
      timeoutMs: () => SILENCE_MAX_MS,
      checked: (silent) => {
        for (const worker of silent) {
          worker.failure = `it did not respond for ${SILENCE_MAX_MS / 1000} s`
          worker.handle.kill()
        }
      },
    })
  }

  get workers(): Worker[] {
    return this.slots.flatMap(({ worker }) => worker ?? [])
  }

  get isStopping(): boolean {
    return this.#isStopping
  }

  /** `responds` tells whether the worker with that number has been heard from just now. */
  metrics(responds: (number: number, worker: Worker) => boolean): Metric[] {
    const values = {
      raftmq_proxy_worker_ready: ({ number, worker }: Slot) =>
        Number(worker !== undefined && worker.notReadyReason === undefined && responds(number, worker)),
      raftmq_proxy_worker_restarts_total: ({ restarts }: Slot) => restarts,
    }
    return workerFamilies.map((family) => ({
      ...family,
      samples: this.slots.map((slot) => ({ labels: { worker: `${slot.number}` }, value: values[family.name](slot) })),
    }))
  }

  /** Resolves when every worker listens. Rejects with `PROXY_WORKER_FAILED` after it has ended the others. */
  async start(): Promise<void> {
    this.#liveness.start()
    for (const slot of this.slots) this.#spawn(slot)
    try {
      await this.#started.promise
    } catch (error) {
      await this.stop(0)
      throw error
    }
  }

  /** Gives the requests in flight `graceMs`, and kills the workers that take too long. With 0 it kills them at once. */
  async stop(graceMs: number): Promise<void> {
    const { clock, log } = this.#deps
    this.#isStopping = true
    this.#liveness.stop()
    for (const { worker, restart } of this.slots) {
      restart?.cancel()
      if (graceMs > 0 && worker?.state === 'listening') worker.handle.send({ type: 'stop', graceMs })
      else worker?.handle.kill()
    }
    const deadline = clock.after(graceMs + STOP_MARGIN_MS, () => {
      for (const { number, worker } of this.slots) {
        if (worker === undefined) continue
        log.warn({ worker: number, graceMs }, 'killing a worker that did not stop in time')
        worker.handle.kill()
      }
    })
    await Promise.all(this.workers.map(({ exited }) => exited.promise))
    deadline.cancel()
  }

  #spawn(slot: Slot): void {
    const { fork, clock } = this.#deps
    try {
      const worker: Worker = {
        handle: fork(
          (message) => this.#receive(slot, worker, message),
          (cause) => this.#exited(slot, worker, cause),
        ),
        startedMs: clock.monotonicMs(),
        exited: Promise.withResolvers(),
        state: 'loading',
        notReadyReason: 'a worker is starting',
      }
      slot.worker = worker
    } catch (error) {
      this.#replace(slot, 0, describeError(error))
    }
  }

  #receive(slot: Slot, worker: Worker, message: FromWorker): void {
    this.#liveness.heardFrom(worker)
    if (message.type === 'loaded') {
      worker.state = 'loaded'
      this.#startLoaded()
    } else if (message.type === 'listening') {
      worker.state = 'listening'
      this.#deps.log.info({ worker: slot.number, pid: worker.handle.pid }, 'worker started')
      this.#isStarted ||= this.slots.every((other) => other.worker?.state === 'listening')
      if (this.#isStarted) this.#started.resolve()
    } else if (message.type === 'status') worker.notReadyReason = message.notReadyReason
    else if (message.type === 'failed') worker.failure = message.message
    else if (message.type === 'claim' || message.type === 'release') worker.quotas?.receive(message)
    this.#deps.onMessage(message, worker)
  }

  /**
   * The first workers start together. Otherwise the fastest would get all the clients that are waiting to reconnect.
   */
  #startLoaded(): void {
    if (!this.#isStarted && this.workers.some(({ state }) => state === 'loading')) return
    for (const { number, worker } of this.slots) {
      if (worker?.state !== 'loaded') continue
      worker.state = 'starting'
      worker.quotas = this.quotas.join(number, (message) => worker.handle.send(message))
      worker.handle.send(this.#deps.startOf(number))
    }
  }

  #exited(slot: Slot, worker: Worker, cause: string): void {
    slot.worker = undefined
    worker.quotas?.leave()
    this.#deps.onExit(worker)
    worker.exited.resolve()
    this.#replace(slot, this.#deps.clock.monotonicMs() - worker.startedMs, worker.failure ?? cause)
  }

  #replace(slot: Slot, uptimeMs: number, reason: string): void {
    const { clock, log } = this.#deps
    if (this.#isStopping) return
    if (!this.#isStarted) {
      const message = `worker ${slot.number} failed to start: ${reason}`
      return this.#started.reject(proxyWorkerErrors.create('PROXY_WORKER_FAILED', message))
    }
    slot.restarts++
    slot.consecutiveCrashes = countCrash(slot.consecutiveCrashes, uptimeMs)
    const delayMs = restartDelayMs(slot.consecutiveCrashes)
    log.error({ worker: slot.number, reason, delayMs }, 'a worker has exited and will be replaced')
    slot.restart = clock.after(delayMs, () => this.#spawn(slot))
  }
}
