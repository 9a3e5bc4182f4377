import type { Command } from 'commander'
import { Admin, type BrokerNode } from '../../client/admin/admin.ts'
import { NameServers } from '../../client/admin/name-servers.ts'
import { textOf } from '../../client/core/java-json.ts'
import {
  cutQueuesOf,
  cutQueuesText,
  type CutQueueStatus,
  lossesOf,
  lossText,
  type LossStatus,
  rottenOf,
  type RottenStatus,
  rottenText,
} from './loss-text.ts'
import { bytesText, jsonOption, namesrvOption, print, processIo, table, withConnection } from './client-io.ts'
import type { ClientIo } from './client-io.ts'
import { problemsOf, reportText } from './status-problems.ts'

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
  /** `filling`: its disk was empty, or its log is in doubt, and its vote does not count until it has what was committed. */
  readonly state: string
}

interface NodeStatus {
  readonly broker: string
  readonly cluster: string
  readonly id: string | null
  readonly brokerId: number
  readonly pid: number | null
  /** Of the program that the node runs. */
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
  /** False: the log may lack what the node acknowledged before its machine went down. */
  readonly trusted: boolean | null
  /** True: it takes no writes, and does not lead, until there is room. */
  readonly diskFull: boolean | null
  readonly clusterId: string | null
  readonly followers: readonly FollowerStatus[]
  readonly losses: readonly LossStatus[]
  readonly truncatedQueues: readonly CutQueueStatus[]
  readonly corruptMessages: readonly RottenStatus[]
  readonly error: string | null
}

/** What stands where nobody told. */
const UNKNOWN = '–'

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('status')
    .summary('show broker groups, nodes, roles, terms and lags')
    .description(
      'Shows every broker group with its nodes: roles, mode, term, log, lag of the followers, disk. Exit code 1 if a group ' +
        'has no leader or rival masters, if a name server rejects a node, or if no node answers. `raftmq probe` tests sending.',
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

/** Of a node that does not say it: one of RocketMQ's; one that does not tell whoever asks; or one that is away. */
function roleOfSilent({ brokerId, error, refusedWith }: BrokerNode): string {
  if (error === undefined) return brokerId === 0 ? 'master' : 'slave'
  return refusedWith === undefined ? 'unreachable' : 'refused'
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
      const isRefused = leader === undefined && answers.some(({ role }) => role === 'refused')
      const head = isRefused ? `${broker}: refused` : heading(broker, leader)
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

/** The id of a node that does not tell it: of the leader's followers the one that nobody else is. */
function silentId(
  { brokerId }: NodeStatus,
  answers: readonly NodeStatus[],
  leader: NodeStatus | undefined,
): string | null {
  const free = (leader?.followers ?? []).map(({ id }) => id).filter((id) => !answers.some((node) => node.id === id))
  // A follower is registered under the number of its id and one more; a former leader still under 0.
  return free.find((id) => Number(id.slice(1)) + 1 === brokerId) ?? (free.length === 1 ? (free[0] ?? null) : null)
}

/** Why nodes gave no answer, below their table. */
function troubles(members: readonly NodeStatus[]): string {
  return members.flatMap((node) => (node.error === null ? [] : [`  ${nodeName(node)}: ${node.error}\n`])).join('')
}

function nodeName({ id, brokerId }: NodeStatus): string {
  return id ?? `brokerId ${brokerId}`
}

/** What the table of a group has of each node. */
interface Column {
  readonly head: string
  /** `follower`: what the leader knows of it. */
  readonly of: (node: NodeStatus, follower: FollowerStatus | undefined) => string
  /** The same of a node that the leader knows and no name server does; without it, nothing is known. */
  readonly ofAbsent?: (follower: FollowerStatus) => string
}

const columns: readonly Column[] = [
  { head: '  node', of: (node) => `  ${nodeName(node)}`, ofAbsent: ({ id }) => `  ${id}` },
  { head: 'pid', of: ({ pid }) => shown(pid) },
  { head: 'address', of: ({ address }) => address },
  { head: 'role', of: roleText, ofAbsent: (row) => (heard(row) ? 'not registered' : 'down') },
  { head: 'last index', of: ({ lastIndex }) => shown(lastIndex) },
  { head: 'committed index', of: ({ commitIndex }) => shown(commitIndex) },
  { head: 'flushed bytes', of: ({ flushedOffset }) => shown(flushedOffset) },
  { head: 'lag entries', of: (_node, row) => (row === undefined ? UNKNOWN : lagText(row)), ofAbsent: lagText },
  { head: 'on disk', of: ({ bytesOnDisk: bytes }) => (bytes === null ? UNKNOWN : bytesText(bytes)) },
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
  return heard(follower) ? 'no answer' : 'down'
}

function ailments({ trusted, diskFull }: NodeStatus, follower: FollowerStatus | undefined): string {
  const log = trusted === false ? ' (log in doubt)' : follower?.state === 'filling' ? ' (being filled)' : ''
  return `${log}${diskFull === true ? ' (disk full)' : ''}`
}

/** A node the leader has not heard for so long is down, or cut off: heartbeats are answered many times a second. */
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
