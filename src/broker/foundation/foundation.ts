/** What the features above the foundation are built on (docs/internals/adding-a-feature.md). */
import type { Histogram } from '../../lib/histogram.ts'
import type { Random } from '../../lib/prng.ts'
import type { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { Replica } from '../../raft/driver/replica.ts'
import type { MessageStore, TimerIndex } from '../../store/index.ts'
import type { BrokerApi } from './api/broker-api.ts'
import type { BasicDeps, Declared, TableDeps } from './api/feature.ts'
import type { OtherGroups } from './api/other-groups.ts'
import type { Auditor } from './audit/auditor.ts'
import type { Acls } from './auth/acls.ts'
import type { Authorizer } from './auth/authorizer.ts'
import type { StoredCredentials } from './auth/stored-credentials.ts'
import type { Users } from './auth/users.ts'
import type { BackupStores } from './backup-stores/table.ts'
import type { BrokerGroups } from './cluster/broker-groups.ts'
import type { ClusterState } from './cluster/cluster-state.ts'
import type { Cluster } from './cluster/cluster.ts'
import type { FlushBarrier } from './cluster/flush-barrier.ts'
import type { BrokerIdentity } from './common/identity.ts'
import type { ResponseBacklog } from './common/ports.ts'
import type { LiveConfiguration } from './config/live-configuration.ts'
import type { BrokerOptions } from './config/options.ts'
import type { LeaderLocator } from './group/leader-locator.ts'
import type { Members } from './group/members.ts'
import type { LeaseSilences } from './leases/silences.ts'
import type { Ledger } from './limits/ledger.ts'
import type { RegistryBudgets } from './limits/registries.ts'
import type { RowOwners } from './limits/row-owners.ts'
import type { LogHolds } from './maintenance/log-holds.ts'
import type { AutoCreate } from './metadata/auto-create.ts'
import type { ConsumerOffsets } from './metadata/consumer-offsets.ts'
import type { FeatureLevel } from './metadata/feature-level.ts'
import type { GroupForbidden } from './metadata/group-forbidden.ts'
import type { GroupMode } from './metadata/group-mode.ts'
import type { LogStartTable } from './metadata/log-start-table.ts'
import type { Losses } from './metadata/losses.ts'
import type { MovedOffsets } from './metadata/moved-offsets.ts'
import type { Namespaces } from './metadata/namespaces.ts'
import type { QueueFloors } from './metadata/queue-floors.ts'
import type { QueueLocations } from './metadata/queue-locations.ts'
import type { QueueLocks } from './metadata/queue-locks.ts'
import type { RequestModes } from './metadata/request-modes.ts'
import type { SubscriptionGroups } from './metadata/subscription-groups.ts'
import type { TopicDependents } from './metadata/topic-dependents.ts'
import type { RetentionPolicy } from './metadata/topic-limits.ts'
import type { Topics } from './metadata/topics.ts'
import type { Peers } from './peers/peers.ts'
import type { ConsumerProgress } from './progress/consumer-progress.ts'
import type { ReaderHolds } from './progress/reader-holds.ts'
import type { DeliveryThrottle } from './quotas/delivery-throttle.ts'
import type { WriteThrottle } from './quotas/write-throttle.ts'
import type { Leadership } from './replication/leadership.ts'
import type { Draft } from './replication/proposal-flight.ts'
import type { QueueCopier } from './replication/queue-copier.ts'
import type { QueueCounters } from './replication/queue-counters.ts'
import type { SlaveAcks } from './replication/slave-acks.ts'
import type { StateMachine } from './replication/state-machine.ts'
import type { ClientRelay } from './sessions/client-relay.ts'
import type { ClientSessions } from './sessions/client-sessions.ts'
import type { Clients } from './sessions/clients.ts'
import type { GroupSettings } from './settings/group-settings.ts'
import type { BrokerStats } from './stats/broker-stats.ts'
import type { Tasks } from './tasks/tasks.ts'
import type { Tickets } from './tickets/tickets.ts'

/** The parts of an open node, which exist before any service. */
export interface NodeParts
  extends Pick<BasicDeps, 'proposals' | 'clock' | 'log'>,
    Pick<TableDeps, 'isQueueClosed' | 'isFenced'> {
  /** Live options: some values change at run time. */
  readonly options: BrokerOptions
  readonly configuration: LiveConfiguration
  readonly identity: BrokerIdentity
  readonly random: Random
  /** Returns a new `UNIQ_KEY`. */
  readonly uniqueId: () => string
  readonly warnings: RateLimitedLogger
  /** Stops the node after a disk failure or a violated invariant. */
  readonly fatal: (error: Error) => void

  readonly leadership: Leadership
  readonly replica: Replica<Draft>
  readonly machine: StateMachine
  readonly flushBarrier: FlushBarrier
  readonly counters: QueueCounters
  readonly members: Members
  /** Present on a SYNC_MASTER. */
  readonly slaveAcks: SlaveAcks | undefined
  readonly latencies: { readonly commit: Histogram; readonly fsync: Histogram }

  readonly store: MessageStore
  readonly timerIndex: TimerIndex
  readonly ledger: Ledger
  readonly owners: RowOwners
  /** The budgets of what clients make this node hold in memory only. */
  readonly budgets: RegistryBudgets

  readonly peers: Peers
  /** Executes an operation here or on the leader, in one attempt. */
  readonly forwarder: BrokerApi
  readonly locator: LeaderLocator
  readonly clients: Clients
  readonly relay: ClientRelay
  readonly responses: ResponseBacklog
  readonly otherGroups: OtherGroups
  readonly nameServers: () => readonly string[]
}

/**
 * The dependencies of every service and handler above the foundation. They extend this type, and list only what they
 * take from other features. Retention and the group's services are not part of it, because they are built later than
 * most features. Tables exist before the node is open, and get `TableDeps` instead.
 */
export interface Foundation extends BasicDeps, NodeParts {
  readonly declared: Declared

  // Tables.
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly offsets: ConsumerOffsets
  readonly movedOffsets: MovedOffsets
  readonly forbidden: GroupForbidden
  readonly requestModes: RequestModes
  readonly locks: QueueLocks
  readonly users: Users
  readonly acls: Acls
  readonly brokerGroups: BrokerGroups
  readonly clusterState: ClusterState
  readonly featureLevel: FeatureLevel
  readonly mode: GroupMode
  readonly losses: Losses
  readonly logStart: LogStartTable
  readonly leaseSilences: LeaseSilences
  readonly backupStores: BackupStores

  // Extension points.
  readonly queueLocations: QueueLocations
  readonly queueFloors: QueueFloors
  readonly topicDependents: TopicDependents
  readonly logHolds: LogHolds

  // Services.
  readonly tasks: Tasks
  readonly groupSettings: GroupSettings
  readonly autoCreate: AutoCreate
  readonly namespaces: Namespaces
  readonly retentionPolicy: RetentionPolicy
  readonly cluster: Cluster
  readonly queueCopier: QueueCopier
  readonly stats: BrokerStats
  readonly authorizer: Authorizer
  readonly storedCredentials: StoredCredentials
  readonly auditor: Auditor
  readonly tickets: Tickets
  readonly throttle: WriteThrottle
  readonly deliveryThrottle: DeliveryThrottle
  readonly sessions: ClientSessions
  readonly progress: ConsumerProgress
  readonly readerHolds: ReaderHolds
}
