/** `raftmq cluster list`, `move-metadata` and `merge`. */
import type { Command } from 'commander'
import { type ClusterDescription, describeClusters } from '../../../client/admin/base/cluster.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { clusterContracts } from '../../../domain/contracts/cluster.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  printJson,
  printStatus,
  reportChange,
  withConnection,
  printReport,
} from '../../support/client-io.ts'
import { withOneBroker } from '../../support/broker-option.ts'
import { confirm, confirming, type Preview } from '../../support/confirm.ts'

interface MoveFlags extends ClientFlags {
  readonly toBroker: string
  readonly force?: boolean
}

/** These operations wait for other groups, and a merge copies all rows. */
const PATIENT = { timeoutMs: 60_000 }

export function addMetadataCommands(cluster: Command, io: ClientIo): void {
  clientCommand(cluster, 'list', 'list the broker groups of each cluster, including those that are down').action(
    (flags: ClientFlags) =>
      withConnection(flags, io, async (connection) => {
        const clusters = await describeClusters(connection)
        if (clusters.length === 0) throw new Error('no RaftMQ broker group that belongs to a cluster has responded')
        await (flags.json === true ? printJson(io, clusters) : printReport(io, clusters.map(formatCluster).join('\n')))
      }),
  )

  const add = (name: string, description: string): Command => confirming(clientCommand(cluster, name, description))

  add('move-metadata', 'change the broker group that defines the cluster-wide metadata')
    .requiredOption('--to-broker <name>', 'the new metadata group')
    .option('--force', 'the current one is lost for good; changes that only it had are discarded')
    .action((flags: MoveFlags) =>
      withConnection(flags, io, async (connection) => {
        const { toBroker: to, force = false } = flags
        const preview = () => previewMove(connection, to, force)
        if (!(await confirm(io, flags, { command: 'cluster move-metadata', asks: force, preview }))) return
        const forced = force ? await connection.call(to, clusterContracts.takeOverMetadata, {}, PATIENT) : undefined
        if (forced === undefined) await connection.call(to, clusterContracts.moveMetadata, { to }, PATIENT)
        else if (forced.unreachable.length > 0) {
          printStatus(io, `warning: changes that only ${forced.unreachable.join(', ')} had are discarded`)
        }
        await reportChange(io, flags, `${to} is the metadata group`, {
          command: 'cluster move-metadata',
          to,
          ...forced,
        })
      }),
    )

  const merge = add('merge', 'make a broker group that has founded its own cluster join another, with its metadata')
  withOneBroker(merge, io, 'the broker group that joins')
    .requiredOption('--to-broker <name>', 'a broker group of the cluster to join')
    .option('--force', 'where both have a user, ACL, quota or definition of the same name, keep that of --to-broker')
    .action(({ broker, toBroker: to, force, ...flags }: MoveFlags & { readonly broker: string }) =>
      withConnection(flags, io, async (connection) => {
        const run = async (operation: typeof clusterContracts.mergeCluster) => {
          const { isMerged, ...result } = await connection.call(broker, operation, { to, force }, PATIENT)
          const { differing, differingCount } = result
          const rows = `${pluralize(differingCount, 'row')} (${differing.join(', ')}${differingCount > differing.length ? ', …' : ''})`
          if (!isMerged) {
            throw new Error(
              `nothing was changed, because the clusters differ in ${rows}; with --force, those of ${to} are kept`,
            )
          }
          return { result: { broker, to, ...result }, kept: differingCount > 0 ? rows : undefined }
        }
        const preview = async () => {
          const { result, kept } = await run(clusterContracts.checkMerge)
          const loss = kept === undefined ? '' : `, and lose its own values of ${kept}`
          return { plan: [`${broker} would join the cluster of ${to}${loss}`], ...result }
        }
        if (!(await confirm(io, flags, { command: 'cluster merge', preview }))) return
        const { result, kept } = await run(clusterContracts.mergeCluster)
        const line = `${broker} has joined the cluster of ${to}${kept === undefined ? '' : `, whose values were kept for ${kept}`}`
        await reportChange(io, flags, line, { command: 'cluster merge', ...result })
      }),
    )
}

async function previewMove(connection: AdminConnection, to: string, force: boolean): Promise<Preview> {
  await connection.brokerOf(to)
  const isMember = ({ name, state }: ClusterDescription['groups'][number]): boolean =>
    name === to && state !== 'removed'
  const cluster = (await describeClusters(connection)).find(({ groups }) => groups.some(isMember))
  if (cluster === undefined) throw new Error(`${to} is not a member of a cluster`)
  const { metadataGroup, groups } = cluster
  const silent = groups.filter(({ state, metadataVersion }) => state !== 'removed' && metadataVersion === undefined)
  const names = silent.map(({ name }) => name)
  if (!force && names.includes(metadataGroup)) {
    throw new Error(`the metadata group ${metadataGroup} does not respond; if it is lost for good, use --force`)
  }
  const loss = force && names.length > 0 ? `, and discard the changes that only ${names.join(', ')} had` : ''
  return { plan: [`would make ${to} the metadata group in place of ${metadataGroup}${loss}`], to }
}

function formatCluster({
  clusterName,
  metadataGroup,
  version,
  groups,
  nameServers,
  conflicts,
}: ClusterDescription): string {
  const rows = groups.map(({ name, state, members, metadataVersion, isCurrent }) => [
    name,
    name === metadataGroup ? `${state}, metadata group` : state,
    state === 'removed'
      ? ''
      : isCurrent
        ? 'current'
        : metadataVersion === undefined
          ? 'no response'
          : `behind (${metadataVersion})`,
    members.map(({ id, address }) => `${id} ${address}`.trim()).join(', '),
  ])
  const warnings = [
    ...groups.flatMap(({ problem }) => problem ?? []),
    ...conflicts.map(
      (name) =>
        `${name} has founded a separate cluster; to join it, run raftmq cluster merge --broker ${name} --to-broker ${metadataGroup}`,
    ),
  ]
  return [
    `${clusterName}: metadata version ${version}, name servers ${nameServers.join(';')}\n`,
    formatTable(['broker', 'state', 'metadata', 'members'], rows),
    ...warnings.map((warning) => `warning: ${warning}\n`),
  ].join('')
}
