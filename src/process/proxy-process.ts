/** Runs a proxy in this process, which is the whole proxy, one of its workers, or a worker of a broker node. */
import { systemClock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import { childLog, type Log } from '../lib/log.ts'
import { watchEventLoop } from '../net/metrics/event-loop-delay.ts'
import type { OtherWorkers } from '../net/worker-connections.ts'
import { NodeProxy } from '../server/node-proxy.ts'
import { type ProxyOptions, readProxyOptions } from '../server/proxy-options.ts'
import { ProxyServer } from '../server/proxy.ts'
import { systemAddresses } from './broker-addresses.ts'
import { loadClusterSecret } from './cluster-secret-file.ts'
import { tuneGarbageCollector } from './garbage-collection.ts'
import { discoverNamesrvs } from './namesrv-discovery.ts'
import { openFilesMax } from './open-files.ts'
import { pinoLog } from './pino-log.ts'
import type { FromWorker, ToWorker, WorkerStart } from './proxy-channel.ts'
import { WorkerQuotas } from './shared-quotas.ts'
import { stopSignal } from './stop-signal.ts'
import { describeError } from './user-errors.ts'

const STATUS_PERIOD_MS = 200

/** @throws `OPTIONS_INVALID`, `REMOTING_TLS_FILE` */
export async function createProxy(options: ProxyOptions, log: Log, otherWorkers?: OtherWorkers): Promise<ProxyServer> {
  tuneGarbageCollector(process.execArgv)
  const clusterSecret = loadClusterSecret(options)
  const parts = { clock: systemClock, log }
  const namesrvs = await discoverNamesrvs(options, { ...parts, resolve: (name) => systemAddresses.resolve(name) })
  return new ProxyServer(options, { ...parts, namesrvs, clusterSecret, otherWorkers, openFilesMax: openFilesMax() })
}

/** Drops the message if the primary has gone, in which case `node:cluster` ends this process. */
function send(message: FromWorker, done: () => void = () => {}): void {
  process.send?.(message, undefined, undefined, done)
}

/** What a worker serves. */
interface Served extends Pick<ProxyServer, 'grpcPort' | 'remotingPort' | 'notReadyReason' | 'start' | 'close'> {
  readonly scrape?: ProxyServer['scrape']
  readonly update?: NodeProxy['update']
  readonly report?: NodeProxy['report']
}

async function serverOf(start: WorkerStart, log: Log, otherWorkers: OtherWorkers): Promise<Served> {
  if ('node' in start) {
    tuneGarbageCollector(process.execArgv)
    return new NodeProxy(start.node, { clock: systemClock, log, otherWorkers })
  }
  const { options } = readProxyOptions(start.properties)
  if (options.metricsExporterType === 'PROM') watchEventLoop()
  return createProxy({ ...options, metricsExporterType: 'DISABLE' }, log, otherWorkers)
}

/** Serves as a worker of a `WorkerPool` until it is stopped, and then exits the process. */
export async function runProxyWorker(): Promise<void> {
  const signal = stopSignal({ ignoreInterrupt: true })
  const started = Promise.withResolvers<WorkerStart>()
  const stopped = Promise.withResolvers<number | undefined>()
  const otherWorkers = new WorkerQuotas(send)
  let proxy: Served | undefined
  let scrape = (): void => send({ type: 'metrics', text: '' })
  process.on('message', (message: ToWorker) => {
    if (message.type === 'start') started.resolve(message)
    else if (message.type === 'stop') stopped.resolve(message.graceMs)
    else if (message.type === 'scrape') scrape()
    else if (message.type === 'node') proxy?.update?.(message.state)
    else otherWorkers.receive(message)
  })
  send({ type: 'loaded' })
  const report = (): void => {
    const notReadyReason = proxy === undefined ? 'a worker is starting' : proxy.notReadyReason
    send({ type: 'status', notReadyReason, report: proxy?.report?.() })
  }
  systemClock.every(STATUS_PERIOD_MS, report)

  const start = await started.promise
  const { worker, verbose } = start
  const log = childLog({ worker }, await pinoLog({ verbose, isTerminal: process.stderr.isTTY, files: ['proxy'] }))
  try {
    const server = await serverOf(start, log, otherWorkers)
    await server.start()
    proxy = server
    scrape = () =>
      void server.scrape?.(String(worker)).then(
        (text) => send({ type: 'metrics', text }),
        (error: unknown) => {
          log.warn({ reason: errorMessage(error) }, 'failed to collect metrics')
          send({ type: 'metrics', text: '' })
        },
      )
  } catch (error) {
    // The primary reports it, once for all workers.
    return send({ type: 'failed', message: describeError(error, verbose) }, () => process.exit(1))
  }
  send({ type: 'listening', grpcPort: proxy.grpcPort, remotingPort: proxy.remotingPort })
  report()
  // A service manager signals every process. A node must hand over its leadership before its ports close.
  if (!('node' in start)) void signal.requested.then(() => stopped.resolve(undefined))
  await proxy.close(await stopped.promise)
  // Open handles, such as a half-open client socket, must not delay the exit.
  process.exit(0)
}
