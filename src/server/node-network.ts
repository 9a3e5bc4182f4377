/**
 * A node's networking: the client port, peer connections and leader tracking. It starts before the log is open, so that
 * a recovering node can forward requests.
 */
import type { BrokerApi } from '../broker/foundation/api/broker-api.ts'
import type { LevelGate, Operation } from '../broker/foundation/api/operation.ts'
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { Retrier } from '../broker/foundation/forwarding/retrier.ts'
import type { RegistryBudgets } from '../broker/foundation/limits/registries.ts'
import { levelRefusal } from '../broker/foundation/metadata/feature-level.ts'
import { oncePerTurn, sleep } from '../lib/clock.ts'
import { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { remotingConnectionsMax } from './protocol-gateways.ts'
import { NamesrvProbe } from './namesrv-probe.ts'
import type { BrokerParts } from './running-broker.ts'
import { either, isCount, isString, literal, struct } from '../lib/guards.ts'
import { RemotingClient } from '../remoting/client.ts'
import { CONNECTIONS_MAX, RemotingServer } from '../remoting/server.ts'
import { listenForHealthChecks } from '../net/health-server.ts'
import { Listeners } from '../net/listeners.ts'
import { type Listener, nodeSockets } from '../net/sockets.ts'
import { Router } from '../remoting/route.ts'
import { ClientRelay } from '../broker/foundation/sessions/client-relay.ts'
import { Clients } from '../broker/foundation/sessions/clients.ts'
import { refusalFor, sendOverload } from '../gateway/remoting/overdue-sends.ts'
import { RequestDispatcher } from '../gateway/remoting/request-dispatcher.ts'
import { MetricsServer } from '../net/metrics/metrics-server.ts'
import { RemoteChecks } from '../broker/foundation/group/balancer-reach.ts'
import { LeaderLocator } from '../broker/foundation/group/leader-locator.ts'
import type { Leadership, LeaderView } from '../broker/foundation/replication/leadership.ts'
import type { GroupClock } from '../broker/foundation/peers/group-clock.ts'
import type { Identity } from '../broker/foundation/peers/peer-handshake.ts'
import type { PeerAddress } from '../broker/foundation/peers/peer-link.ts'
import { type PeerMembers, Peers } from '../broker/foundation/peers/peers.ts'
import {
  FORWARDED_REQUESTS_MAX,
  PEER_REQUESTS_MAX,
  PEER_SOCKET_LIMITS,
} from '../broker/foundation/peers/peer-limits.ts'
import { PeerAddresses } from '../broker/foundation/peers/peer-addresses.ts'
import { streamPeerNetwork } from '../broker/foundation/peers/peer-socket.ts'
import type { MembershipEntry } from '../raft/protocol/types.ts'
import { fromPeer } from '../broker/foundation/peers/peer-wire.ts'
import { type AccessCheck, adminVerification } from '../gateway/remoting/access-check.ts'
import { Forwarder } from '../broker/foundation/forwarding/forwarder.ts'
import { controlsAccess } from '../broker/foundation/config/options-access.ts'
import { Arrivals } from '../net/arrivals.ts'
import { identityOf } from './node-identity.ts'
import { clientPortLimits, listenerLimits } from './client-port.ts'
import { authenticatesPeers } from './node-tls.ts'
import type { NodeThreads, NodeThreadsDeps } from './node-threads.ts'

export interface NodeParts extends BrokerParts {
  /** Set by `startBroker` if the node has I/O threads, whose code is otherwise not loaded. */
  readonly threads?: ((deps: NodeThreadsDeps) => NodeThreads) | undefined
}

export interface NodeNetworkDeps {
  readonly options: BrokerOptions
  readonly parts: NodeParts
  readonly groupClock: GroupClock
  readonly budgets: RegistryBudgets
  readonly identity: () => Omit<Identity, 'peerAddress' | 'maxUnflushedBytes' | 'nowMs'>
  readonly operations: ReadonlyMap<string, Operation>
  readonly leadership: Leadership
  readonly isDiskFull: () => boolean
  readonly connectionLimitOf: (username: string) => number
  /** See `Fitness.isInService`. */
  readonly isInService: () => boolean
  /** Undefined until the node is open, while it is stale, or if access control is disabled. */
  readonly accessCheck: () => Pick<AccessCheck, 'precheck' | 'verify'> | undefined
}

/** VIP channel clients subtract this from the advertised port (RocketMQ MixAll.brokerVIPChannel). */
const VIP_PORT_OFFSET = 2
/** How long the requests in flight may take before a connection is shed. */
const SHED_GRACE_MS = 200
const SEND_AWAY_POLL_MS = 20
const VIEW_METHOD = 'view'
const isLeaderView = struct<LeaderView>({
  role: literal('follower', 'candidate', 'leader'),
  term: isCount,
  leader: either(isString, literal(null)),
})
const LINK_OPTIONS = { dialTimeoutMs: 1000, redialMinMs: 20, redialMaxMs: 500 }

export class NodeNetwork {
  /** For all ports of the node. */
  readonly listeners: Listeners
  readonly peers: Peers
  readonly locator: LeaderLocator
  readonly clients: Clients
  readonly relay: ClientRelay
  /** The entry point for gateways. */
  readonly api: BrokerApi
  /** The two parts of `api`: one attempts a call, and the other repeats it. */
  readonly forwarder: Forwarder
  readonly retrier: Retrier
  readonly dispatcher: RequestDispatcher
  readonly server: RemotingServer
  /** Undefined if the main thread serves the clients itself. */
  readonly threads: NodeThreads | undefined
  readonly metrics: MetricsServer | undefined
  /** For name servers. */
  readonly client: RemotingClient
  readonly namesrvProbe: NamesrvProbe
  readonly #deps: NodeNetworkDeps
  readonly #addresses: PeerAddresses
  readonly #arrivals: Arrivals
  /** Counts the health checks from other hosts, if the group has a stable address. */
  readonly balancerChecks = new RemoteChecks()
  #healthListener: Listener | undefined
  #failed: (error: Error, count?: number) => void = () => {}
  #namesrvLost: (address: string) => void = () => {}

  constructor(deps: NodeNetworkDeps) {
    this.#deps = deps
    const { options, leadership } = deps
    const { clock, log, sockets = nodeSockets } = deps.parts
    const ownId = options.nodeId
    const arrivals = new Arrivals(clock, options.proposalTimeoutMs)
    this.#arrivals = arrivals
    const listeners = new Listeners({
      arrivals,
      clock,
      log,
      connectionLimitOf: deps.connectionLimitOf,
      ...listenerLimits(options, deps.parts),
    })
    this.listeners = listeners
    this.#addresses = new PeerAddresses(options)
    this.locator = new LeaderLocator(ownId)
    this.peers = peersOf(deps, listeners, this.#addresses)
    this.clients = new Clients({
      clock,
      budget: deps.budgets.clients,
      options: { expireMs: options.channelExpiredTimeout },
    })
    const { peers, locator, clients } = this
    this.relay = new ClientRelay({ ownId, clock, clients, locator, leadership, peers })
    const timeoutMs = options.proposalTimeoutMs
    const limits = { count: FORWARDED_REQUESTS_MAX, bytes: options.forwardMaxInFlightBytes }
    // During recovery, only the data directory knows the level.
    const featureLevel: LevelGate = {
      refusal: (level, what) => levelRefusal(deps.identity().featureLevel, level, what),
    }
    const forwarder = new Forwarder({
      ...deps,
      ownId,
      locator,
      peers,
      featureLevel,
      verify: ({ principal: { username, proof: credentials }, session, protocolRequest }) =>
        void deps.accessCheck()?.verify({ principal: { username, credentials }, session, protocolRequest }, false),
      clock,
      arrivals,
      timeoutMs,
      limits,
    })
    const onFailure = (error: Error): void => this.#failed(error)
    const leaderTerm = (): number | undefined => locator.current()?.term
    const retrier = new Retrier({ holdMs: timeoutMs, limits, leaderTerm, onFailure, clock, random: deps.parts.random })
    locator.onChange(() => arrivals.leaderKnown(leaderTerm() ?? 0, locator.current()?.id === ownId))
    locator.onChange(oncePerTurn(clock, () => retrier.retry()))
    this.forwarder = forwarder
    this.retrier = retrier
    this.api = retrier.around(forwarder)
    const warnings = new RateLimitedLogger({ clock, log })
    const onRefused = (cause: string, client: string, count?: number): void => {
      const { error } = refusalFor(cause)
      this.#failed(error, count)
      warnings.warn({ reason: error.message, client }, 'rejecting sends: the broker is busy')
    }
    this.dispatcher = new RequestDispatcher({
      options,
      identity: identityOf(options),
      controlsAccess: controlsAccess(options),
      leadership,
      forwarder,
      retrier,
      onRefused,
      clientTap: deps.parts.clientTap,
      clock,
      log,
    })
    this.threads = deps.parts.threads?.({ options, parts: deps.parts, listeners, arrivals, onRefused })
    this.server = clientServerOf(deps, listeners, this.dispatcher, this.threads)
    this.metrics = metricsServerOf(deps, listeners)
    this.client = new RemotingClient({
      clock,
      log,
      sockets,
      checksums: { serverAt: () => 'namesrv', damagedFrames: listeners.damagedFrames },
      router: new Router({ routes: [adminVerification(deps.accessCheck)], log }),
      onConnection: (connection, address) => connection.onClose(() => this.#namesrvLost(address)),
    })
    this.namesrvProbe = new NamesrvProbe({ clock, log, sockets })
    this.#shareViews()
  }

  /**
   * Calls `listener` for each request that could not be forwarded to a leader, or was refused before it was decoded.
   */
  onFailed(listener: (error: Error, count?: number) => void): void {
    this.#failed = listener
  }

  /** Calls `listener` with the address when either side closes a name server connection. */
  onNamesrvLost(listener: (address: string) => void): void {
    this.#namesrvLost = listener
  }

  /** Opens the peer, client and metrics ports. Rejects if one cannot be bound. */
  async start(): Promise<void> {
    await Promise.all([this.threads?.pool.start(), this.#listen()])
  }

  async #listen(): Promise<void> {
    this.#deps.groupClock.attach(this.peers)
    await this.peers.start()
    await this.server.listen()
    await this.metrics?.listen()
    const { options, leadership, parts } = this.#deps
    if (options.healthCheckPort === undefined) return
    this.#healthListener = await listenForHealthChecks({
      listeners: this.listeners,
      host: options.bindAddress,
      port: options.healthCheckPort,
      sockets: parts.healthSockets ?? nodeSockets,
      onConnection: (remoteHost) => {
        if (options.stableAddress !== undefined) this.balancerChecks.add(remoteHost)
      },
      checks: new Map([
        ['/health', this.#deps.isInService],
        ['/leader', () => leadership.isServing],
      ]),
    })
  }

  /**
   * Sends this node's clients to another one, or stops doing so. The remoting port stays open, because it forwards
   * requests and serves diagnostics. Its clients are disconnected once if they can reach another node at the same
   * address.
   */
  setShedding(isShedding: boolean): void {
    if (isShedding === this.listeners.isShedding) return
    this.listeners.setShedding(isShedding)
    if (!isShedding || this.#deps.options.stableAddress === undefined) return
    const connections = [...this.server.connections]
    for (const connection of connections) connection.drain()
    this.#deps.parts.clock.after(SHED_GRACE_MS, () => {
      for (const connection of connections) connection.close('this node is unfit')
    })
  }

  /**
   * Before a graceful stop behind a stable address: gives the clients `withinMs` to move to another node. This node
   * still forwards their requests, including those that have waited for its successor. It also still passes its health
   * check, because a balancer would otherwise cut the connections with their requests in flight.
   */
  async sendClientsAway(withinMs: number): Promise<void> {
    const { clock } = this.#deps.parts
    const deadlineMs = clock.monotonicMs() + withinMs
    this.server.stopListening()
    this.dispatcher.sendClientsAway()
    while (this.server.connections.size > 0 && clock.monotonicMs() < deadlineMs) await sleep(clock, SEND_AWAY_POLL_MS)
    for (const connection of this.server.connections) connection.drain()
  }

  /** Updates the peer connections after a membership change. */
  membersChanged(current: MembershipEntry, committed: MembershipEntry): void {
    const { options, parts } = this.#deps
    const wasDisplaced = this.#addresses.isDisplaced
    this.#link(this.#addresses.membersChanged(current, committed))
    if (this.#addresses.isDisplaced && !wasDisplaced) {
      parts.log.warn(
        { recorded: this.#addresses.recorded(options.nodeId) },
        'the log has another address for this node than dLegerPeers, so it dials its peers as dLegerPeers lists them; ' +
          'record each new address with raftmq member move --broker GROUP --id NODE --address ADDRESS, and give a copy of a group its own name servers',
      )
    }
    this.#deps.groupClock.votersChanged(current.membership.voters)
  }

  /** See `PeerAddresses.isGroupDisplaced`. */
  get isGroupDisplaced(): boolean {
    return this.#addresses.isGroupDisplaced
  }

  /** Overrides the address of `peer`. Used when a slave discovers its master. */
  dial(peer: string, address: PeerAddress): void {
    this.#link(this.#addresses.dial(peer, address))
  }

  #link(members: PeerMembers | undefined): void {
    if (members !== undefined) this.peers.setMembers(members)
  }

  async close(graceMs: number): Promise<void> {
    this.#deps.groupClock.close()
    this.#arrivals.close()
    this.forwarder.close()
    this.dispatcher.close()
    this.retrier.close()
    this.clients.close()
    await Promise.all([this.#healthListener?.close(), this.server.close(graceMs)])
    await Promise.all([this.threads?.pool.stop(), this.metrics?.close()])
    this.client.close()
    this.namesrvProbe.close()
    await this.peers.close()
  }

  /**
   * Nodes exchange their view of the leader, so that recovering nodes can forward requests and changes propagate
   * immediately.
   */
  #shareViews(): void {
    const { peers, locator, relay, clients } = this
    const { leadership, options } = this.#deps
    peers.handle(VIEW_METHOD, (from, meta) => {
      const view = fromPeer(isLeaderView, meta, 'leader view')
      locator.learn(from, view)
      relay.leaderChanged()
      if (view.leader === from) relay.reportAll(from)
      return Promise.resolve({ meta: null })
    })
    const localView = (): LeaderView => {
      const { view } = leadership
      // Do not advertise a leader as a forwarding target until it is ready.
      return view.leader === options.nodeId && !leadership.isServing ? { ...view, leader: null } : view
    }
    leadership.onChange(() => {
      locator.learn(options.nodeId, localView())
      relay.leaderChanged()
      for (const peer of peers.ids) peers.notify(peer, VIEW_METHOD, localView())
    })
    peers.onOpened((peer) => {
      peers.notify(peer, VIEW_METHOD, localView())
      relay.reportAll(peer)
    })
    peers.onLost((peer) => {
      locator.forget(peer)
      clients.nodeLost(peer)
    })
  }
}

function peersOf(deps: NodeNetworkDeps, listeners: Listeners, addresses: PeerAddresses): Peers {
  const { options } = deps
  const { clock, log, sockets = nodeSockets, peerSockets = sockets, clusterSecret: secret } = deps.parts
  return new Peers({
    identity: () => ({
      ...deps.identity(),
      peerAddress: addresses.own,
      maxUnflushedBytes: options.maxUnflushedBytes,
      nowMs: deps.groupClock.local.nowMs(),
    }),
    addresses: addresses.configured,
    hasRoute: (peer, advertised) => addresses.hasRoute(peer, advertised),
    recordedAddress: (peer) => addresses.recorded(peer),
    listen: options.peerListen,
    auth: secret === undefined ? undefined : { secret, isRequired: options.raftPeerSecretRequired },
    network: streamPeerNetwork({
      listeners,
      sockets: peerSockets,
      clock,
      limits: PEER_SOCKET_LIMITS,
      authenticates: authenticatesPeers(options, deps.parts),
    }),
    clock: deps.groupClock.local,
    log,
    link: { ...LINK_OPTIONS, maxInFlight: PEER_REQUESTS_MAX },
  })
}

function clientServerOf(
  { options, parts }: NodeNetworkDeps,
  listeners: Listeners,
  { router, refuse }: RequestDispatcher,
  threads: NodeThreads | undefined,
): RemotingServer {
  const { clock, log, sockets = nodeSockets, openFilesMax } = parts
  const connectionsMax = remotingConnectionsMax(options, openFilesMax)
  if (connectionsMax < CONNECTIONS_MAX) {
    log.warn(
      { openFilesMax, clients: connectionsMax },
      'the open file limit (ulimit -n) is low, reducing the maximum number of client connections',
    )
  }
  return new RemotingServer({
    host: options.bindAddress,
    port: options.listenPort,
    sidePort:
      options.vipChannel && options.listenPort > VIP_PORT_OFFSET ? options.listenPort - VIP_PORT_OFFSET : undefined,
    router,
    clock,
    log,
    sockets,
    connectionsMax,
    listeners,
    overload: sendOverload(options, parts.clientTap?.isRecording === true ? () => undefined : refuse),
    ...clientPortLimits(options),
    ...threads?.clientPort,
  })
}

function metricsServerOf({ options, parts }: NodeNetworkDeps, listeners: Listeners): MetricsServer | undefined {
  if (options.metricsExporterType !== 'PROM') return undefined
  const { metricsPromExporterHost: host, metricsPromExporterPort: port, metricsPromExporterToken: token } = options
  const binding = host === undefined ? { host: options.brokerIP1, fallbackHost: options.bindAddress } : { host }
  const sockets = parts.metricsSockets ?? parts.sockets ?? nodeSockets
  return new MetricsServer({ ...binding, port, token, listeners, sockets, log: parts.log })
}
