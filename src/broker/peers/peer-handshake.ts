/**
 * What two nodes tell each other before anything else. Pure: the decision is a table of reasons to refuse.
 */
import { between, isCount, isNumber, isObject, isString, literal, maybe, struct } from '../../lib/guards.ts'
import { isNodeId } from '../../raft/protocol/message-guards.ts'
import { COMMAND_VERSION, PEER_FORMAT_VERSION } from './peer-wire.ts'

export type Lane = 'raft' | 'service'

/** The names under which a node registers. All nodes of a group must agree; earlier versions do not send them. */
interface RouteNames {
  readonly brokerName?: string | undefined
  readonly brokerClusterName?: string | undefined
}

export interface Hello extends RouteNames {
  readonly formatVersion: number
  readonly commandVersion: number
  readonly group: string
  /** Undefined for a node that belongs to no cluster yet. */
  readonly clusterId: string | undefined
  readonly from: string
  readonly to: string
  /** New at every process start; by it a leader forgets what a restarted peer had matched. */
  readonly incarnation: string
  readonly lane: Lane
  /** `host:port` where the sender's peers reach it; undefined where it listens for none. */
  readonly place: string | undefined
  /** What it may have written and not flushed in async flush, by its own file. */
  readonly maxUnflushedBytes: number
  /** Its wall clock. */
  readonly nowMs: number | undefined
}

export interface Identity extends RouteNames {
  readonly group: string
  readonly id: string
  readonly clusterId: string | undefined
  readonly incarnation: string
  readonly place: string | undefined
  readonly maxUnflushedBytes: number
  readonly nowMs: number
}

/** Who takes part, as far as a node knows. */
export interface KnownMembers {
  readonly ids: ReadonlySet<string>
  /** Out for good, by a membership that is committed. */
  readonly removed: Pick<ReadonlySet<string>, 'has'>
}

/** Why a node is not talked to. */
export interface Refusal {
  readonly reason: string
  /** Whether the sender was removed from the group: it need not try again, ever. */
  readonly isRemoved: boolean
}

export function helloOf(own: Identity, to: string, lane: Lane): Hello {
  return {
    formatVersion: PEER_FORMAT_VERSION,
    commandVersion: COMMAND_VERSION,
    group: own.group,
    brokerName: own.brokerName,
    brokerClusterName: own.brokerClusterName,
    clusterId: own.clusterId,
    from: own.id,
    to,
    incarnation: own.incarnation,
    lane,
    place: own.place,
    maxUnflushedBytes: own.maxUnflushedBytes,
    nowMs: own.nowMs,
  }
}

const isHello = struct<Hello>({
  formatVersion: isCount,
  commandVersion: between(1, Number.MAX_SAFE_INTEGER),
  group: isString,
  brokerName: maybe(isString),
  brokerClusterName: maybe(isString),
  clusterId: maybe(isString),
  from: isNodeId,
  to: isString,
  incarnation: isString,
  lane: literal('raft', 'service'),
  place: maybe(isString),
  maxUnflushedBytes: isCount,
  nowMs: maybe(isNumber),
})

/** `value` as a Hello, or undefined if it is malformed. A field that is null counts as absent. */
export function readHello(value: unknown): Hello | undefined {
  if (!isObject(value)) return undefined
  const hello = Object.fromEntries(Object.entries(value).filter(([, field]) => field !== null))
  return isHello(hello) ? hello : undefined
}

const otherFormat = (version: number): string => `format version ${version}, here ${PEER_FORMAT_VERSION}`

type Reason = readonly [
  refuses: (own: Identity, hello: Hello, members: KnownMembers) => boolean,
  text: (own: Identity, hello: Hello) => string,
]

const differsIn = (key: keyof RouteNames): Reason => [
  (own, hello) => hello[key] !== undefined && hello[key] !== own[key],
  (own, hello) =>
    `${key} is ${hello[key]} on ${hello.from} but ${own[key]} on ${own.id}: set the same ${key} on all nodes of a group`,
]

/** Whether `reason` is that of a refusal because `brokerName` or `brokerClusterName` differ. */
export const isNameMismatch = (reason: string): boolean => /^broker(?:Cluster)?Name is /.test(reason)

const reasons: readonly Reason[] = [
  [(_, hello) => hello.formatVersion !== PEER_FORMAT_VERSION, (_, hello) => otherFormat(hello.formatVersion)],
  // Before the group, whose name defaults to brokerName.
  differsIn('brokerName'),
  differsIn('brokerClusterName'),
  [(own, hello) => hello.group !== own.group, (own, hello) => `group ${hello.group}, here ${own.group}`],
  [(own, hello) => hello.to !== own.id, (own, hello) => `it looks for node ${hello.to}, this is ${own.id}`],
  [(own, hello) => hello.from === own.id, (own) => `it has the id of this node, ${own.id}`],
  [
    (own, hello) => own.clusterId !== undefined && hello.clusterId !== undefined && own.clusterId !== hello.clusterId,
    (own, hello) => `cluster ${hello.clusterId ?? '?'}, here ${own.clusterId ?? '?'}`,
  ],
  [isRemoved, (own, hello) => removalOf(own, hello.from).reason],
  [isStranger, (own, hello) => `node ${hello.from} is no member of ${own.group}`],
]

function isRemoved(_own: Identity, hello: Hello, { removed }: KnownMembers): boolean {
  return removed.has(hello.from)
}

/**
 * Belongs to no cluster and is not expected here. Who is of this cluster is heard whatever this node knows of the
 * members: it may be behind, and the sender its leader. A node of no cluster knows nothing better than its caller.
 */
function isStranger(own: Identity, hello: Hello, { ids }: KnownMembers): boolean {
  return own.clusterId !== undefined && hello.clusterId === undefined && !ids.has(hello.from)
}

/** What `peer` hears once it is out of the group for good. */
export function removalOf(own: Identity, peer: string): Refusal {
  return { reason: `node ${peer} was removed from ${own.group}`, isRemoved: true }
}

/** Why a greeting that is none here is refused: it says that it is of another format. Undefined for what no node says. */
export function formatRefusal(value: unknown): Refusal | undefined {
  if (typeof value !== 'object' || value === null || !('formatVersion' in value)) return undefined
  const { formatVersion } = value
  if (typeof formatVersion !== 'number' || formatVersion === PEER_FORMAT_VERSION) return undefined
  return { reason: otherFormat(formatVersion), isRemoved: false }
}

/** Why `own` does not talk to `hello`'s sender, or undefined if it does. */
export function refusalOf(own: Identity, hello: Hello, members: KnownMembers): Refusal | undefined {
  const row = reasons.find(([refuses]) => refuses(own, hello, members))
  return row === undefined ? undefined : { reason: row[1](own, hello), isRemoved: row[0] === isRemoved }
}

/** `value` as a Refusal; whatever it is, it says no. */
export function readRefusal(value: unknown): Refusal {
  const { reason, isRemoved: removed } = isObject(value) ? value : { reason: value, isRemoved: false }
  return { reason: isString(reason) ? reason : 'no reason given', isRemoved: removed === true }
}
