/** Wires up the services between the request handlers and the replication core. */
import { Backups } from '../broker/admin/backups.ts'
import { Admission } from '../broker/replication/admission.ts'
import type { AutoCreate } from '../broker/metadata/auto-create.ts'
import { ClientServices } from '../broker/consume/client-services.ts'
import { FollowerResets } from '../broker/consume/follower-resets.ts'
import { OffsetInheritance, type OffsetInheritanceDeps } from '../broker/consume/offset-inheritance.ts'
import { GroupReader } from '../broker/consume/group-reader.ts'
import { ThreadSandbox } from '../filter/script/thread-sandbox.ts'
import type { RegistryBudgets } from '../broker/limits/registries.ts'
import { identityOf, masterHostLookup } from './node-identity.ts'
import type { Leadership } from '../broker/replication/leadership.ts'
import type { Command } from '../broker/common/ports.ts'
import type { NodeCore } from './node-core.ts'
import type { NodeNetwork } from './node-network.ts'
import type { NodeState } from './node-state.ts'
import type { LiveConfiguration } from '../broker/config/live-configuration.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import { MqttServices } from '../broker/mqtt/mqtt-services.ts'
import { MQTT_TOPIC } from '../message/topic-name.ts'
import { WritePath } from '../broker/produce/write-path.ts'
import { PopServices } from '../broker/pop/pop-services.ts'
import { TopicQueues } from '../broker/consume/topic-queues.ts'
import { metricsText } from '../broker/metrics/broker-metrics.ts'
import { deletedTopic } from '../broker/replication/deleted-topic.ts'
import { isOnlyCopy } from '../broker/maintenance/sole-replica.ts'
import { LostEntries } from '../broker/maintenance/lost-entries.ts'
import { RetentionService } from '../broker/maintenance/retention-service.ts'
import { CorruptionRepair } from '../broker/maintenance/corruption-repair.ts'
import { CorruptMessages } from '../broker/maintenance/corrupt-messages.ts'
import { ScheduleServices } from '../broker/schedule/schedule-services.ts'
import { type BrokerParts, namesrvsOf } from './running-broker.ts'
import { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { uniqueIdGenerator } from '../message/message-id.ts'
import type { AuthThrottle } from '../net/auth-throttle.ts'
import { DEFAULT_RETENTION_OPTIONS, type TouchedQueue } from '../store/index.ts'
import type { NamesrvRejections } from '../remoting/bodies/namesrv.ts'
import type { TopicConfig } from '../broker/metadata/topics.ts'
import { BrokerStats } from '../broker/stats/broker-stats.ts'
import { GroupServices } from './group-services.ts'
import type { NodeTables } from './node-tables.ts'
import type { ProtocolGateways } from './protocol-gateways.ts'
import { nodeRuntime } from './node-runtime.ts'
import type { Authorizer } from '../broker/auth/authorizer.ts'
import { LocalBroker, type LocalBrokerDeps } from '../broker/local-broker.ts'
import { handlerDeps } from './handler-deps.ts'
import { listedMaster, routeLookup, topicBrokersLookup } from '../gateway/remoting/route-lookup.ts'
import { DeliveryThrottle } from '../broker/quotas/delivery-throttle.ts'
import { Meters } from '../broker/quotas/meters.ts'
import { WriteThrottle } from '../broker/quotas/write-throttle.ts'

export interface NodeServicesDeps {
  readonly options: BrokerOptions
  readonly parts: BrokerParts
  readonly state: NodeState
  readonly tables: NodeTables
  readonly core: NodeCore
  readonly network: NodeNetwork
  readonly budgets: RegistryBudgets
  readonly leadership: Leadership
  readonly autoCreate: AutoCreate
  readonly authThrottle: AuthThrottle
  readonly authorizer: Authorizer
  readonly configuration: LiveConfiguration
  readonly namesrvRejections: () => NamesrvRejections
  readonly gateways: Pick<ProtocolGateways, 'metrics' | 'connections'>
  readonly consumersIn: OffsetInheritanceDeps['consumersIn']
  readonly fatal: (error: Error) => void
}

export class NodeServices {
  readonly #deps: NodeServicesDeps
  readonly #stats: BrokerStats
  readonly #corruptMessages: CorruptMessages
  readonly #reader: GroupReader
  readonly #inheritance: OffsetInheritance
  readonly #clients: ClientServices
  readonly #followerResets: FollowerResets | undefined
  readonly #schedule: ScheduleServices
  readonly #pop: PopServices
  readonly #group: GroupServices
  readonly #retention: RetentionService
  readonly #repair: CorruptionRepair
  readonly #backups: Backups
  readonly #mqtt: MqttServices
  readonly #admission: Admission
  readonly #meters: Meters
  readonly #throttle: WriteThrottle
  readonly #deliveryThrottle: DeliveryThrottle
  readonly #writePath: WritePath
  readonly #bootMs: number
  /** Set by `openBroker`, before any request. */
  #uniqueId = (): string => ''

  constructor(deps: NodeServicesDeps) {
    this.#deps = deps
    this.#bootMs = deps.parts.clock.nowMs()
    const { options, parts, state, tables, core, network, leadership, autoCreate } = deps
    const { clock, log: logger } = parts
    const { proposals, replica } = core
    const { peers, clients, relay } = network
    this.#stats = new BrokerStats({
      clock,
      clusterName: options.brokerClusterName,
      budget: deps.budgets.statistics,
      latencies: { commit: core.pending.commitLatency, fsync: state.slowDisk.latency },
    })
    network.onForwardFailed((error) => this.#stats.rejected(error))
    const { store } = state
    const isAlone = (): boolean => isOnlyCopy(replica.status(), peers.ids, state.log.corruptRanges())
    this.#corruptMessages = new CorruptMessages({ isOnlyCopy: isAlone, store, stats: this.#stats, clock, log: logger })
    this.#reader = new GroupReader({
      scriptFilters: tables.scriptFilters,
      store,
      corruptMessages: this.#corruptMessages,
      createSandbox: parts.createSandbox ?? (() => new ThreadSandbox(clock)),
      clock,
      log: logger,
      options,
    })
    const common = {
      ...parts,
      options,
      tables,
      proposals,
      leadership,
      autoCreate,
      store,
      stats: this.#stats,
      corruptMessages: this.#corruptMessages,
      reader: this.#reader,
      responses: network.server,
      budgets: deps.budgets,
    }
    const isElectedUncleanly = (): boolean => replica.status().electedUncleanly
    const identity = identityOf(options)
    this.#clients = new ClientServices({ ...common, clients, relay, identity, isElectedUncleanly })
    const { resets, hold } = this.#clients
    this.#followerResets =
      options.stableAddress &&
      new FollowerResets({ offsets: tables.offsets, resets, hold, peers, locator: network.locator, leadership })
    this.#schedule = new ScheduleServices({
      ...common,
      timers: state.timers,
      network,
      identity,
      authorizer: deps.authorizer,
    })
    this.#inheritance = new OffsetInheritance({
      ...common,
      brokersOf: topicBrokersLookup({ client: network.client, namesrvs: namesrvsOf(options, parts) }),
      consumersIn: deps.consumersIn,
    })
    this.#pop = new PopServices({ ...common, inheritance: this.#inheritance })
    this.#group = new GroupServices({ ...deps, commits: this.#clients.commits })
    this.#retention = new RetentionService({
      state,
      table: tables.logStart,
      proposals,
      leadership,
      peers,
      isInstallingSnapshot: () => core.isInstallingSnapshot,
      scheduleServices: this.#schedule,
      pops: this.#pop.retention,
      status: () => replica.status(),
      startMoved: () => replica.logCompacted(),
      clock,
      logger,
      fatal: deps.fatal,
      options: () => ({
        ...DEFAULT_RETENTION_OPTIONS,
        reservedMs: options.fileReservedTime * 3_600_000,
        deleteHours: options.deleteWhen,
        maxUsedRatio: options.diskMaxUsedSpaceRatio / 100,
        forceUsedRatio: options.cleanFileForciblyEnable ? options.diskSpaceCleanForciblyRatio / 100 : 1,
      }),
    })
    this.#backups = new Backups({
      openBackup: () => state.openBackup(),
      access: tables.access,
      leadership,
      identity,
      clock,
      options,
    })
    this.#admission = new Admission({
      max: options.maxWaitingSends,
      label: 'sends',
      isClosed: () => this.#retention.rejectsSends,
    })
    const warnings = new RateLimitedLogger(parts)
    const meters = (this.#meters = new Meters(tables.quotas))
    this.#throttle = new WriteThrottle({ quotas: tables.quotas, meters, clock })
    this.#deliveryThrottle = new DeliveryThrottle({ meters, peers, clock })
    this.#writePath = new WritePath({
      ...common,
      throttle: this.#throttle,
      topics: tables.topics,
      groups: tables.groups,
      locks: tables.locks,
      scheduledMessages: this.#schedule.scheduled,
      admission: this.#admission,
      deduplicator: core.deduplicator,
      slaveAcks: core.slaveAcks,
      appliedIndex: () => core.machine.appliedIndex,
      supportsBatchRecords: () => core.supportsBatchRecords(),
      uniqueId: () => this.#uniqueId(),
      identity,
      warnings,
    })
    this.#mqtt = new MqttServices({
      ...common,
      table: tables.mqtt,
      owners: tables.owners,
      topics: tables.topics,
      authorizer: deps.authorizer,
      writePath: this.#writePath,
      warnings,
      identity,
      uniqueId: () => this.#uniqueId(),
      fatal: deps.fatal,
    })
    const lost = new LostEntries({ log: state.log, store, replica, clock, logger })
    this.#repair = new CorruptionRepair({ log: state.log, lost, peers, replica, clock, logger })
  }

  /** Creates the broker that executes operations on this node, and starts serving metrics. */
  openBroker(): LocalBroker {
    const { options, parts, state, tables, core, network, leadership, autoCreate, configuration } = this.#deps
    const { clock, random } = parts
    const identity = identityOf(options)
    this.#uniqueId = uniqueIdGenerator({ clock, random, ip: identity.storeHost.ip, pid: parts.pid })
    const namesrvLookup = { client: network.client, namesrvs: namesrvsOf(options, parts) }
    const deps: LocalBrokerDeps = {
      ...handlerDeps({ tables, clients: this.#clients, schedule: this.#schedule, pop: this.#pop }),
      followerResets: this.#followerResets,
      budgets: this.#deps.budgets,
      inheritance: this.#inheritance,
      autoCreate,
      proposals: core.proposals,
      admission: this.#admission,
      mqtt: this.#mqtt,
      authorizer: this.#deps.authorizer,
      writePath: this.#writePath,
      deliveryThrottle: this.#deliveryThrottle,
      deduplicator: core.deduplicator,
      backups: this.#backups,
      stats: this.#stats,
      reader: this.#reader,
      identity,
      masterHost: masterHostLookup({
        ...parts,
        options,
        leadership,
        listedMaster: () => listedMaster(namesrvLookup, options.brokerName),
      }),
      random,
      clients: network.clients,
      relay: network.relay,
      gateways: this.#deps.gateways,
      responses: network.server,
      store: state.store,
      timerIndex: state.timers,
      topicQueues: new TopicQueues({
        lookUpRoute: routeLookup(namesrvLookup),
        topics: tables.topics,
        brokerName: options.brokerName,
        clock,
      }),
      metadataDigest: () => tables.digest(clock),
      deleteExpiredSegments: () => this.#retention.decide(true),
      leadership,
      clock,
      log: parts.log,
      options,
      configuration,
      members: core.members,
      slaves: this.#group.slaves,
      changeMode: (to) => this.#group.changeMode(to),
      transferLeadership: (to) => this.#group.transferLeadership(to),
      acceptUntrustedVotes: (voters) => core.replica.acceptUntrustedVotes(voters),
      nodeRuntime: () =>
        nodeRuntime({
          ...this.#deps,
          bootTimestampMs: this.#bootMs,
          peerRejections: network.peers.rejections,
          truncatedQueues: this.#clients.truncatedQueues,
          stats: this.#stats,
        }),
    }
    network.metrics?.serve({
      metrics: () =>
        metricsText(
          {
            ...deps,
            reader: this.#reader,
            meters: this.#meters,
            authFailures: this.#deps.authThrottle.counts,
            options,
          },
          this.#deps.gateways.metrics(),
        ),
      notReadyReason: async () => this.#rejection() ?? (await this.#group.readiness.notReadyReason()),
    })
    return new LocalBroker(deps)
  }

  /** Ignores unreachable name servers: their outage must not take every broker out of service. */
  #rejection(): string | undefined {
    const [first] = this.#deps.namesrvRejections()
    return first && `name server ${first.namesrv} rejects this node: ${first.reason}`
  }

  /** Wakes the held pull and POP requests for queues with new messages. */
  arrived(touched: readonly TouchedQueue[]): void {
    for (const { topic, queueId, next } of touched) {
      this.#clients.hold.arrived(topic, queueId, next)
      this.#pop.popHold.arrived(topic, queueId)
      if (topic === MQTT_TOPIC) this.#mqtt.arrived()
    }
  }

  /** Called after an entry of `term` is applied, with its command if it has one. */
  applied(term: number, command: Command | undefined): void {
    this.#group.applied(term, command)
    if (command === undefined) return
    this.#stats.applied(command)
    this.#meters.applied(command)
    this.#followerResets?.applied(command)
    if (command.table === 'logStart') this.#retention.apply()
    if (command.table === 'topics') this.#inheritance.wake()
    const topic = deletedTopic(command)
    if (topic === undefined) return
    this.#deps.core.counters.forgetTopic(topic)
    this.#clients.hold.wakeAll(topic)
    this.#pop.popHold.wakeAll(topic)
  }

  /** Called while applying the entry that deletes `topic`. */
  beforeTopicDeleted(topic: TopicConfig): void {
    this.#clients.beforeTopicDeleted(topic)
  }

  /** Starts the services and resumes work that a crash may have interrupted. */
  start(): void {
    this.#retention.apply()
    this.#schedule.start()
    this.#group.applyMode()
  }

  /** Called when the role, term, leader or readiness changes. */
  roleChanged(): void {
    const { role, term } = this.#deps.leadership.view
    if (role === 'leader') this.#deps.tables.locks.elected(term)
    this.#stats.roleChanged(this.#deps.leadership.view)
    if (!this.#deps.leadership.isReady) this.#throttle.releaseAll()
    this.#clients.roleChanged()
    this.#inheritance.wake()
    this.#pop.popHold.wakeAll()
    this.#mqtt.roleChanged()
    this.#group.roleChanged()
  }

  /** Called when a name server lists this node as the leader. */
  onLeaderRegistered(): void {
    this.#clients.sessions.onLeaderRegistered()
  }

  /** Completes all held pulls. */
  endPolls(): void {
    this.#clients.hold.wakeAll(undefined, false)
  }

  /** Prepares a graceful shutdown. */
  leave(): Promise<void> {
    return this.#group.leave()
  }

  async close(): Promise<void> {
    this.#throttle.releaseAll()
    this.#deliveryThrottle.close()
    this.#group.close()
    this.#repair.close()
    this.#backups.close()
    this.#schedule.close()
    this.#inheritance.close()
    this.#pop.close()
    this.#mqtt.close()
    this.#clients.close()
    this.#reader.close()
    this.#stats.close()
    await this.#retention.close()
  }
}
