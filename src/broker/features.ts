/** The features of the broker, and what a node provides to them. See docs/internals/adding-a-feature.md. */
import type { GatewayConnection } from '../domain/contracts/nodes.ts'
import type { Sandbox } from '../filter/script/sandbox.ts'
import type { Clock } from '../lib/clock.ts'
import type { Host } from '../message/record.ts'
import type { AuthThrottle } from '../net/auth-throttle.ts'
import type { NodeParts } from './foundation/base/base.ts'
import type { GroupParts } from './foundation/foundation.ts'
import { adminFeature } from './management/admin/feature.ts'
import type {
  AnyFeature,
  BasicDeps,
  Combined,
  Declared,
  TableDeps,
  Wired,
  ForbiddenUses,
} from './foundation/api/feature.ts'
import { auditFeature } from './foundation/audit/feature.ts'
import type { AuthorizerDeps } from './foundation/auth/authorizer.ts'
import type { AccessLeaseDeps } from './foundation/auth/access-lease.ts'
import type { StoredCredentialsDeps } from './foundation/auth/stored-credentials.ts'
import { authFeature } from './foundation/auth/feature.ts'
import type { TableProposals } from './foundation/common/ports.ts'
import type { ClusterMembershipDeps } from './foundation/cluster/cluster-membership.ts'
import { clusterFeature } from './foundation/cluster/feature.ts'
import { carryFeature } from './extensions/carry/feature.ts'
import { compactionFeature } from './extensions/compaction/feature.ts'
import { broadcastingFeature } from './messaging/broadcasting/feature.ts'
import { consumeFeature } from './messaging/consume/feature.ts'
import type { OffsetInheritanceDeps } from './messaging/consume/offset-inheritance.ts'
import type { TopicQueuesDeps } from './messaging/consume/topic-queues.ts'
import { deduplicationFeature } from './messaging/deduplication/feature.ts'
import { trafficFeature } from './management/traffic/feature.ts'
import { definitionFeature } from './management/definitions/feature.ts'
import { deliveryFeature } from './messaging/delivery/feature.ts'
import { drainFeature } from './extensions/drain/feature.ts'
import { groupFeature } from './foundation/group/feature.ts'
import { type HealthDeps, healthFeature } from './management/health/feature.ts'
import type { GroupServicesDeps } from './foundation/group/group-services.ts'
import { protocolStateFeature } from './extensions/protocol-state/feature.ts'
import { jmsFeature } from './extensions/jms/feature.ts'
import type { LedgerDeps } from './foundation/limits/ledger.ts'
import type { RowOwnersDeps } from './foundation/limits/row-owners.ts'
import { logicalQueueFeature } from './extensions/logical-queues/feature.ts'
import { liteFeature } from './extensions/lite/feature.ts'
import { type MaintenanceDeps, maintenanceFeature } from './foundation/maintenance/feature.ts'
import { leaseFeature } from './foundation/leases/feature.ts'
import { metadataFeature } from './foundation/metadata/feature.ts'
import type { NodeRuntime } from './management/metrics/runtime-table.ts'
import { mirrorFeature } from './extensions/mirror/feature.ts'
import type { OpenSource } from './extensions/mirror/source.ts'
import { backupStoreFeature } from './foundation/backup-stores/feature.ts'
import { mqttFeature } from './extensions/mqtt/feature.ts'
import { ReplicatedState, type ReplicatedStateHooks } from './foundation/node/replicated-state.ts'
import { outboxFeature } from './messaging/outbox/feature.ts'
import { stateMoveFeature } from './extensions/state-moves/feature.ts'
import { popFeature } from './messaging/pop/feature.ts'
import { produceFeature } from './messaging/produce/feature.ts'
import { progressFeature } from './foundation/progress/feature.ts'
import { quotaFeature } from './foundation/quotas/feature.ts'
import { scheduleFeature } from './messaging/schedule/feature.ts'
import type { TimerRemovals } from './messaging/schedule/timer-removals.ts'
import { scriptFilterFeature } from './messaging/script-filters/feature.ts'
import { sessionFeature } from './foundation/sessions/feature.ts'
import { staticTopicFeature } from './extensions/static-topics/feature.ts'
import { settingsFeature } from './foundation/settings/feature.ts'
import { statsFeature } from './foundation/stats/feature.ts'
import { taskFeature } from './foundation/tasks/feature.ts'
import { transactionFeature } from './messaging/transaction/feature.ts'
import { type UpgradeDeps, upgradeFeature } from './foundation/upgrade/feature.ts'
import { topicLimitFeature } from './extensions/topic-limits/feature.ts'
import { type TierDeps, tierFeature } from './extensions/tier/feature.ts'
import { temporaryModeFeature } from './management/temporary-mode/feature.ts'
import { diagnosisFeature } from './management/diagnosis/feature.ts'
import { messageStatusFeature } from './management/message-status/feature.ts'

/** Each feature may use the tables and services of those before it. */
export const features = [
  taskFeature,
  upgradeFeature,
  settingsFeature,
  metadataFeature,
  leaseFeature,
  clusterFeature,
  statsFeature,
  authFeature,
  auditFeature,
  quotaFeature,
  sessionFeature,
  progressFeature,
  deliveryFeature,
  scriptFilterFeature,
  protocolStateFeature,
  jmsFeature,
  consumeFeature,
  broadcastingFeature,
  outboxFeature,
  popFeature,
  liteFeature,
  scheduleFeature,
  transactionFeature,
  deduplicationFeature,
  maintenanceFeature,
  backupStoreFeature,
  compactionFeature,
  carryFeature,
  topicLimitFeature,
  tierFeature,
  drainFeature,
  logicalQueueFeature,
  produceFeature,
  mqttFeature,
  stateMoveFeature,
  groupFeature,
  temporaryModeFeature,
  healthFeature,
  adminFeature,
  trafficFeature,
  messageStatusFeature,
  diagnosisFeature,
  staticTopicFeature,
  definitionFeature,
  mirrorFeature,
] as const

type Features = typeof features
type ExtensionPoints = Combined<Features, 'extensionPoints'>
export type Tables = ExtensionPoints & Combined<Features, 'tables'>
export type Services = Combined<Features, 'services'>
export type Operations = Combined<Features, 'operations'>
export type TableBudgetName = keyof Combined<Features, 'budgets'>

/** What tables are built from. They exist before the node has opened its log. */
export interface TableContext {
  readonly options: LedgerDeps['options'] & RowOwnersDeps['options']
  /** Usable once the node is open. */
  readonly proposals: TableProposals
  /** Undefined until the node is open. */
  readonly timerIndex: ConstructorParameters<typeof TimerRemovals>[0]
  readonly clock: Clock
}

/** What services and handlers are built from, besides the tables and each other. */
export interface NodeContext extends NodeParts, GroupParts {
  readonly createSandbox: () => Sandbox
  readonly openObjectStore: TierDeps['openObjectStore']

  /** Resolves when the proposals in flight are complete, or after `withinMs`. */
  readonly drain: (withinMs: number) => Promise<void>

  readonly state: MaintenanceDeps['state'] & GroupServicesDeps['state'] & UpgradeDeps['state']
  /** Whether no other replica could repair a corrupt entry. */
  readonly isOnlyCopy: () => boolean

  readonly authThrottle: AuthThrottle
  readonly clusterSecret?: StoredCredentialsDeps['clusterSecret']
  readonly acceptsAnyNode?: StoredCredentialsDeps['acceptsAnyNode']
  /** Present with `aclEnable=true`. */
  readonly plainAcl: AuthorizerDeps['plainAcl']
  readonly certificates: GroupServicesDeps['certificates']

  readonly gateways: { connections(): Iterable<GatewayConnection> }

  // Lookups in the name servers and in other broker groups.
  readonly openSource: OpenSource
  readonly nameServerStates: HealthDeps['nameServerStates']
  readonly probeNameServer: GroupServicesDeps['probeNameServer']
  readonly hardStateSaves: GroupServicesDeps['hardStateSaves']
  readonly areProposalsStarved: GroupServicesDeps['areProposalsStarved']
  readonly balancerChecks: GroupServicesDeps['balancerChecks']
  readonly canOpenFile: GroupServicesDeps['canOpenFile']
  readonly areLeaderless: AccessLeaseDeps['areLeaderless']
  readonly listGroups: ClusterMembershipDeps['listGroups']
  readonly lookUpRoute: TopicQueuesDeps['lookUpRoute']
  readonly brokersOf: OffsetInheritanceDeps['brokersOf']
  readonly groupHosts: GroupServicesDeps['groupHosts']
  readonly masterHost: () => Promise<Host | undefined>

  readonly nodeRuntime: () => Promise<NodeRuntime>
  readonly metadataDigest: ReplicatedState['digest']
}

type ServiceContext = NodeContext & BasicDeps & Tables & { readonly declared: Declared }

// A compile error here names a dependency that neither the contexts nor the features before it provide.
features satisfies Wired<
  Features,
  TableContext & TableDeps & ExtensionPoints,
  ServiceContext,
  ServiceContext & Services
>

// A compile error here names a table or service that a feature takes from a higher layer, or from an extension that it
// does not require.
new Set<ForbiddenUses<Features[number]>>() satisfies Set<never>

/** The tables of a node. `all` must include the core, and what its extensions require. */
export function createTables(
  context: TableContext & ReplicatedStateHooks & { readonly isAdminAccount?: (name: string) => boolean },
  all: readonly AnyFeature[] = features,
): ReplicatedState<Tables> {
  const isAdministrator = (name: string): boolean =>
    state.tables.users.get(name)?.userType === 'Super' || context.isAdminAccount?.(name) === true
  const state: ReplicatedState<Tables> = new ReplicatedState(all, { ...context, isAdministrator })
  return state
}
