/** The operations of the cluster-wide metadata (docs/operations/scaling.md). */
import { clusterContracts } from '../../../domain/contracts/cluster.ts'
import { arrayOf, isBoolean, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../api/fields.ts'
import { defineOperations, operation, query } from '../api/operation.ts'
import { noPermissions, onCluster } from '../api/permissions.ts'
import { none, strings } from '../api/shapes.ts'
import { GroupRegistration } from './broker-groups.ts'
import { GroupStatus, Position, SharedRow } from './shapes.ts'

const betweenGroups = { runsOn: 'leader', isInternal: true, permissions: noPermissions } as const

export const clusterOperations = defineOperations({
  describeCluster: query({ ...clusterContracts.describeCluster, runsOn: 'node', permissions: onCluster('Get') }),

  digestClusterMetadata: query({
    ...clusterContracts.digestClusterMetadata,
    runsOn: 'node',
    permissions: onCluster('Get'),
  }),

  moveMetadata: operation({
    ...clusterContracts.moveMetadata,
    runsOn: 'cluster',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: ({ to }) => ['metadata group changed', { to }],
  }),

  takeOverMetadata: operation({
    ...clusterContracts.takeOverMetadata,
    runsOn: 'leader',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: () => ['metadata taken over by force'],
  }),

  mergeCluster: operation({
    ...clusterContracts.mergeCluster,
    runsOn: 'leader',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: (request) => ['cluster merge requested', request],
  }),

  checkMerge: query({ ...clusterContracts.checkMerge, runsOn: 'leader', permissions: onCluster('Update') }),

  /** `moveMetadata` for other features. */
  handOverMetadata: operation({
    request: shape({ to: field.name }),
    result: none,
    ...betweenGroups,
    expires: 'never',
    runsOn: 'cluster',
  }),

  /**
   * Exchanges `GroupStatus`. If the sender is ahead, the receiver copies its changes, and with `waits` responds only
   * after that.
   */
  exchangeMetadataStatus: operation({
    request: shape({ from: field.name, status: GroupStatus, waits: isBoolean }),
    result: GroupStatus,
    ...betweenGroups,
    expires: 'never',
  }),

  /** See `ChangeJournal.pageSince`. */
  readMetadataChanges: query({
    request: shape({ stamp: field.shortText, after: field.rowKey }),
    result: shape({ status: GroupStatus, page: maybe(shape({ rows: arrayOf(SharedRow), reached: maybe(Position) })) }),
    ...betweenGroups,
    flushes: 'handler',
  }),

  /** A page of all rows, in the order of their ids. */
  readMetadataRows: query({
    request: shape({ clusterId: field.shortText, after: field.rowKey }),
    result: shape({ rows: arrayOf(SharedRow), isLast: isBoolean }),
    ...betweenGroups,
    flushes: 'handler',
  }),

  registerBrokerGroup: operation({
    request: shape({ clusterId: field.shortText, ...GroupRegistration.fields }),
    result: none,
    ...betweenGroups,
    expires: 'never',
  }),

  /** `body` is a list of `SharedRow` in MessagePack. Returns the ids of those that exist with another value. */
  importMetadataRows: operation({
    request: shape({ clusterId: field.shortText, body: field.payload, isDryRun: isBoolean }),
    result: strings,
    ...betweenGroups,
    expires: 'never',
    flushes: 'handler',
  }),
})
