import type { Command } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import { clusterHealth, leaderlessIn } from '../../../client/admin/cluster-health.ts'
import type { ClusterHealth } from '../../../client/admin/health-report.ts'
import { NameServers } from '../../../client/admin/base/name-servers.ts'
import { pendingUpgrade } from '../../../client/admin/brokers/pending-upgrade.ts'
import { type NodeWithStatus, readNodes } from '../../../client/admin/base/node-statuses.ts'
import { type GroupView, groupViews, hasStatus, SILENT_AFTER_MS } from '../../../net/status/group-view.ts'
import type { FollowerStatus } from '../../../net/status/node-status.ts'
import type { NamesrvReport } from '../../../remoting/bodies/namesrv.ts'
import { truncatedQueuesText, lossesText, corruptMessagesText } from './data-loss-report.ts'
import {
  type ClientIo,
  formatTable,
  jsonOption,
  namesrvOption,
  pluralize,
  print,
  printReport,
  processIo,
  withConnection,
} from '../../support/client-io.ts'
import { tierFindings, tierMembers } from '../../../tools/doctor/tier.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'
import { fitnessFindings } from '../../../tools/doctor/fitness.ts'
import type { Finding } from '../../../tools/doctor/finding.ts'
import { formatBytes } from '../../../lib/format-bytes.ts'

interface StatusFlags {
  readonly namesrv: string
  readonly json?: boolean
}

/** Placeholder for unavailable values. */
const UNKNOWN = '–'

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('status')
    .description(
      'Show the nodes of each broker group with their role, term, log position, replication lag and disk usage. Exits with code 1 if a group ' +
        'is missing, has no leader that this host can reach, has a member with a fault, has conflicting masters or lacks the cluster-wide metadata, or if a name server is unreachable or rejects a ' +
        'node. Use `raftmq probe` to test sending.',
    )
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action((flags: StatusFlags) => status(flags, io))
}

async function status(flags: StatusFlags, io: ClientIo): Promise<void> {
  const { namesrv, json = false } = flags
  const { brokerNodes, report, health } = await withConnection(flags, io, async (connection) => {
    const [brokerNodes, report] = await Promise.all([
      readNodes(new Admin(connection)),
      new NameServers(connection).report(),
    ])
    return { brokerNodes, report, health: await clusterHealth(connection, leaderlessIn(brokerNodes)) }
  })
  const nodes = [...groupViews(brokerNodes).values()].flatMap((group) => group.nodes.map((node) => rowOf(node, group)))
  const findings = [...health.problems, ...fitnessFindings(brokerNodes)]
  const errors = findings.filter(({ severity }) => severity === 'error').map(({ problem }) => problem)
  const hasResponse = brokerNodes.some(hasStatus)
  const problems = [...(hasResponse ? errors : []), ...findProblems(brokerNodes, report)]
  const reported = { rejected: report.rejected, authFailures: Object.fromEntries(report.authFailures) }
  await (json ? print : printReport)(
    io,
    json
      ? `${JSON.stringify({ namesrv, nodes, groups: health.groups, nameServers: health.nameServers, ...reported, problems })}\n`
      : `${describeNodes(brokerNodes, health.groups)}${healthText(health, findings)}${upgradeText(brokerNodes)}${tierText(brokerNodes, io)}${namesrvReportText(report)}`,
  )
  if (problems.length > 0) throw new Error(problems.join('; '))
}

type Row = ReturnType<typeof rowOf>

/** A node as `--json` prints it. What it has not reported is null. */
function rowOf(node: NodeWithStatus, group: GroupView<NodeWithStatus>) {
  const { brokerName: broker, cluster, brokerId, address, error = null } = node
  const raft = node.status?.isStock === false ? node.status : undefined
  return {
    broker,
    cluster,
    id: raft?.nodeId || null,
    brokerId,
    pid: raft?.pid ?? null,
    version: raft?.version ?? null,
    featureLevel: raft?.featureLevel ?? null,
    supportedFeatureLevel: raft?.supportedFeatureLevel ?? null,
    address,
    role: roleOf(node, group),
    leader: raft?.leader ?? null,
    mode: { flush: raft?.mode.flush ?? null, replication: raft?.mode.replication ?? null },
    modeReturnsTo: raft?.mode.returnsTo || null,
    term: raft?.term ?? null,
    lastIndex: raft?.lastIndex ?? null,
    commitIndex: raft?.commitIndex ?? null,
    stableIndex: raft?.stableIndex ?? null,
    flushedOffset: raft?.flushedOffset ?? null,
    bytesOnDisk: raft?.bytesOnDisk ?? null,
    trusted: raft?.trusted ?? null,
    diskFull: raft?.diskFull ?? null,
    dataDirectory: raft?.dataDirectory || null,
    resentMessages: raft?.resentMessages ?? {},
    clusterId: raft?.clusterId ?? null,
    followers: raft?.followers ?? [],
    losses: raft?.losses ?? [],
    truncatedQueues: raft?.truncatedQueues ?? [],
    corruptMessages: raft?.corruptMessages ?? [],
    error,
  }
}

function roleOf(node: NodeWithStatus, group: GroupView<NodeWithStatus>): string {
  if (!hasStatus(node)) return node.responseCode === undefined ? 'unreachable' : 'rejected'
  return group.roleOf(node)
}

/** A table for each broker group. */
export function describeNodes(registered: readonly NodeWithStatus[], health: ClusterHealth['groups'] = []): string {
  return Array.from(groupViews(registered), ([broker, group]) => {
    const rows = group.nodes.map((node) => rowOf(node, group))
    const hidden = health.find(({ name }) => name === broker)?.unreachableLeader
    const leader = hidden === undefined && group.leader !== undefined ? rowOf(group.leader, group) : undefined
    const members = rows
      .map((node) => (node.address === hidden?.address && node.id === null ? { ...node, id: hidden.id } : node))
      .map((node) => ({ ...node, id: node.id ?? inferNodeId(node, rows, leader) }))
      .map((node) => (isFormerMember(node, leader) ? { ...node, role: 'not a member' } : node))
    const isRejected = leader === undefined && rows.some(({ role }) => role === 'rejected')
    const head = isRejected ? `${broker}: status request rejected` : heading(broker, leader, hidden?.id)
    const losses = `${lossesText(group.source?.status, rows)}${truncatedQueuesText(rows)}${corruptMessagesText(rows)}`
    return `${head}\n${nodeTable(members, leader)}${nodeErrors(members)}${losses}`
  }).join('\n')
}

function heading(broker: string, leader: Row | undefined, hiddenId: string | undefined): string {
  if (hiddenId !== undefined) return `${broker}: the leader ${hiddenId} cannot be reached from here`
  if (leader === undefined) return `${broker}: no leader`
  const { flush, replication } = leader.mode
  const mode = flush === null || flush === '' ? '' : `, flush ${flush}, replication ${replication}`
  const temporary = leader.modeReturnsTo === null ? '' : ` (temporary; returns to ${leader.modeReturnsTo})`
  return `${broker} (${leader.cluster})${leader.term === null ? '' : `: term ${leader.term}`}${mode}${temporary}`
}

/** Infers the ID of a node that did not report one from the leader's list of followers. */
function inferNodeId({ brokerId }: Row, rows: readonly Row[], leader: Row | undefined): string | null {
  const unclaimed = (leader?.followers ?? []).map(({ id }) => id).filter((id) => !rows.some((node) => node.id === id))
  // A follower `nK` registers as brokerId K + 1.
  const idOf = (ofBrokerId: number): string | undefined =>
    unclaimed.find((id) => Number(id.slice(1)) + 1 === ofBrokerId)
  // A former leader may still be registered as 0, and a slave has a brokerId of its own choice.
  const spareIds = unclaimed.filter((id) => !rows.some((node) => idOf(node.brokerId) === id))
  const unnamed = rows.filter((node) => node.id === null && idOf(node.brokerId) === undefined)
  return idOf(brokerId) ?? (spareIds.length === 1 && unnamed.length === 1 ? (spareIds[0] ?? null) : null)
}

/**
 * A name server lists a node whose machine is gone for two more minutes, also after it has been removed or replaced.
 */
function isFormerMember(node: Row, leader: Row | undefined): boolean {
  if (leader?.role !== 'leader' || node.address === leader.address || node.role === 'slave') return false
  return node.brokerId !== LEADER_ID && !leader.followers.some(({ id }) => id === node.id)
}

/** The errors of nodes that did not respond, printed below the table. */
function nodeErrors(members: readonly Row[]): string {
  return members.flatMap((node) => (node.error === null ? [] : [`  ${nodeName(node)}: ${node.error}\n`])).join('')
}

function nodeName({ id, brokerId }: Row): string {
  return id ?? `brokerId ${brokerId}`
}

/** A column of the node table. */
interface Column {
  readonly head: string
  /** `follower` is the leader's view of the node. */
  readonly cell: (node: Row, follower: FollowerStatus | undefined) => string
  /** The cell for a follower that is not registered with a name server. Defaults to `UNKNOWN`. */
  readonly unregisteredCell?: (follower: FollowerStatus) => string
}

const columns: readonly Column[] = [
  { head: '  node', cell: (node) => `  ${nodeName(node)}`, unregisteredCell: ({ id }) => `  ${id}` },
  { head: 'pid', cell: ({ pid }) => formatNumber(pid) },
  { head: 'address', cell: ({ address }) => address },
  { head: 'role', cell: roleText, unregisteredCell: (row) => (hasRecentContact(row) ? 'not registered' : 'down') },
  { head: 'last index', cell: ({ lastIndex }) => formatNumber(lastIndex) },
  { head: 'commit index', cell: ({ commitIndex }) => formatNumber(commitIndex) },
  { head: 'flushed bytes', cell: ({ flushedOffset }) => formatNumber(flushedOffset) },
  {
    head: 'lag entries',
    cell: (_node, row) => (row === undefined ? UNKNOWN : lagText(row)),
    unregisteredCell: lagText,
  },
  { head: 'disk usage', cell: ({ bytesOnDisk: bytes }) => (bytes === null ? UNKNOWN : formatBytes(bytes)) },
  { head: 'version', cell: ({ version }) => (version === null || version === '' ? UNKNOWN : version) },
]

function nodeTable(members: readonly Row[], leader: Row | undefined): string {
  const followers = leader?.followers ?? []
  const rows = members.map((node) => {
    const follower = followers.find(({ id }) => id === node.id)
    return columns.map(({ cell }) => cell(node, follower))
  })
  const unregistered = followers
    .filter(({ id }) => !members.some((node) => node.id === id))
    .map((row) => columns.map(({ unregisteredCell }) => unregisteredCell?.(row) ?? UNKNOWN))
  const head = columns.map((column) => column.head)
  return formatTable(head, [...rows, ...unregistered])
}

function roleText(node: Row, follower: FollowerStatus | undefined): string {
  const role = node.role === 'preCandidate' ? 'candidate' : node.role
  if (role !== 'unreachable') return `${role}${conditions(node, follower)}`
  return hasRecentContact(follower) ? 'no response' : 'down'
}

function conditions({ trusted, diskFull }: Row, follower: FollowerStatus | undefined): string {
  const log =
    trusted === false ? ' (log possibly incomplete)' : follower?.state === 'initialSync' ? ' (initial sync)' : ''
  return `${log}${diskFull === true ? ' (disk full)' : ''}`
}

function hasRecentContact(follower: FollowerStatus | undefined): boolean {
  return follower === undefined || follower.lastContactMs < SILENT_AFTER_MS
}

function lagText({ lagEntries, lagBytes }: FollowerStatus): string {
  return lagEntries === 0 ? '0' : `${lagEntries} (${formatBytes(lagBytes)})`
}

function formatNumber(value: number | null): string {
  return value === null ? UNKNOWN : String(value)
}

/**
 * With several groups, a table of them all, which includes those that are missing. Then the problems and their fixes.
 */
function healthText({ groups }: ClusterHealth, problems: readonly Finding[]): string {
  const rows = groups
    .filter(({ state }) => state !== 'removed')
    .map(({ name, state = UNKNOWN, status, topicCount = null, isMetadataGroup, isStale }) => [
      name,
      state,
      status,
      formatNumber(topicCount),
      isMetadataGroup ? 'metadata group' : isStale ? 'outdated' : '',
    ])
  const table = rows.length > 1 ? `\n${formatTable(['group', 'state', 'status', 'topics', 'metadata'], rows)}` : ''
  const lines = problems.map(({ severity, problem, fix }) => `${severity}: ${problem}\n  fix: ${fix}\n`)
  return `${table}${lines.length > 0 ? '\n' : ''}${lines.join('')}`
}

/** The problems, besides those of `clusterHealth`, that make `raftmq status` exit with code 1. */
export function findProblems(nodes: readonly NodeWithStatus[], report: NamesrvReport): string[] {
  if (nodes.length === 0) return ['no broker is registered']
  if (!nodes.some(hasStatus)) return ['no node reported its status']
  const conflicting = new Set(
    report.rejected.filter(({ isConflictingMaster }) => isConflictingMaster).map(({ brokerName }) => brokerName),
  )
  return [
    ...nodes.flatMap(({ brokerName, brokerId, responseCode }) =>
      brokerId === LEADER_ID && responseCode !== undefined
        ? `the leader of ${brokerName} rejected the status request`
        : [],
    ),
    ...[...conflicting].map((group) => `${group} has conflicting masters`),
    ...nodes
      .filter(hasStatus)
      .flatMap(({ address, status: { namesrvRejections, peerRejections } }) => [
        ...namesrvRejections.map(({ namesrv, reason }) => `name server ${namesrv} rejects ${address}: ${reason}`),
        ...peerRejections.map(({ peer, reason }) => `${address} failed the handshake with peer ${peer}: ${reason}`),
      ]),
  ]
}

/** A group serves sends and recent reads without its store, so these lines do not fail the command. */
function tierText(nodes: readonly NodeWithStatus[], { clock }: ClientIo): string {
  const leaders = tierMembers(nodes).filter(({ isLeader }) => isLeader)
  return [
    ...leaders.map(
      ({ broker, topics, storedBytes, pendingBytes }) =>
        `${broker}: ${pluralize(topics, 'tiered topic')}, ${formatBytes(storedBytes)} stored, ${formatBytes(pendingBytes)} to upload\n`,
    ),
    ...Array.from(tierFindings(nodes, clock.nowMs()), (one) => `${one.severity}: ${one.problem}\n  fix: ${one.fix}\n`),
  ].join('')
}

function upgradeText(nodes: readonly NodeWithStatus[]): string {
  return [...groupViews(nodes)]
    .flatMap(([name, group]) => pendingUpgrade(name, group.nodes) ?? [])
    .map(({ problem, remedy }) => `${problem}. ${remedy}\n`)
    .join('')
}

/**
 * Lists what a name server has rejected. Any client can trigger a rejection, so these lines alone do not fail the
 * command.
 */
function namesrvReportText({ rejected, authFailures }: NamesrvReport): string {
  const lines = rejected.map(
    ({ brokerName, address, reason, isConflictingMaster }) =>
      `${brokerName}: ${isConflictingMaster ? 'CONFLICTING MASTER' : 'the name server rejected'} ${address}: ${reason}\n`,
  )
  const failures = [...authFailures.values()].reduce((sum, count) => sum + count, 0)
  if (failures > 0) lines.push(`name server authentication failures: ${failures}\n`)
  return lines.join('')
}
