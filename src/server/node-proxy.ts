/**
 * The proxy ports of a broker node, in a worker process. Calls for the node's own group go to the node, which executes
 * or forwards them as it does for a gateway in its own process (`worker-gateway.ts`).
 */
import { usesOutboundTls } from '../broker/foundation/config/options.ts'
import { Retrier } from '../broker/foundation/forwarding/retrier.ts'
import { Ledger } from '../broker/foundation/limits/ledger.ts'
import { registryBudgets } from '../broker/foundation/limits/registries.ts'
import { FORWARDED_REQUESTS_MAX } from '../broker/foundation/peers/peer-limits.ts'
import { ClusterSecret } from '../domain/cluster-secret.ts'
import { ClusterClient } from '../gateway/routing/cluster-client.ts'
import { RemoteBroker } from '../gateway/routing/remote-broker.ts'
import type { Clock, Timer } from '../lib/clock.ts'
import { type Log, silentLog } from '../lib/log.ts'
import { systemRandom as random } from '../lib/prng.ts'
import { Arrivals } from '../net/arrivals.ts'
import { Listeners, UNAUTHENTICATED_BYTES_MAX } from '../net/listeners.ts'
import { nodeSockets } from '../net/sockets.ts'
import { serverSockets } from '../net/tls/server-sockets.ts'
import type { OtherWorkers } from '../net/worker-connections.ts'
import type { NodeProxyOptions, NodeProxyReport, NodeProxySetup, NodeProxyState } from './node-proxy-protocol.ts'
import { ProxyPorts } from './proxy-ports.ts'

export interface NodeProxyParts {
  readonly clock: Clock
  readonly log: Log
  readonly otherWorkers: OtherWorkers
}

const LINK_CHECK_MS = 200
const LINK_TIMEOUT_MS = 60_000

export class NodeProxy {
  /** Changed in place, like the node's. */
  readonly #options: NodeProxyOptions
  readonly #clock: Clock
  readonly #listeners: Listeners
  readonly #node: RemoteBroker
  readonly #ports: ProxyPorts
  readonly #linked = Promise.withResolvers<void>()
  readonly #timer: Timer
  readonly #closables: readonly { close(): void }[]
  #state: NodeProxyState
  #administrators: ReadonlySet<string>

  /** @throws `REMOTING_TLS_FILE` */
  constructor({ state, relay, clusterSecret, connectionsMax }: NodeProxySetup, parts: NodeProxyParts) {
    const { clock, log } = parts
    const { options } = state
    const { brokerName, proposalTimeoutMs: holdMs } = options
    this.#options = options
    this.#clock = clock
    this.#state = state
    this.#administrators = new Set(state.administrators)
    const tls = { options, usesOutboundTls: usesOutboundTls(options) }
    const { clients: sockets } = serverSockets({ ...tls, sockets: nodeSockets, clock, log })
    const ledger = new Ledger({ options, isAdministrator: (name) => this.#administrators.has(name) })
    const budgets = registryBudgets(ledger, options)
    const arrivals = new Arrivals(clock, holdMs)
    const connectionLimits = new Map<string, number>()
    const listeners = new Listeners({
      ...parts,
      arrivals,
      connectionLimitOf: (username) => connectionLimits.get(username) ?? Infinity,
      unauthenticatedBufferBytesMax:
        options.authenticationEnabled || options.aclEnable ? UNAUTHENTICATED_BYTES_MAX : undefined,
    })
    this.#listeners = listeners
    const retrier: Retrier = new Retrier({
      holdMs,
      limits: { count: FORWARDED_REQUESTS_MAX, bytes: options.forwardMaxInFlightBytes },
      // The node reports 0 while it knows no leader.
      leaderTerm: () => (this.#node.leaderTerm === 0 ? undefined : this.#node.leaderTerm),
      clock,
      random,
    })
    this.#node = new RemoteBroker({
      brokerName,
      budgets,
      clusterSecret: new ClusterSecret(relay.secret, 'the node'),
      sockets: nodeSockets,
      // No network lies in between, so frames need no checksums.
      damagedFrames: undefined,
      onLeader: () => {
        this.#linked.resolve()
        retrier.retry()
      },
      onConnectionLimit: (username, limit) =>
        void (limit === Infinity ? connectionLimits.delete(username) : connectionLimits.set(username, limit)),
      clock,
      log: { ...silentLog, warn: log.warn.bind(log), error: log.error.bind(log) },
    })
    this.#node.setMembers([relay.address])
    const cluster = new ClusterClient({
      budgets,
      own: { brokerName, broker: retrier.around(this.#node) },
      namesrvs: () => this.#state.namesrvs,
      clusterSecret: clusterSecret === undefined ? undefined : new ClusterSecret(clusterSecret, 'the node'),
      sockets,
      damagedFrames: listeners.damagedFrames,
      clock,
      random,
      log,
    })
    const host = options.bindAddress
    this.#ports = new ProxyPorts({ cluster, budgets, host, listeners, connectionsMax, options, sockets, clock, log })
    this.#timer = clock.every(LINK_CHECK_MS, () => this.#shedIfUnfit())
    this.#closables = [arrivals, cluster, retrier, this.#node]
  }

  get grpcPort(): number {
    return this.#ports.grpc.port
  }

  get remotingPort(): number {
    return this.#ports.remoting?.port ?? 0
  }

  get notReadyReason(): string | undefined {
    return this.#node.isConnected ? undefined : 'the node does not respond'
  }

  /** Rejects if the node or a port is unavailable. */
  async start(): Promise<void> {
    const overdue = this.#clock.after(LINK_TIMEOUT_MS, () =>
      this.#linked.reject(new Error('it cannot connect to its node at 127.0.0.1: allow that, or set proxyWorkers=0')),
    )
    await this.#linked.promise
    overdue.cancel()
    this.#shedIfUnfit()
    await this.#ports.listen()
  }

  update(state: NodeProxyState): void {
    Object.assign(this.#options, state.options)
    this.#state = state
    this.#administrators = new Set(state.administrators)
    this.#shedIfUnfit()
  }

  report(): NodeProxyReport {
    const { requests, ...gauges } = this.#ports.grpc.stats
    const rows = [...requests].flatMap(([method, counts]) =>
      Array.from(counts, ([status, count]) => [method, status, count] as const),
    )
    return { requests: rows, ...gauges }
  }

  async close(graceMs = 0): Promise<void> {
    this.#timer.cancel()
    await this.#ports.close(graceMs)
    for (const part of this.#closables) part.close()
  }

  /** A worker that kept answering the pings of its clients would tie them to a node that hangs. */
  #shedIfUnfit(): void {
    this.#listeners.setShedding(this.#state.isShedding || !this.#node.isConnected)
  }
}
