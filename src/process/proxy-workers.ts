/** The primary process of a proxy with several workers. It serves the metrics port for them. */
import cluster from 'node:cluster'
import { availableParallelism } from 'node:os'
import type { Properties } from '../lib/properties.ts'
import { Listeners } from '../net/listeners.ts'
import { mergeExpositions } from '../net/metrics/exposition.ts'
import type { MetricsServer } from '../net/metrics/metrics-server.ts'
import { nodeSockets } from '../net/sockets.ts'
import { serverSockets } from '../net/tls/server-sockets.ts'
import { proxyExposition, proxyMetricsServer, STOPPING } from '../server/proxy-metrics.ts'
import type { ProxyOptions } from '../server/proxy-options.ts'
import { usableMemoryBytes } from './node-environment.ts'
import { type Worker, WorkerPool, type WorkerPoolDeps } from './worker-pool.ts'

/** More would rarely help: a few workers saturate the leader of a group. */
const DEFAULT_WORKERS_MAX = 4
const WORKER_BYTES = 512 * 1024 * 1024
/** Below the default timeout of Prometheus, so that a stalled worker does not hide the others. */
const SCRAPE_TIMEOUT_MS = 5_000

/** Leaves half of the cores to the kernel's network stack and to brokers on the same host. */
export function defaultWorkerCount(cores = availableParallelism(), memoryBytes = usableMemoryBytes()): number {
  // A process manager such as PM2 has made this process one of its own workers, which cannot have any.
  if (cluster.isWorker) return 1
  return Math.max(1, Math.floor(Math.min(DEFAULT_WORKERS_MAX, cores / 2, memoryBytes / WORKER_BYTES)))
}

export interface ProxyWorkersDeps extends Pick<WorkerPoolDeps, 'count' | 'fork' | 'clock' | 'log'> {
  readonly properties: Properties
  readonly verbose: boolean
}

/** Has the interface of `ProxyServer`. */
export class ProxyWorkers {
  grpcPort = 0
  remotingPort = 0
  readonly #options: ProxyOptions
  readonly #deps: ProxyWorkersDeps
  readonly #pool: WorkerPool
  /** The requests in flight. A stalled worker gets no second one. */
  readonly #scrapes = new Map<Worker, PromiseWithResolvers<string>>()
  readonly #metrics: MetricsServer | undefined

  /** @throws `REMOTING_TLS_FILE` */
  constructor(options: ProxyOptions, deps: ProxyWorkersDeps) {
    const { properties, verbose, clock, log } = deps
    this.#options = options
    this.#deps = deps
    this.#pool = new WorkerPool({
      ...deps,
      startOf: (worker) => ({ type: 'start', worker, verbose, properties }),
      onMessage: (message, worker) => {
        if (message.type === 'metrics') this.#scraped(worker, message.text)
        if (message.type !== 'listening') return
        this.grpcPort = message.grpcPort
        this.remotingPort = message.remotingPort
      },
      onExit: (worker) => this.#scraped(worker, ''),
    })
    const { inMode } = serverSockets({ options, usesOutboundTls: false, sockets: nodeSockets, clock, log })
    this.#metrics = proxyMetricsServer(options, { listeners: new Listeners({ clock, log }), inMode, log })
  }

  /** Undefined while some worker is ready, so that a load balancer keeps the proxy while one is replaced. */
  get notReadyReason(): string | undefined {
    if (this.#pool.isStopping) return STOPPING
    const reasons = this.#pool.workers.map(({ notReadyReason }) => notReadyReason)
    return reasons.includes(undefined) ? undefined : (reasons[0] ?? 'no worker is running')
  }

  /** See `WorkerPool.start`. */
  async start(): Promise<void> {
    await this.#pool.start()
    await this.#metrics?.listen()
    this.#metrics?.serve({ metrics: () => this.scrape(), notReadyReason: () => Promise.resolve(this.notReadyReason) })
  }

  async close(): Promise<void> {
    await this.#pool.stop(this.#options.requestHoldMs)
    await this.#metrics?.close()
  }

  /**
   * The series of each process keep a `worker` label. A sum would drop at a restart, which Prometheus takes for a
   * reset.
   */
  async scrape(): Promise<string> {
    const { clock } = this.#deps
    const timeout = Promise.withResolvers<string>()
    const timer = clock.after(SCRAPE_TIMEOUT_MS, () => timeout.resolve(''))
    const texts = await Promise.all(
      this.#pool.slots.map(async ({ worker }) => {
        if (worker?.state !== 'listening') return ''
        if (!this.#scrapes.has(worker)) worker.handle.send({ type: 'scrape' })
        const scrape = this.#scrapes.getOrInsertComputed(worker, () => Promise.withResolvers())
        return Promise.race([scrape.promise, timeout.promise])
      }),
    )
    timer.cancel()
    const own = this.#pool.metrics((number) => texts[number - 1] !== '')
    return mergeExpositions([await proxyExposition(this.#options, own, 'primary'), ...texts])
  }

  #scraped(worker: Worker, text: string): void {
    this.#scrapes.get(worker)?.resolve(text)
    this.#scrapes.delete(worker)
  }
}
