/** The worker processes that serve the proxy ports of a broker node, so that gRPC does not occupy the node's thread. */
import { grpcMetrics } from '../gateway/grpc/metrics.ts'
import { present } from '../lib/assert.ts'
import type { Metric } from '../net/metrics/exposition.ts'
import type { NodeProxyReport, NodeProxySetup, NodeWorkers } from '../server/node-proxy-protocol.ts'
import { WorkerQuotas } from './shared-quotas.ts'
import { type Worker, WorkerPool, type WorkerPoolDeps } from './worker-pool.ts'

export interface NodeWorkersDeps extends Pick<WorkerPoolDeps, 'count' | 'fork' | 'clock' | 'log'> {
  readonly verbose: boolean
}

/** A worker reports five times as often. */
const RESPONSIVE_MS = 1_000

type Requests = Map<string, Map<string, number>>

function addRequests(totals: Requests, { requests }: NodeProxyReport): void {
  for (const [method, status, count] of requests) {
    const counts = totals.getOrInsertComputed(method, () => new Map())
    counts.set(status, (counts.get(status) ?? 0) + count)
  }
}

export function nodeWorkers(deps: NodeWorkersDeps): NodeWorkers {
  const { verbose, clock } = deps
  /** What each worker has last reported, and the state that it was last sent. */
  const known = new Map<Worker, { readonly report: NodeProxyReport; readonly atMs: number; readonly state: string }>()
  /** Counters must not drop when a worker is replaced. */
  const ofExited: Requests = new Map()
  let setup: (() => NodeProxySetup) | undefined
  const currentSetup = (): NodeProxySetup => present(setup, 'the workers have been started')()
  const pool = new WorkerPool({
    ...deps,
    startOf: (worker) => ({ type: 'start', worker, verbose, node: currentSetup() }),
    onMessage(message, worker) {
      if (message.type !== 'status' || message.report === undefined) return
      const { state } = currentSetup()
      const text = JSON.stringify(state)
      if (text !== known.get(worker)?.state) worker.handle.send({ type: 'node', state })
      known.set(worker, { report: message.report, atMs: clock.monotonicMs(), state: text })
    },
    onExit(worker) {
      const last = known.get(worker)
      if (last !== undefined) addRequests(ofExited, last.report)
      known.delete(worker)
    },
  })
  const own: WorkerQuotas = new WorkerQuotas((request) => member.receive(request))
  const member = pool.quotas.join(0, (notice) => own.receive(notice))

  /** The same series as without workers. */
  function metrics(): Metric[] {
    const reports = Array.from(known.values(), ({ report }) => report)
    const requests: Requests = new Map(Array.from(ofExited, ([method, counts]) => [method, new Map(counts)]))
    for (const report of reports) addRequests(requests, report)
    const sum = (key: Exclude<keyof NodeProxyReport, 'requests'>): number =>
      reports.reduce((total, report) => total + report[key], 0)
    return [
      ...grpcMetrics({
        connections: sum('connections'),
        clients: sum('clients'),
        renewals: sum('renewals'),
        bufferBytes: sum('bufferBytes'),
        requests,
      }),
      ...pool.metrics((_, worker) => clock.monotonicMs() - (known.get(worker)?.atMs ?? -Infinity) < RESPONSIVE_MS),
    ]
  }

  return {
    connections: own.connections,
    claim: (claim, exceeded) => own.claim(claim, exceeded),
    start(given) {
      setup = given
      return pool.start()
    },
    close: (graceMs) => pool.stop(graceMs),
    metrics,
  }
}
