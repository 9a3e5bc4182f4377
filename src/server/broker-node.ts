/**
 * A broker node. Creates its components and starts and stops them in order.
 *
 * - Start: lock the data directory, open the ports (requests are forwarded), open the log, tables and queues, start
 *   Raft, register with name servers.
 * - Stop: transfer leadership, unregister, complete in-flight requests, flush, unlock the data directory.
 */
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../domain/feature-levels.ts'
import type { Operation } from '../broker/foundation/api/operation.ts'
import { createTables, type Tables } from '../broker/features.ts'
import type { ReplicatedState } from '../broker/foundation/node/replicated-state.ts'
import { operationsOf } from '../broker/foundation/node/running-features.ts'
import { publicOperationsRoute } from '../gateway/remoting/public-operations.ts'
import { sleep } from '../lib/clock.ts'
import { brokerError } from '../broker/foundation/common/errors.ts'
import { errorMessage, formatErrorForLog, toError } from '../lib/errors.ts'
import type { Command } from '../broker/foundation/common/ports.ts'
import { membersOf } from '../raft/membership/memberships.ts'
import { ProvingClient } from '../remoting/node-proof.ts'
import { isModeCommand } from '../broker/foundation/metadata/group-mode.ts'
import { Leadership } from '../broker/foundation/replication/leadership.ts'
import type { KnownLeader } from '../broker/foundation/group/leader-locator.ts'
import { GroupClock } from '../broker/foundation/peers/group-clock.ts'
import { isNameMismatch } from '../broker/foundation/peers/peer-handshake.ts'
import { type RegistryBudgets, registryBudgets } from '../broker/foundation/limits/registries.ts'
import { advertisedRole } from './advertised-role.ts'
import { MetadataInit } from './metadata-init.ts'
import { NamesrvRegistration } from './namesrv-registration.ts'
import { NodeCore } from './node-core.ts'
import { NodeNetwork, type NodeParts } from './node-network.ts'
import { type NodeServices, startServices } from './node-services.ts'
import { archiveDamaged, openDataDirectory, openNodeState, type NodeState } from './node-state.ts'
import { selfOf } from './register-request.ts'
import type { LiveConfiguration } from '../broker/foundation/config/live-configuration.ts'
import { MASTER_NODE_ID, type BrokerOptions } from '../broker/foundation/config/options.ts'
import { controlsAccess } from '../broker/foundation/config/options-access.ts'
import { type Address } from '../broker/foundation/config/options-values.ts'
import { type BrokerStatus, featuresOf, namesrvsOf, type RunningBroker } from './running-broker.ts'
import type { AppliedEntry } from '../broker/foundation/replication/state-machine.ts'
import { type DataDirectory, isDamage } from '../store/index.ts'
import { AuthThrottle } from '../net/auth-throttle.ts'
import { AccessCheck } from '../gateway/remoting/access-check.ts'
import type { BrokerApi } from '../broker/foundation/api/broker-api.ts'
import type { ClusterApi } from '../gateway/routing/cluster-api.ts'
import { ClusterAccess } from './cluster-access.ts'
import { ProtocolGateways } from './protocol-gateways.ts'

const RESYNC_LEADER_WAIT_MS = 10_000
const RESYNC_POLL_MS = 50
const DRAIN_MS = 1_000
const RETRY_REGISTRATION_MS = 500

export class BrokerNode implements RunningBroker {
  readonly #configuration: LiveConfiguration
  /** Live options: some values change at run time. */
  readonly #options: BrokerOptions
  /** The host's parts, with a clock that has the group's time. */
  readonly #parts: NodeParts
  readonly #groupClock: GroupClock
  readonly #leadership: Leadership
  /**
   * The tables are empty until recovery. They are created with the node because their ledger also covers the listeners'
   * registries.
   */
  readonly #replicated: ReplicatedState<Tables>
  readonly #operations: ReadonlyMap<string, Operation>
  readonly #budgets: RegistryBudgets
  readonly #network: NodeNetwork
  readonly #clusterAccess: ClusterAccess
  readonly #ended = Promise.withResolvers<Error | undefined>()
  readonly #gateways: ProtocolGateways
  #directory: DataDirectory | undefined
  #state: NodeState | undefined
  #core: NodeCore | undefined
  #services: NodeServices | undefined
  #metadataInit: MetadataInit | undefined
  #registration: NamesrvRegistration | undefined
  #accessCheck: AccessCheck | undefined
  #closing: Promise<void> | undefined
  /** The index after which this node's committed entries diverge from the group's log. */
  #divergedAfter: number | undefined
  #loggedRole = ''
  #publishedStatus = ''

  constructor(configuration: LiveConfiguration, hostParts: NodeParts) {
    this.#configuration = configuration
    const { options } = configuration
    this.#options = options
    const groupClock = new GroupClock({
      local: hostParts.clock,
      ownId: options.nodeId,
      isLeader: () => this.#core !== undefined && this.#leadership.isReady,
      log: hostParts.log,
    })
    this.#groupClock = groupClock
    const parts = { ...hostParts, clock: groupClock.clock }
    this.#parts = parts
    const incarnation = `${parts.clock.nowMs().toString(36)}-${parts.random.integer(0, 2 ** 31).toString(36)}`
    this.#leadership = new Leadership({
      readIndex: () => this.#openCore().replica.readIndex(),
      whenApplied: (index) => this.#openCore().machine.whenApplied(index),
      sendsApplied: () => this.#openCore().ownSends.applied(),
      lacksDescriptors: () =>
        this.#state?.lacksDescriptors === true ||
        this.#services?.provided.group.fitness.unfitMembers.some(({ cause }) => cause === 'descriptors') === true,
      isSlave: options.role === 'slave',
      clock: parts.clock,
      electionTimeoutMaxMs: options.raftElectionTimeoutMaxMs,
    })
    const replicated = this.#newTables()
    this.#replicated = replicated
    const { quotas, featureLevel } = replicated.tables
    const operations = operationsOf(featuresOf(parts))
    this.#operations = operations
    const budgets = registryBudgets(replicated.ledger, options)
    this.#budgets = budgets
    // Administrators are exempt from connection quotas, so that they can always connect to lift one.
    const connectionLimitOf = (username: string): number =>
      this.#core === undefined || replicated.isAdministrator(username)
        ? Infinity
        : quotas.limitOf('user', username, 'connections')
    this.#network = new NodeNetwork({
      connectionLimitOf,
      budgets,
      options,
      parts,
      groupClock,
      identity: () => ({
        group: options.dLegerGroup,
        brokerName: options.brokerName,
        brokerClusterName: options.brokerClusterName,
        id: options.nodeId,
        clusterId: this.#directory?.clusterId ?? undefined,
        incarnation,
        featureLevel: Math.max(featureLevel.current, this.#directory?.featureLevel ?? 0, MINIMUM_LEVEL),
        supportedLevel: featureLevel.supported,
      }),
      operations,
      leadership: this.#leadership,
      isDiskFull: () => this.status.isDiskFull,
      isInService: () => this.isHealthy,
      accessCheck: () => this.#currentAccessCheck,
    })
    this.#clusterAccess = new ClusterAccess({
      connectionLimitOf,
      budgets,
      options,
      parts,
      network: this.#network,
      operations,
      leadership: this.#leadership,
      accessCheck: () => this.#currentAccessCheck,
    })
    const { threads, locator } = this.#network
    const users = { connectionLimitOf, isAdministrator: (username: string) => replicated.isAdministrator(username) }
    this.#gateways = new ProtocolGateways(
      threads && (() => threads.proxyPorts({ broker: this.#clusterAccess.ownGroup, operations, locator, users })),
    )
  }

  get listenAddress(): RunningBroker['listenAddress'] {
    return { host: this.#options.bindAddress, port: this.#network.server.port }
  }

  get api(): BrokerApi {
    return this.#network.api
  }

  /** For gateways that serve the topics of every group. */
  get cluster(): ClusterApi {
    return this.#clusterAccess.cluster
  }

  get status(): BrokerStatus {
    const { role, term, leader } = this.#leadership.view
    const isReady =
      role === 'leader'
        ? this.#isRemovedFromCluster ||
          ((this.#isInitialized || this.#leadership.isReadOnly) && this.#registration?.isConfirmed === true)
        : this.#core !== undefined && this.#network.locator.current() !== undefined
    const mode = (this.#core && this.#replicated.tables.mode.current) ?? null
    return { role, term, leader, isReady, mode, isDiskFull: this.#state?.isDiskFull ?? false }
  }

  /** Undefined on a stale node, which may not know that a password has been replaced. */
  get #currentAccessCheck(): AccessCheck | undefined {
    return this.#leadership.isStale ? undefined : this.#accessCheck
  }

  get #isInitialized(): boolean {
    return this.#metadataInit?.isDone === true && this.#services?.provided.cluster.isServing === true
  }

  get #isRemovedFromCluster(): boolean {
    return this.#services?.provided.cluster.ownState === 'removed'
  }

  get isHealthy(): boolean {
    return this.#services?.provided.group.fitness.isInService === true
  }

  get ended(): Promise<Error | undefined> {
    return this.#ended.promise
  }

  /** Slaves only: sets the address used to connect to the master. */
  dialMaster(address: Address): void {
    this.#network.dial(MASTER_NODE_ID, address)
  }

  /** Slaves only: whether the master is known and reachable. */
  get hasMaster(): boolean {
    return this.#leadership.view.leader !== null && this.#network.peers.isReachable(MASTER_NODE_ID)
  }

  get id(): string {
    return this.#options.nodeId
  }

  get clusterId(): string | null {
    return this.#directory?.clusterId ?? null
  }

  async start(): Promise<void> {
    this.#directory = await openDataDirectory(this.#options, this.#parts)
    try {
      // Loading the gateways' modules blocks the event loop, so do it before the peer port opens.
      await this.#gateways.load(this.#options, this.#parts, () => this.cluster, this.#budgets, this.#network.listeners)
      await this.#network.start()
      await this.#gateways.listen()
      this.#state = await openNodeState(this.#directory, {
        options: this.#options,
        parts: this.#parts,
        tables: this.#replicated,
        onDiskFull: (full) => this.#diskFull(full),
        onCorruption: ({ first, last }) =>
          this.#parts.log.error({ first, last }, 'corrupt log entries detected, requesting a copy from a peer'),
        fatal: (error) => this.#fatal(error),
      })
      this.#build(this.#directory, this.#state)
      void this.#network.threads?.pool.failed.then((error) => this.#fatal(error))
    } catch (error) {
      const leader = isDamage(error) ? await this.#leaderToResyncFrom() : undefined
      await this.#gateways.close()
      this.#clusterAccess.close()
      await this.#network.close(0)
      await this.#state?.abandon()
      try {
        if (leader !== undefined) await archiveDamaged(this.#directory, this.#options)
      } finally {
        await this.#directory.close()
      }
      if (leader === undefined) throw error
      const message =
        'the data directory is damaged: moving it to archive/, which you can delete later, and resyncing from the leader'
      this.#parts.log.error({ leader: leader.id, reason: errorMessage(error) }, message)
      throw brokerError('BROKER_LOG_DIVERGED', message)
    }
  }

  /**
   * Waits briefly for a leader from which a damaged node can resync. A leader that was elected without this node has
   * every committed entry. Without such a leader, this log may be the only copy. Resyncing forgets this node's vote and
   * acknowledgements, which is safe because it cannot vote until it has caught up.
   */
  async #leaderToResyncFrom(): Promise<KnownLeader | undefined> {
    const { peers, locator } = this.#network
    const waitMs = this.#options.role !== 'slave' && peers.ids.length > 0 ? RESYNC_LEADER_WAIT_MS : 0
    for (let waitedMs = 0; waitedMs < waitMs && locator.current() === undefined; waitedMs += RESYNC_POLL_MS) {
      await sleep(this.#parts.clock, RESYNC_POLL_MS)
    }
    return locator.current()
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close(undefined))
  }

  kill(): void {
    if (this.#closing !== undefined) return
    this.#closing = this.#abandon(undefined)
  }

  #newTables(): ReplicatedState<Tables> {
    const context: Parameters<typeof createTables>[0] = {
      options: this.#options,
      clock: this.#parts.clock,
      isAdminAccount: (name) => this.#parts.plainAcl?.current.account(name)?.isAdmin === true,
      proposals: { commandWithRecords: (...entry) => this.#openCore().proposals.commandWithRecords(...entry) },
      timerIndex: () => this.#state?.timers,
      deletingTopic: (topic) => this.#services?.deletingTopic(topic),
      topicDeleted: (topic, index) => this.#state?.store.deleteTopic(topic, index),
    }
    return createTables(context, featuresOf(this.#parts))
  }

  #build(directory: DataDirectory, state: NodeState): void {
    const replicated = this.#replicated
    const { tables } = replicated
    this.#parts.onOwners?.(replicated.owners)
    const { clock, log } = this.#parts
    const leadership = this.#leadership
    const options = this.#options
    const network = this.#network
    this.#groupClock.logOpened(state.log.end.timestampMs)
    const core = new NodeCore({
      options,
      parts: this.#parts,
      state,
      replicated,
      network,
      leadership,
      applied: (entry, command) => this.#applied(entry, command),
      removed: () => this.#removed(),
      diverged: (index) => {
        this.#divergedAfter = index
      },
      batchApplied: () => {
        for (const { topic, queueId, nextQueueOffset } of state.store.takeTouched()) {
          this.#services?.arrived(topic, queueId, nextQueueOffset)
        }
        for (const { name, next, topic } of state.store.logical.takeTouched()) {
          this.#core?.counters.listed(name, next)
          this.#services?.listed(name, next, topic)
        }
      },
      fatal: (error) => this.#fatal(error),
    })
    this.#core = core
    this.#groupClock.votersChanged(core.replica.status().members.voters)
    const authThrottle = new AuthThrottle({ clock, log })
    const services = startServices({
      budgets: this.#budgets,
      authThrottle,
      localClock: this.#groupClock.local,
      options,
      parts: this.#parts,
      state,
      replicated,
      core,
      network,
      leadership,
      configuration: this.#configuration,
      gateways: this.#gateways,
      otherGroups: this.#clusterAccess.otherGroups,
      nameServerStates: () => this.#registration?.states ?? [],
      namesrvRejections: () => this.#registration?.rejections ?? [],
      fatal: (error) => this.#fatal(error),
    })
    this.#services = services
    // Assume that a member which has not connected yet has this release. Otherwise the feature level of a new group
    // would depend on the order in which its members start.
    const levelOf = (id: string): number =>
      id === options.nodeId ? tables.featureLevel.supported : (network.peers.supportedLevelOf(id) ?? LATEST_LEVEL)
    const { cluster } = services.provided
    const advertise = (): void => {
      this.#registration?.roleChanged()
      this.#publishStatus()
    }
    const metadataInit = new MetadataInit({
      tables,
      definesUsers: () => cluster.isMetadataGroup || cluster.metadataGroup === undefined,
      acceptsAnyNode: this.#parts.acceptsAnyNode,
      commonLevel: () => Math.min(...membersOf(core.replica.status().members).map(levelOf)),
      proposals: core.proposals,
      leadership,
      clock,
      log,
      options,
      done: advertise,
    })
    cluster.onServingChange(advertise)
    this.#metadataInit = metadataInit
    network.threads?.optionsChanged()
    this.#configuration.onChange(() => {
      network.threads?.optionsChanged()
      metadataInit.settingsChanged()
      this.#registration?.settingsChanged()
    })
    this.#accessCheck = controlsAccess(options) ? new AccessCheck(services.provided) : undefined
    this.#registration = this.#newRegistration(core, services)
    network.onNamesrvLost((address) => this.#registration?.connectionLost(address))
    leadership.onChange(() => this.#roleChanged(directory))
    network.locator.onChange(() => this.#publishStatus())
    network.forwarder.open(services.broker)
    const relay = this.#clusterAccess.relayServer(authThrottle)
    network.dispatcher.open(
      [publicOperationsRoute({ api: network.api, operations: this.#operations }), ...relay.routes],
      this.#accessCheck,
      (call) => relay.checkIdentity(call, 'slave'),
    )
    core.replica.setHealth({ diskFull: state.isDiskFull || state.lacksDescriptors })
    core.start()
    services.emit('start')
    // If the removal was reported during recovery, this starts a graceful shutdown.
    network.peers.onRemoved(() => this.#removed())
  }

  #newRegistration(core: NodeCore, services: NodeServices): NamesrvRegistration {
    const { options, leadership, clock, log, topics, queueLocations } = services.provided
    const network = this.#network
    return new NamesrvRegistration({
      client: new ProvingClient(network.client, this.#parts.clusterSecret),
      clock,
      log,
      self: selfOf(options),
      controlsAccess: this.#accessCheck !== undefined,
      namesrvs: namesrvsOf(options, this.#parts),
      leadership: advertisedRole(leadership, {
        isInitialized: () => this.#isInitialized,
        isSlave: options.role === 'slave',
      }),
      // A group that cannot bootstrap because of a name mismatch registers anyway, so that `raftmq status` can report
      // it.
      isComplete: () =>
        core.replica.status().isSynced ||
        (leadership.view.leader === null && network.peers.rejections.some(({ reason }) => isNameMismatch(reason))),
      isWithdrawn: () => this.#isRemovedFromCluster,
      // A displaced group may be a copy of a running one, so it registers under another log id. Under the original's
      // id, the copy would take over the original's routes as soon as it had a higher term.
      logId: () => (network.isGroupDisplaced ? `${core.replica.clusterId}-moved` : core.replica.clusterId),
      topics,
      queueLocations,
      otherQueues: services.provided.otherQueues,
      changed: () => this.#publishStatus(),
      onLeaderRegistered: () => services.emit('leaderRegistered'),
      options: {
        periodMs: options.registerNameServerPeriod,
        timeoutMs: options.registerBrokerTimeoutMills,
        retryMs: RETRY_REGISTRATION_MS,
      },
    })
  }

  #roleChanged(directory: DataDirectory): void {
    this.#logRole()
    const { clusterId } = this.#openCore().replica
    if (clusterId !== null && directory.clusterId === null) {
      this.#state?.join(clusterId).catch((error: unknown) => this.#fatal(toError(error)))
    }
    this.#metadataInit?.roleChanged()
    this.#services?.emit('roleChanged')
    this.#registration?.roleChanged()
    this.#publishStatus()
  }

  #logRole(): void {
    const { role, term, leader } = this.#leadership.view
    const text = `${role} ${term} ${leader ?? ''}`
    if (text === this.#loggedRole) return
    this.#loggedRole = text
    this.#parts.log.info({ role, term, leader }, 'role changed')
  }

  #applied({ id }: AppliedEntry, command: Command | undefined): void {
    this.#services?.applied(id.term, command)
    if (command === undefined) return
    if (isModeCommand(command)) this.#publishStatus()
    if (command.table === 'topics') this.#registration?.topicChanged(this.#replicated.tables.topics.namesIn(command))
  }

  #diskFull(full: boolean): void {
    const problem =
      this.#state?.lacksDescriptors === true
        ? 'out of file descriptors: this node rejects writes until connections or files are closed'
        : 'disk full: this node rejects writes until space is freed'
    this.#parts.log.warn({}, full ? problem : 'this node can write again')
    this.#core?.replica.setHealth({ diskFull: full })
    this.#publishStatus()
  }

  /** Publishes the status at the end of the event loop turn, if it changed. */
  #publishStatus(): void {
    this.#parts.clock.endOfTurn(() => {
      const { status } = this
      const text = JSON.stringify(status)
      if (text === this.#publishedStatus) return
      this.#publishedStatus = text
      this.#parts.onStatus?.(status)
    })
  }

  /** This node was removed from the group. Completes pending requests and shuts down. */
  #removed(): void {
    if (this.#closing !== undefined) return
    const { nodeId, dLegerGroup } = this.#options
    const reason = brokerError(
      'BROKER_REMOVED',
      `${nodeId} was permanently removed from ${dLegerGroup} and is shutting down`,
    )
    this.#parts.log.warn({}, reason.message)
    // No caller awaits this promise, so a shutdown error is reported through `ended`.
    this.#closing = this.#close(reason).catch((error: unknown) => {
      this.#parts.log.error({ reason: errorMessage(error) }, 'graceful shutdown failed')
      return this.#abandon(toError(error))
    })
  }

  async #close(reason: Error | undefined): Promise<void> {
    await this.#services?.leave()
    await Promise.all([this.#gateways.close(DRAIN_MS), this.#sendClientsAway()])
    await this.#core?.stop()
    await this.#registration?.close()
    // With a stable address, close the port and then end the held polls, so that consumers repeat them on another node
    // at once.
    const closingEarly = this.#options.stableAddress && this.#network.close(DRAIN_MS)
    if (closingEarly !== undefined) this.#services?.provided.polls.wakeAll(undefined, false)
    await this.#services?.close()
    await (closingEarly ?? this.#network.close(DRAIN_MS))
    this.#clusterAccess.close()
    await this.#state?.close()
    await this.#directory?.close()
    this.#ended.resolve(reason)
  }

  async #sendClientsAway(): Promise<void> {
    // A node that still leads has found no successor, so its clients have nowhere to go.
    if (this.#options.stableAddress === undefined || this.#leadership.isReady) return
    // A preferred leader would otherwise get the leadership back in this time.
    this.#core?.replica.setHealth({ avoidsLeadership: true })
    await this.#network.sendClientsAway(DRAIN_MS)
  }

  /** Stops after a disk failure or an invariant violation, without further responses or writes. */
  #fatal(error: Error): void {
    if (this.#closing !== undefined) return
    this.#parts.log.error({ reason: formatErrorForLog(error) }, 'fatal error, stopping this node')
    this.#closing = this.#abandon(error)
  }

  async #abandon(error: Error | undefined): Promise<void> {
    const gateways = this.#gateways.close()
    this.#clusterAccess.close()
    this.#registration?.abandon()
    const services = this.#services?.close()
    const network = this.#network.close(0)
    await this.#core?.stop().catch(() => undefined)
    await Promise.allSettled([gateways, services, network])
    const failure = await this.#state?.archiveDiverged(this.#divergedAfter).catch(toError)
    await this.#state?.abandon().catch(() => undefined)
    await this.#directory?.close().catch(() => undefined)
    this.#ended.resolve(failure ?? error)
  }

  #openCore(): NodeCore {
    if (this.#core === undefined) throw new Error('the node is not open yet')
    return this.#core
  }
}
