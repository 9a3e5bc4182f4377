/** Cluster-wide metadata: the broker groups of a cluster, and the copying of cluster-wide tables between them. */
import { createHash } from 'node:crypto'
import { BROKER_GROUPS_MAX } from '../../../domain/contracts/fields.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { forEachPaced } from '../../../lib/pacing.ts'
import type { RequestContext } from '../api/context.ts'
import { defineFeature, type TableDeps } from '../api/feature.ts'
import type { Handlers } from '../api/operation.ts'
import { checkProtected } from '../common/credentials.ts'
import { brokerError } from '../common/errors.ts'
import { canonicalRow } from '../metadata/table-rows.ts'
import { QueueCopier } from '../replication/queue-copier.ts'
import { brokerGroupCommands, BrokerGroups } from './broker-groups.ts'
import { unavailable } from './cluster-membership.ts'
import { clusterCommands, ClusterState } from './cluster-state.ts'
import { Cluster, type ClusterDeps } from './cluster.ts'
import { importRows, mergeInto } from './merge.ts'
import { clusterOperations } from './operations.ts'

type ClusterHandlerDeps = ClusterDeps & { readonly cluster: Cluster }
type ClusterHandlers = Partial<Handlers<typeof clusterOperations>>

const DIGEST_ROW_UNITS = 10

export const clusterFeature = defineFeature({
  directory: 'foundation/cluster',
  operations: clusterOperations,
  tables(deps: TableDeps) {
    const brokerGroups = new BrokerGroups()
    return { brokerGroups, clusterState: new ClusterState(deps, brokerGroups) }
  },
  services: (deps: ClusterDeps) => ({
    cluster: deps.listen(new Cluster(deps)),
    queueCopier: new QueueCopier(deps),
  }),
  handlers: (deps) => ({ ...adminHandlers(deps), ...groupHandlers(deps) }),
  metrics: [
    {
      name: 'raftmq_metadata_version',
      type: 'gauge',
      help: 'Version of the cluster-wide metadata on this node. It is 0 before joining',
      samples: ({ clusterState }) => [{ value: clusterState.position?.version ?? 0 }],
    },
    {
      name: 'raftmq_metadata_conflicts',
      type: 'gauge',
      help: 'In the metadata group: broker groups that have founded a separate cluster with the same name',
      samples: ({ clusterState }) => [{ value: clusterState.conflicts.length }],
    },
  ],
})

/** What administrators ask. */
function adminHandlers(deps: ClusterHandlerDeps) {
  const { cluster, clusterState, brokerGroups, identity, proposals } = deps
  const { shared } = clusterState

  async function moveMetadata({ to }: { readonly to: string }, { deadlineMs }: RequestContext): Promise<void> {
    if (to === identity.brokerName) return
    const state = brokerGroups.get(to)?.state ?? 'not a member of this cluster'
    if (state !== 'active') {
      throw brokerError(
        'BROKER_ILLEGAL_OPERATION',
        `cannot move the metadata to ${to}, which is ${state}; choose an active broker group`,
      )
    }
    const status = (await cluster.contacts.survey([to])).get(to)
    if (status === undefined || (await cluster.propagate(deadlineMs)).includes(to)) {
      throw brokerError(
        'BROKER_ILLEGAL_OPERATION',
        `cannot move the metadata to ${to}, which is unreachable or behind; check that group and retry`,
      )
    }
    if (!(await proposals.command(clusterCommands.handOver(to, status.logId)))) {
      throw unavailable('the metadata group has changed; retry')
    }
    if ((await cluster.propagate(deadlineMs)).includes(to)) {
      throw brokerError('BROKER_OUTCOME_UNKNOWN', `${to} becomes the metadata group once it responds; repeat the move`)
    }
  }

  return {
    describeCluster() {
      const { clusterId = '', metadataGroup = '', epoch = 0, version = 0 } = clusterState.position ?? {}
      const rows = brokerGroups.all()
      const nameServers = rows.flatMap((row) => (row.state === 'removed' ? [] : row.nameServers))
      return {
        clusterName: identity.clusterName,
        brokerName: identity.brokerName,
        clusterId,
        metadataGroup,
        epoch,
        version,
        groups: rows.map(({ name, state, members }) => ({ name, state, members })),
        nameServers: [...new Set(nameServers)].sort(),
        conflicts: clusterState.conflicts,
        problem: cluster.problem,
      }
    },

    async digestClusterMetadata() {
      const { position } = clusterState
      const hash = createHash('sha256')
      const add = (id: string): unknown => hash.update(canonicalRow([id, shared.read(id)]))
      await forEachPaced(deps.clock, shared.idsAfter(''), add, DIGEST_ROW_UNITS)
      if (position !== clusterState.position || position?.stamp === '') {
        throw brokerError('BROKER_BUSY', 'the metadata changed during the digest; repeat it')
      }
      return { version: position?.version ?? 0, digest: hash.digest('hex') }
    },

    moveMetadata,
    handOverMetadata: moveMetadata,

    async takeOverMetadata(_request, { deadlineMs }) {
      const unreachable = await cluster.membership.takeOver()
      await cluster.propagate(deadlineMs)
      return { version: clusterState.position?.version ?? 0, unreachable }
    },

    mergeCluster: (request) => mergeInto(deps, cluster.membership, request, false),
    checkMerge: (request) => mergeInto(deps, cluster.membership, request, true),
  } satisfies ClusterHandlers
}

/** What other broker groups ask. */
function groupHandlers(deps: ClusterHandlerDeps) {
  const { cluster, clusterState, brokerGroups, identity, leadership, proposals } = deps
  const { shared } = clusterState

  function requireSource(clusterId: string): void {
    if (!cluster.isMetadataGroup || clusterState.position?.clusterId !== clusterId) {
      throw unavailable(cluster.problem ?? `${identity.brokerName} is not the metadata group`)
    }
  }

  return {
    async exchangeMetadataStatus({ from, status, waits }) {
      const { contacts, copier } = cluster.membership
      if (brokerGroups.get(from) !== undefined) contacts.received(from, status)
      if (waits) await copier.catchUp(from, status)
      else if (copier.isIdle) {
        // The next round reports a failure.
        copier.catchUp(from, status).catch((error: unknown) => {
          if (errorCode(error) === 'RMQ_ASSERTION') deps.fatal(toError(error))
        })
      }
      return cluster.standing.status
    },

    async readMetadataChanges({ stamp, after }) {
      await leadership.readBarrier()
      const page = stamp === '' ? undefined : clusterState.changesSince(stamp, after)
      checkProtected(deps, page)
      return { status: cluster.standing.status, page }
    },

    async readMetadataRows({ clusterId, after }) {
      await leadership.readBarrier()
      const { position } = clusterState
      if (position?.clusterId !== clusterId || position.stamp === '') {
        throw unavailable(`${identity.brokerName} has no complete copy of the metadata`)
      }
      const page = shared.page(shared.idsAfter(after))
      checkProtected(deps, page)
      return page
    },

    async registerBrokerGroup(request) {
      requireSource(request.clusterId)
      if (await proposals.command(brokerGroupCommands.register(request))) return
      const reason = brokerGroups.get(request.name) ? 'it was removed' : `the cluster has ${BROKER_GROUPS_MAX} groups`
      throw brokerError('BROKER_ILLEGAL_OPERATION', `${request.name} cannot join: ${reason}`)
    },

    importMetadataRows(request) {
      requireSource(request.clusterId)
      return importRows(deps, request)
    },
  } satisfies ClusterHandlers
}
