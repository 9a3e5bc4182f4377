/** What the features above the foundation are built on (docs/internals/adding-a-feature.md). */
import type { Auditor } from './audit/auditor.ts'
import type { Acls } from './auth/acls.ts'
import type { Authorizer } from './auth/authorizer.ts'
import type { StoredCredentials } from './auth/stored-credentials.ts'
import type { Users } from './auth/users.ts'
import type { BackupStores } from './backup-stores/table.ts'
import type { Base } from './base/base.ts'
import type { BrokerGroups } from './cluster/broker-groups.ts'
import type { ClusterState } from './cluster/cluster-state.ts'
import type { Cluster } from './cluster/cluster.ts'
import type { FlushBarrier } from './cluster/flush-barrier.ts'
import type { LeaderLocator } from './group/leader-locator.ts'
import type { Members } from './group/members.ts'
import type { LogHolds } from './maintenance/log-holds.ts'
import type { AutoCreate } from './metadata/auto-create.ts'
import type { Namespaces } from './metadata/namespaces.ts'
import type { RetentionPolicy } from './metadata/topic-limits.ts'
import type { ConsumerProgress } from './progress/consumer-progress.ts'
import type { ReaderHolds } from './progress/reader-holds.ts'
import type { DeliveryThrottle } from './quotas/delivery-throttle.ts'
import type { WriteThrottle } from './quotas/write-throttle.ts'
import type { QueueCopier } from './replication/queue-copier.ts'
import type { ClientRelay } from './sessions/client-relay.ts'
import type { ClientSessions } from './sessions/client-sessions.ts'
import type { Clients } from './sessions/clients.ts'
import type { GroupSettings } from './settings/group-settings.ts'
import type { BrokerStats } from './stats/broker-stats.ts'
import type { Tickets } from './tickets/tickets.ts'

/** The parts of an open node that features of the foundation define, and that `Base` therefore cannot name. */
export interface GroupParts {
  readonly flushBarrier: FlushBarrier
  readonly members: Members
  readonly locator: LeaderLocator
  readonly clients: Clients
  readonly relay: ClientRelay
}

/**
 * The dependencies of every service and handler above the foundation. They extend this type, and list only what they
 * take from other features. Retention and the group's services are not part of it, because they are built later than
 * most features. Tables exist before the node is open, and get `TableDeps` instead.
 */
export interface Foundation extends Base, GroupParts {
  // Tables.
  readonly users: Users
  readonly acls: Acls
  readonly brokerGroups: BrokerGroups
  readonly clusterState: ClusterState
  readonly backupStores: BackupStores

  // Extension points.
  readonly logHolds: LogHolds

  // Services.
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
