import type { Command } from 'commander'
import { Admin, type BrokerNode } from '../../client/admin/admin.ts'
import { NameServers } from '../../client/admin/name-servers.ts'
import { textOf } from '../../client/core/java-json.ts'
import { LEADER_ID } from '../../client/core/topic-route.ts'
import { NamesrvRejections, type NamesrvReport, PeerRefusals } from '../../remoting/bodies/namesrv.ts'
import {
  cutQueuesOf,
  type CutQueueStatus,
  lossesOf,
  type LossStatus,
  rottenOf,
  type RottenStatus,
} from '../../client/admin/loss-status.ts'
import { cutQueuesText, lossText, rottenText } from './loss-text.ts'
import { bytesText, jsonOption, namesrvOption, print, processIo, table, withConnection } from './client-io.ts'
import type { ClientIo } from './client-io.ts'

interface StatusFlags {
  readonly namesrv: string
  readonly json?: boolean
}

interface FollowerStatus {
  readonly id: string
  readonly matchIndex: number
  readonly lagEntries: number
  readonly lagBytes: number
  readonly lastContactMs: number
  /**
   * `filling` during the initial sync: the disk was empty or the log may be incomplete, so the node cannot vote until
   * it has caught up.
   */
  readonly state: string
}

interface NodeStatus {
  readonly broker: string
  readonly cluster: string
  readonly id: string | null
  readonly brokerId: number
  readonly pid: number | null
  /** The RaftMQ version of the node. */
  readonly version: string | null
  readonly address: string
  readonly role: string
  readonly leader: string | null
  readonly mode: { readonly flush: string | null; readonly replication: string | null }
  readonly term: number | null
  readonly lastIndex: number | null
  readonly commitIndex: number | null
  readonly stableIndex: number | null
  readonly flushedOffset: number | null
  readonly bytesOnDisk: number | null
  /** False if a power loss may have removed entries that the node had acknowledged. */
  readonly trusted: boolean | null
  /** If true, the node rejects writes and cannot be leader until disk space is freed. */
  readonly diskFull: boolean | null
  readonly clusterId: string | null
  readonly followers: readonly FollowerStatus[]
  readonly losses: readonly LossStatus[]
  readonly truncatedQueues: readonly CutQueueStatus[]
  readonly corruptMessages: readonly RottenStatus[]
  readonly error: string | null
}

/** Placeholder for unavailable values. */
const UNKNOWN = '–'

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('status')
    .description(
      'Show the nodes of each broker group with their role, term, log position, replication lag and disk usage. Exits with code 1 if a group ' +
        'has no leader or conflicting masters, if a name server rejects a node, or if no node responds. Use `raftmq probe` to test sending.',
    )
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action((flags: StatusFlags) => status(flags, io))
}

async function status(flags: StatusFlags, io: ClientIo): Promise<void> {
  const { namesrv, json = false } = flags
  const [found, report] = await withConnection(flags, io, (at) =>
    Promise.all([new Admin(at).nodes(), new NameServers(at).report()]),
  )
  const nodes = found.map(nodeStatus)
  const problems = problemsOf(found, report)
  const reported = {
    rejected: report.rejected.map(({ isRival: isConflictingMaster, ...broker }) => ({
      ...broker,
      isConflictingMaster,
    })),
    authFailures: Object.fromEntries(report.authRefusals),
  }
  await print(
    io,
    json ? `${JSON.stringify({ namesrv, nodes, ...reported, problems })}\n` : `${describe(nodes)}${reportText(report)}`,
  )
  if (problems.length > 0) throw new Error(problems.join('; '))
}

function nodeStatus(node: BrokerNode): NodeStatus {
  const text = (key: string): string | null => node.runtime?.get(`raftmq.${key}`) ?? null
  const number = (key: string): number | null => {
    const value = text(key)
    return value === null || value === '' || Number.isNaN(Number(value)) ? null : Number(value)
  }
  const truth = (key: string): boolean | null => (text(key) === null ? null : text(key) === 'true')
  const { brokerName, cluster, brokerId, address, error } = node
  return {
    broker: brokerName,
    cluster,
    id: text('nodeId'),
    brokerId,
    pid: number('pid'),
    version: text('version'),
    address,
    role: text('role') ?? roleOfSilent(node),
    leader: text('leader'),
    mode: { flush: text('mode.flush'), replication: text('mode.replication') },
    term: number('term'),
    lastIndex: number('lastIndex'),
    commitIndex: number('commitIndex'),
    stableIndex: number('stableIndex'),
    flushedOffset: number('flushedOffset'),
    bytesOnDisk: number('bytesOnDisk'),
    trusted: truth('trusted'),
    diskFull: truth('diskFull'),
    clusterId: text('clusterId'),
    followers: followersOf(text('followers')),
    losses: lossesOf(text('losses')),
    truncatedQueues: cutQueuesOf(text('cutQueues')),
    corruptMessages: rottenOf(text('rottenMessages')),
    error: error ?? null,
  }
}

/**
 * The role of a node that reports none: a stock RocketMQ broker, a node that rejected the request, or an unreachable
 * node.
 */
function roleOfSilent({ brokerId, error, responseCode }: BrokerNode): string {
  if (error === undefined) return brokerId === 0 ? 'master' : 'slave'
  return responseCode === undefined ? 'unreachable' : 'rejected'
}

function followersOf(text: string | null): FollowerStatus[] {
  if (text === null) return []
  let rows: unknown
  try {
    rows = JSON.parse(text)
  } catch {
    return []
  }
  if (!Array.isArray(rows)) return []
  return rows.flatMap((row: unknown) => {
    if (typeof row !== 'object' || row === null) return []
    const fields = new Map<string, unknown>(Object.entries(row))
    const number = (name: string): number => Number(fields.get(name) ?? 0)
    return [
      {
        id: textOf(fields.get('id')) ?? '',
        matchIndex: number('matchIndex'),
        lagEntries: number('lagEntries'),
        lagBytes: number('lagBytes'),
        lastContactMs: number('lastContactMs'),
        state: textOf(fields.get('state')) ?? '',
      },
    ]
  })
}

function describe(nodes: readonly NodeStatus[]): string {
  const groups = [...new Set(nodes.map((node) => node.broker))]
  return groups
    .map((broker) => {
      const answers = nodes.filter((node) => node.broker === broker)
      const leader = answers.find((node) => node.role === 'leader' || (node.brokerId === 0 && node.error === null))
      const members = answers.map((node) => ({ ...node, id: node.id ?? silentId(node, answers, leader) }))
      const isRefused = leader === undefined && answers.some(({ role }) => role === 'rejected')
      const head = isRefused ? `${broker}: status request rejected` : heading(broker, leader)
      const losses = `${lossText(leader)}${cutQueuesText(answers)}${rottenText(answers)}`
      return `${head}\n${nodeTable(members, leader)}${troubles(members)}${losses}`
    })
    .join('\n')
}

function heading(broker: string, leader: NodeStatus | undefined): string {
  if (leader === undefined) return `${broker}: no leader`
  const { flush, replication } = leader.mode
  const mode = flush === null ? '' : `, flush ${flush}, replication ${replication ?? '?'}`
  return `${broker} (${leader.cluster})${leader.term === null ? '' : `: term ${leader.term}`}${mode}`
}

/** Infers the ID of a node that did not report one from the leader's list of followers. */
function silentId(
  { brokerId }: NodeStatus,
  answers: readonly NodeStatus[],
  leader: NodeStatus | undefined,
): string | null {
  const free = (leader?.followers ?? []).map(({ id }) => id).filter((id) => !answers.some((node) => node.id === id))
  // A follower `nK` registers as brokerId K + 1; a former leader may still be registered as 0.
  return free.find((id) => Number(id.slice(1)) + 1 === brokerId) ?? (free.length === 1 ? (free[0] ?? null) : null)
}

/** The errors of nodes that did not respond, printed below the table. */
function troubles(members: readonly NodeStatus[]): string {
  return members.flatMap((node) => (node.error === null ? [] : [`  ${nodeName(node)}: ${node.error}\n`])).join('')
}

function nodeName({ id, brokerId }: NodeStatus): string {
  return id ?? `brokerId ${brokerId}`
}

/** A column of the node table. */
interface Column {
  readonly head: string
  /** `follower` is the leader's view of the node. */
  readonly of: (node: NodeStatus, follower: FollowerStatus | undefined) => string
  /** The cell for a follower that is not registered with a name server. Defaults to `UNKNOWN`. */
  readonly ofAbsent?: (follower: FollowerStatus) => string
}

const columns: readonly Column[] = [
  { head: '  node', of: (node) => `  ${nodeName(node)}`, ofAbsent: ({ id }) => `  ${id}` },
  { head: 'pid', of: ({ pid }) => shown(pid) },
  { head: 'address', of: ({ address }) => address },
  { head: 'role', of: roleText, ofAbsent: (row) => (heard(row) ? 'not registered' : 'down') },
  { head: 'last index', of: ({ lastIndex }) => shown(lastIndex) },
  { head: 'commit index', of: ({ commitIndex }) => shown(commitIndex) },
  { head: 'flushed bytes', of: ({ flushedOffset }) => shown(flushedOffset) },
  { head: 'lag entries', of: (_node, row) => (row === undefined ? UNKNOWN : lagText(row)), ofAbsent: lagText },
  { head: 'disk usage', of: ({ bytesOnDisk: bytes }) => (bytes === null ? UNKNOWN : bytesText(bytes)) },
  { head: 'version', of: ({ version }) => (version === null || version === '' ? UNKNOWN : version) },
]

function nodeTable(members: readonly NodeStatus[], leader: NodeStatus | undefined): string {
  const followers = leader?.followers ?? []
  const rows = members.map((node) => {
    const follower = followers.find(({ id }) => id === node.id)
    return columns.map(({ of }) => of(node, follower))
  })
  const absent = followers
    .filter(({ id }) => !members.some((node) => node.id === id))
    .map((row) => columns.map(({ ofAbsent }) => ofAbsent?.(row) ?? UNKNOWN))
  const head = columns.map((column) => column.head)
  return table(head, [...rows, ...absent])
}

function roleText(node: NodeStatus, follower: FollowerStatus | undefined): string {
  if (node.role !== 'unreachable') return `${node.role}${ailments(node, follower)}`
  return heard(follower) ? 'no response' : 'down'
}

function ailments({ trusted, diskFull }: NodeStatus, follower: FollowerStatus | undefined): string {
  const log = trusted === false ? ' (log possibly incomplete)' : follower?.state === 'filling' ? ' (initial sync)' : ''
  return `${log}${diskFull === true ? ' (disk full)' : ''}`
}

/**
 * Followers respond to heartbeats many times per second, so one that is silent for this long is down or partitioned.
 */
const SILENT_MS = 2_000

function heard(follower: FollowerStatus | undefined): boolean {
  return follower === undefined || follower.lastContactMs < SILENT_MS
}

function lagText({ lagEntries, lagBytes }: FollowerStatus): string {
  return lagEntries === 0 ? '0' : `${lagEntries} (${bytesText(lagBytes)})`
}

function shown(value: number | null): string {
  return value === null ? UNKNOWN : String(value)
}

/** The problems that make `raftmq status` exit with code 1. */
export function problemsOf(nodes: readonly BrokerNode[], report: NamesrvReport): string[] {
  if (nodes.length === 0) return ['no broker is registered']
  if (nodes.every(({ runtime }) => runtime === undefined)) return ['no node reported its status']
  const groups = [...new Set(nodes.map(({ brokerName }) => brokerName))]
  const rivalled = new Set(report.rejected.filter(({ isRival }) => isRival).map(({ brokerName }) => brokerName))
  return [
    ...groups.flatMap((group) => leaderProblem(group, nodes) ?? []),
    ...[...rivalled].map((group) => `${group} has conflicting masters`),
    ...nodes.flatMap((node) =>
      rejectionsOf(node).map(({ namesrv, reason }) => `name server ${namesrv} rejects ${node.address}: ${reason}`),
    ),
    ...nodes.flatMap((node) =>
      peerRefusalsOf(node).map(({ peer, reason }) => `${node.address} cannot join its peer ${peer}: ${reason}`),
    ),
  ]
}

/** Any client can trigger a rejection, so these lines alone do not fail the command. */
function reportText({ rejected, authRefusals }: NamesrvReport): string {
  const lines = rejected.map(
    ({ brokerName, address, reason, isRival }) =>
      `${brokerName}: ${isRival ? 'CONFLICTING MASTER' : 'the name server rejected'} ${address}: ${reason}\n`,
  )
  const refusals = [...authRefusals.values()].reduce((sum, count) => sum + count, 0)
  if (refusals > 0) lines.push(`name server authentication failures: ${refusals}\n`)
  return lines.join('')
}

function leaderProblem(group: string, nodes: readonly BrokerNode[]): string | undefined {
  const leader = nodes.find(({ brokerName, brokerId }) => brokerName === group && brokerId === LEADER_ID)
  if (leader?.responseCode !== undefined) return `the leader of ${group} rejected the status request`
  // Stock brokers report no role.
  const leads = leader?.runtime !== undefined && (leader.runtime.get('raftmq.role') ?? 'leader') === 'leader'
  return leads ? undefined : `${group} has no leader`
}

function rejectionsOf({ runtime }: BrokerNode): NamesrvRejections {
  return NamesrvRejections.decode(Buffer.from(runtime?.get('raftmq.namesrvRejections') ?? '[]'))
}

function peerRefusalsOf({ runtime }: BrokerNode): PeerRefusals {
  return PeerRefusals.decode(Buffer.from(runtime?.get('raftmq.peerRefusals') ?? '[]'))
}
