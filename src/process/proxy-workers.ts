/**
 * The primary process of a proxy with several workers (docs/internals/decisions/0052-proxy-workers.md). `node:cluster`
 * accepts the connections here and passes them to the workers in turn. The primary also replaces workers, serves the
 * metrics port and decides the connection quotas. It never reads from a client port.
 */
import cluster from 'node:cluster'
import { availableParallelism } from 'node:os'
import type { Clock, Timer } from '../lib/clock.ts'
import { type Deferred, deferred } from '../lib/deferred.ts'
import { defineErrors } from '../lib/errors.ts'
import { Liveness } from '../lib/liveness.ts'
import type { Log } from '../lib/log.ts'
import { Listeners } from '../net/listeners.ts'
import { mergeExpositions } from '../net/metrics/exposition.ts'
import type { MetricsServer } from '../net/metrics/metrics-server.ts'
import { nodeSockets } from '../net/sockets.ts'
import { serverSockets } from '../net/tls/server-sockets.ts'
import { NamedConnections, type QuotaClaim } from '../net/worker-connections.ts'
import { proxyExposition, proxyMetricsServer, STOPPING, workerFamilies } from '../server/proxy-metrics.ts'
import type { ProxyOptions } from '../server/proxy-options.ts'
import { usableMemoryBytes } from './node-environment.ts'
import { type FromWorker, type ToWorker, WORKER_FLAG, type WorkerStart } from './proxy-channel.ts'
import { countCrash, restartDelayMs } from './restart-backoff.ts'
import { describeError } from './user-errors.ts'

export const proxyWorkerErrors = defineErrors({
  PROXY_WORKER_FAILED: {
    doc: 'A worker of a proxy failed to start, so the proxy has stopped. The message gives the cause.',
    retriable: false,
  },
})

/** More would rarely help: a few workers saturate the leader of a group. */
const DEFAULT_WORKERS_MAX = 4
const WORKER_BYTES = 512 * 1024 * 1024
/** A worker that is silent for this long is killed, because `/health` does not depend on it. */
const SILENCE_MAX_MS = 30_000
/** In addition to `requestHoldMs`. */
const STOP_MARGIN_MS = 5_000
/** Below the default timeout of Prometheus, so that a stalled worker does not hide the others. */
const SCRAPE_TIMEOUT_MS = 5_000

/** Leaves half of the cores to the kernel's network stack and to brokers on the same host. */
export function defaultWorkerCount(cores = availableParallelism(), memoryBytes = usableMemoryBytes()): number {
  // A process manager such as PM2 has made this process one of its own workers, which cannot have any.
  if (cluster.isWorker) return 1
  return Math.max(1, Math.floor(Math.min(DEFAULT_WORKERS_MAX, cores / 2, memoryBytes / WORKER_BYTES)))
}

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

export interface ProxyWorkersDeps extends Pick<WorkerStart, 'properties' | 'verbose'> {
  readonly count: number
  readonly fork: ForkWorker
  readonly clock: Clock
  readonly log: Log
}

/** One process. */
interface Worker {
  readonly handle: WorkerHandle
  readonly startedMs: number
  readonly exited: Deferred<void>
  /** Its connections that count towards a quota, by id. */
  readonly claims: Map<number, { readonly username: string; readonly name: string }>
  state: 'loading' | 'loaded' | 'starting' | 'listening'
  notReadyReason: string | undefined
  failure?: string
  /** The request in flight. A stalled worker gets no second one. */
  scrape?: Deferred<string> | undefined
}

/** A worker and its replacements. */
interface Slot {
  readonly number: number
  worker?: Worker | undefined
  restart?: Timer
  restarts: number
  consecutiveCrashes: number
}

/** Has the interface of `ProxyServer`. */
export class ProxyWorkers {
  grpcPort = 0
  remotingPort = 0
  readonly #options: ProxyOptions
  readonly #deps: ProxyWorkersDeps
  readonly #slots: readonly Slot[]
  readonly #connections = new NamedConnections()
  readonly #liveness: Liveness<Worker>
  readonly #metrics: MetricsServer | undefined
  readonly #started = deferred<void>()
  #isStarted = false
  #isStopping = false

  /** @throws `REMOTING_TLS_FILE` */
  constructor(options: ProxyOptions, deps: ProxyWorkersDeps) {
    const { clock, log } = deps
    this.#options = options
    this.#deps = deps
    this.#slots = Array.from({ length: deps.count }, (_, at) => ({
      number: at + 1,
      restarts: 0,
      consecutiveCrashes: 0,
    }))
    this.#liveness = new Liveness({
      clock,
      periodMs: 1_000,
      peers: () => this.#workers,
      timeoutMs: () => SILENCE_MAX_MS,
      checked: (silent) => {
        for (const worker of silent) {
          worker.failure = `it did not respond for ${SILENCE_MAX_MS / 1000} s`
          worker.handle.kill()
        }
      },
    })
    const { inMode } = serverSockets({ options, usesOutboundTls: false, sockets: nodeSockets, clock, log })
    this.#metrics = proxyMetricsServer(options, { listeners: new Listeners({ clock, log }), inMode, log })
  }

  /** Undefined while some worker is ready, so that a load balancer keeps the proxy while one is replaced. */
  get notReadyReason(): string | undefined {
    if (this.#isStopping) return STOPPING
    const reasons = this.#workers.map(({ notReadyReason }) => notReadyReason)
    return reasons.includes(undefined) ? undefined : (reasons[0] ?? 'no worker is running')
  }

  /** Resolves when every worker listens. Rejects with `PROXY_WORKER_FAILED` after it has ended the others. */
  async start(): Promise<void> {
    this.#liveness.start()
    for (const slot of this.#slots) this.#spawn(slot)
    try {
      await this.#started.promise
    } catch (error) {
      await this.#stop(0)
      throw error
    }
    await this.#metrics?.listen()
    this.#metrics?.serve({ metrics: () => this.scrape(), notReadyReason: () => Promise.resolve(this.notReadyReason) })
  }

  /** Stops the workers gracefully, and kills those that take too long. */
  close(): Promise<void> {
    return this.#stop(this.#options.requestHoldMs + STOP_MARGIN_MS)
  }

  /**
   * The series of each process keep a `worker` label. A sum would drop at a restart, which Prometheus takes for a
   * reset.
   */
  async scrape(): Promise<string> {
    const { clock } = this.#deps
    const timeout = deferred<string>()
    const timer = clock.after(SCRAPE_TIMEOUT_MS, () => timeout.resolve(''))
    const texts = await Promise.all(
      this.#slots.map(async ({ worker }) => {
        if (worker?.state !== 'listening') return ''
        if (worker.scrape === undefined) worker.handle.send({ type: 'scrape' })
        return Promise.race([(worker.scrape ??= deferred()).promise, timeout.promise])
      }),
    )
    timer.cancel()
    const values = {
      raftmq_proxy_worker_ready: ({ number, worker }: Slot) =>
        Number(texts[number - 1] !== '' && worker !== undefined && worker.notReadyReason === undefined),
      raftmq_proxy_worker_restarts_total: ({ restarts }: Slot) => restarts,
    }
    const own = workerFamilies.map((family) => ({
      ...family,
      samples: this.#slots.map((slot) => ({ labels: { worker: `${slot.number}` }, value: values[family.name](slot) })),
    }))
    return mergeExpositions([await proxyExposition(this.#options, own, 'primary'), ...texts])
  }

  get #workers(): Worker[] {
    return this.#slots.flatMap(({ worker }) => worker ?? [])
  }

  async #stop(graceMs: number): Promise<void> {
    const { clock, log } = this.#deps
    this.#isStopping = true
    this.#liveness.stop()
    for (const { worker, restart } of this.#slots) {
      restart?.cancel()
      if (graceMs > 0 && worker?.state === 'listening') worker.handle.send({ type: 'stop' })
      else worker?.handle.kill()
    }
    const deadline = clock.after(graceMs || STOP_MARGIN_MS, () => {
      for (const { number, worker } of this.#slots) {
        if (worker === undefined) continue
        log.warn({ worker: number, graceMs }, 'killing a worker that did not stop in time')
        worker.handle.kill()
      }
    })
    await Promise.all(this.#workers.map(({ exited }) => exited.promise))
    deadline.cancel()
    await this.#metrics?.close()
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
        exited: deferred(),
        claims: new Map(),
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
    switch (message.type) {
      case 'loaded':
        worker.state = 'loaded'
        return this.#startLoaded()
      case 'listening':
        worker.state = 'listening'
        this.grpcPort = message.grpcPort
        this.remotingPort = message.remotingPort
        this.#deps.log.info({ worker: slot.number, pid: worker.handle.pid }, 'worker started')
        this.#isStarted ||= this.#slots.every((other) => other.worker?.state === 'listening')
        if (this.#isStarted) this.#started.resolve()
        return
      case 'status':
        worker.notReadyReason = message.notReadyReason
        return
      case 'failed':
        worker.failure = message.message
        return
      case 'metrics':
        worker.scrape?.resolve(message.text)
        worker.scrape = undefined
        return
      case 'claim':
        return this.#claim(slot, worker, message)
      case 'release':
        return this.#release(worker, message.id)
    }
  }

  /**
   * The first workers start together. Otherwise the fastest would get all the clients that are waiting to reconnect.
   */
  #startLoaded(): void {
    const { properties, verbose } = this.#deps
    if (!this.#isStarted && this.#workers.some(({ state }) => state === 'loading')) return
    for (const { number, worker } of this.#slots) {
      if (worker?.state !== 'loaded') continue
      worker.state = 'starting'
      for (const { claims } of this.#workers) {
        for (const claim of claims.values()) worker.handle.send({ type: 'counted', by: 1, ...claim })
      }
      worker.handle.send({ type: 'start', worker: number, properties, verbose })
    }
  }

  #claim(slot: Slot, worker: Worker, claim: QuotaClaim & { readonly id: number }): void {
    const { id, username, limit, name = `${slot.number} ${id}` } = claim
    if (this.#connections.countOf(username, name) >= limit) return worker.handle.send({ type: 'exceeded', id })
    worker.claims.set(id, { username, name })
    this.#count(worker, username, name, 1)
  }

  #release(worker: Worker, id: number): void {
    const claim = worker.claims.get(id)
    worker.claims.delete(id)
    if (claim !== undefined) this.#count(worker, claim.username, claim.name, -1)
  }

  #count(worker: Worker, username: string, name: string, by: 1 | -1): void {
    this.#connections.change(username, name, by)
    for (const { worker: other } of this.#slots) {
      if (other !== worker && (other?.state === 'starting' || other?.state === 'listening')) {
        other.handle.send({ type: 'counted', username, name, by })
      }
    }
  }

  #exited(slot: Slot, worker: Worker, cause: string): void {
    slot.worker = undefined
    worker.scrape?.resolve('')
    for (const id of worker.claims.keys()) this.#release(worker, id)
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
