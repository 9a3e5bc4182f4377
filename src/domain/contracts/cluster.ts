/** The broker groups of a cluster, and the metadata that they share (docs/operations/scaling.md). */
import { arrayOf, type Guarded, isBoolean, isCount, isString, literal, maybe, shape } from '../../lib/guards.ts'
import { defineContracts, noFields, none, strings } from './contract.ts'
import * as field from './fields.ts'

export const BrokerGroupState = literal('joining', 'active', 'draining', 'removed')
export type BrokerGroupState = Guarded<typeof BrokerGroupState>

/** `address` is the one for clients, and is empty until the member has been reachable. */
export const MemberAddresses = arrayOf(shape({ id: field.name, address: field.shortText }), 256)

/**
 * Where a cluster-wide change has taken effect. The `pending` groups were unreachable, and apply it when they return.
 */
export const Propagation = shape({ members: strings, applied: strings, pending: strings })
export type Propagation = Guarded<typeof Propagation>

export const LISTED_TOPICS_MAX = 1_000

/** The first `LISTED_TOPICS_MAX` of `count` names, sorted. */
export const TopicList = shape({ names: arrayOf(field.name, LISTED_TOPICS_MAX), count: isCount })
export type TopicList = Guarded<typeof TopicList>

export const ClusterFacts = shape({
  /** The `brokerClusterName` of its groups. */
  clusterName: isString,
  /** Distinguishes clusters of the same name that were founded separately. */
  clusterId: isString,
  /** The broker group whose log defines the metadata. */
  metadataGroup: isString,
  /** Increases whenever the metadata group changes. */
  epoch: isCount,
  /** Increases with every cluster-wide change. */
  version: isCount,
  /** The name servers that the groups are configured with. */
  nameServers: strings,
  /** Broker groups with the same cluster name that have founded a separate cluster. The metadata group reports them. */
  conflicts: strings,
})

const merge = {
  request: shape({ to: field.name, force: maybe(isBoolean) }),
  result: shape({ isMerged: isBoolean, differing: strings, differingCount: isCount }),
}

export const clusterContracts = defineContracts({
  /** The cluster as this node knows it. `clusterId` and `metadataGroup` are empty until it knows one. */
  describeCluster: {
    request: noFields,
    result: shape({
      ...ClusterFacts.fields,
      brokerName: isString,
      groups: arrayOf(shape({ name: isString, state: BrokerGroupState, members: MemberAddresses })),
      /** Why this group takes no traffic, or accepts no cluster-wide changes although it is the metadata group. */
      problem: maybe(isString),
    }),
  },
  /** A digest of all cluster-wide rows and their owners. It is equal on all nodes that have the same `version`. */
  digestClusterMetadata: { request: noFields, result: shape({ version: isCount, digest: isString }) },
  /** Makes `to` the metadata group. Both groups must be available. It is safe to repeat. */
  moveMetadata: { request: shape({ to: field.name }), result: none },
  /** Makes this group the metadata group in place of a lost one, with the newest copy that any reachable group has. */
  takeOverMetadata: { request: noFields, result: shape({ version: isCount, unreachable: strings }) },
  /**
   * Makes this group a member of the cluster of `to`, and adds this group's rows to that cluster. If a row has
   * different values in the two clusters, nothing changes, unless `force` is set: the value in the cluster of `to` then
   * prevails. `differing` lists the ids of the first such rows.
   */
  mergeCluster: merge,
  /** Returns what `mergeCluster` would, and changes nothing. */
  checkMerge: merge,
  /**
   * What this node knows beyond `describeCluster`: whether it reaches its name servers, and the topics of every broker
   * group. Their names are included only for the groups in `namesOf`.
   */
  describeHealth: {
    request: shape({ namesOf: maybe(arrayOf(field.name, field.BROKER_GROUPS_MAX)) }),
    result: shape({
      nameServers: arrayOf(shape({ address: isString, isReachable: isBoolean })),
      topics: arrayOf(shape({ brokerName: isString, ...TopicList.fields })),
    }),
  },
  /**
   * The active and draining groups; with `topic`, those that may have it. Any user may ask, because every user's
   * commands must be able to notice a missing group.
   */
  listExpectedGroups: {
    request: shape({ topic: maybe(field.name) }),
    result: shape({ clusterId: isString, epoch: isCount, version: isCount, names: strings }),
  },
})
