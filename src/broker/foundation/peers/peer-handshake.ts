/** The peer handshake messages, and the rules for rejecting a peer. Pure functions. */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { isCount, isNumber, isObject, isString, literal, maybe, struct } from '../../../lib/guards.ts'
import { isNodeId } from '../../../raft/protocol/message-guards.ts'
import { PEER_FORMAT_VERSION } from './peer-wire.ts'

/** The kind of peer connection: Raft messages, or RPCs between nodes. */
export type LinkKind = 'raft' | 'service'

/** The names under which a node registers. All nodes of a group must agree. */
interface RouteNames {
  readonly brokerName: string
  readonly brokerClusterName: string
}

interface FeatureLevels {
  /** The feature level of the group, as far as the node knows. */
  readonly featureLevel: number
  /** The highest level that the node's build supports. */
  readonly supportedLevel: number
}

export interface Hello extends RouteNames, FeatureLevels {
  readonly formatVersion: number
  readonly group: string
  /** Undefined if the node has not joined a cluster yet. */
  readonly clusterId: string | undefined
  readonly from: string
  readonly to: string
  /** Changes at every process start, so that a leader resets the match index of a restarted peer. */
  readonly incarnation: string
  readonly linkKind: LinkKind
  /** The sender's advertised peer address (`host:port`), or undefined if it does not listen for peers. */
  readonly peerAddress: string | undefined
  /** The sender's configured limit on unflushed bytes with async flush. */
  readonly maxUnflushedBytes: number
  /** The sender's wall clock time. */
  readonly nowMs: number
}

export interface Identity extends RouteNames, FeatureLevels {
  readonly group: string
  readonly id: string
  readonly clusterId: string | undefined
  readonly incarnation: string
  /** The advertised peer address, as in `Hello`. */
  readonly peerAddress: string | undefined
  readonly maxUnflushedBytes: number
  readonly nowMs: number
}

/** The membership as known to a node. */
export interface KnownMembers {
  readonly ids: ReadonlySet<string>
  /** Nodes permanently removed by a committed membership change. */
  readonly removed: Pick<ReadonlySet<string>, 'has'>
}

/** The reason for rejecting a peer. */
export interface Rejection {
  readonly reason: string
  /** Whether the peer was removed from the group and must not retry. */
  readonly isRemoved: boolean
}

export function helloOf(own: Identity, to: string, linkKind: LinkKind): Hello {
  return {
    formatVersion: PEER_FORMAT_VERSION,
    featureLevel: own.featureLevel,
    supportedLevel: own.supportedLevel,
    group: own.group,
    brokerName: own.brokerName,
    brokerClusterName: own.brokerClusterName,
    clusterId: own.clusterId,
    from: own.id,
    to,
    incarnation: own.incarnation,
    linkKind,
    peerAddress: own.peerAddress,
    maxUnflushedBytes: own.maxUnflushedBytes,
    nowMs: own.nowMs,
  }
}

const isHello = struct<Hello>({
  formatVersion: isCount,
  featureLevel: isCount,
  supportedLevel: isCount,
  group: isString,
  brokerName: isString,
  brokerClusterName: isString,
  clusterId: maybe(isString),
  from: isNodeId,
  to: isString,
  incarnation: isString,
  linkKind: literal('raft', 'service'),
  peerAddress: maybe(isString),
  maxUnflushedBytes: isCount,
  nowMs: isNumber,
})

/** Validates a hello and returns undefined if it is malformed. Null fields count as absent. */
export function readHello(value: unknown): Hello | undefined {
  if (!isObject(value)) return undefined
  const hello = Object.fromEntries(Object.entries(value).filter(([, field]) => field !== null))
  return isHello(hello) ? hello : undefined
}

const formatMismatch = (version: number): string =>
  `format version mismatch: got ${version}, expected ${PEER_FORMAT_VERSION}`

type Reason = readonly [
  refuses: (own: Identity, hello: Hello, members: KnownMembers) => boolean,
  text: (own: Identity, hello: Hello) => string,
]

const differsIn = (key: keyof RouteNames): Reason => [
  (own, hello) => hello[key] !== own[key],
  (own, hello) =>
    `${key} is ${hello[key]} on ${hello.from} but ${own[key]} on ${own.id}: set the same ${key} on all nodes of a group`,
]

/** Whether `reason` is that of a rejection because `brokerName` or `brokerClusterName` differ. */
export const isNameMismatch = (reason: string): boolean => /^broker(?:Cluster)?Name is /.test(reason)

const outdated = (id: string, { supportedLevel }: FeatureLevels, { featureLevel }: FeatureLevels): string =>
  `the group is at feature level ${featureLevel}, but the build of ${id} supports only level ${supportedLevel}: upgrade ${id}`

const reasons: readonly Reason[] = [
  [(_, hello) => hello.formatVersion !== PEER_FORMAT_VERSION, (_, hello) => formatMismatch(hello.formatVersion)],
  // Checked before the group name, which defaults to brokerName, so that the error names the setting that differs.
  differsIn('brokerName'),
  differsIn('brokerClusterName'),
  [
    (own, hello) => hello.group !== own.group,
    (own, hello) => `group mismatch: got ${hello.group}, expected ${own.group}`,
  ],
  [
    (own, hello) => hello.to !== own.id,
    (own, hello) => `node id mismatch: expected to reach ${hello.to}, but reached ${own.id}`,
  ],
  [(own, hello) => hello.from === own.id, (own) => `duplicate node id ${own.id}: give each node of a group its own id`],
  [
    (own, hello) => own.clusterId !== undefined && hello.clusterId !== undefined && own.clusterId !== hello.clusterId,
    (own, hello) => `cluster mismatch: got ${hello.clusterId ?? '?'}, expected ${own.clusterId ?? '?'}`,
  ],
  [
    (_, hello) => hello.supportedLevel < MINIMUM_LEVEL,
    (own, hello) =>
      `the build of ${hello.from} supports only level ${hello.supportedLevel}, and is too old for a rolling upgrade to that of ` +
      `${own.id}: return ${own.id} to its previous build, or upgrade all nodes while they are stopped`,
  ],
  [(own, hello) => hello.supportedLevel < own.featureLevel, (own, hello) => outdated(hello.from, hello, own)],
  [(own, hello) => own.supportedLevel < hello.featureLevel, (own, hello) => outdated(own.id, own, hello)],
  [isRemoved, (own, hello) => removalOf(own, hello.from).reason],
  [isUnknownNode, (own, hello) => `node ${hello.from} is not a member of ${own.group}`],
]

function isRemoved(_own: Identity, hello: Hello, { removed }: KnownMembers): boolean {
  return removed.has(hello.from)
}

/**
 * Whether the sender has no cluster id and is not a known member. A node of the same cluster is always accepted,
 * because this node's membership may be stale and the sender may be its leader. A node without a cluster id accepts any
 * sender.
 */
function isUnknownNode(own: Identity, hello: Hello, { ids }: KnownMembers): boolean {
  return own.clusterId !== undefined && hello.clusterId === undefined && !ids.has(hello.from)
}

/** The rejection sent to a peer that was permanently removed from the group. */
export function removalOf(own: Identity, peer: string): Rejection {
  return { reason: `node ${peer} was removed from ${own.group}`, isRemoved: true }
}

/** The rejection for an unparsable hello that declares another format version. Undefined for any other input. */
export function formatRejection(value: unknown): Rejection | undefined {
  if (typeof value !== 'object' || value === null || !('formatVersion' in value)) return undefined
  const { formatVersion } = value
  if (typeof formatVersion !== 'number' || formatVersion === PEER_FORMAT_VERSION) return undefined
  return { reason: formatMismatch(formatVersion), isRemoved: false }
}

/** The reason to reject the sender of `hello`, or undefined to accept it. */
export function rejectionOf(own: Identity, hello: Hello, members: KnownMembers): Rejection | undefined {
  const row = reasons.find(([rejects]) => rejects(own, hello, members))
  return row === undefined ? undefined : { reason: row[1](own, hello), isRemoved: row[0] === isRemoved }
}

/** Parses a rejection leniently: a malformed value is still a rejection. */
export function readRejection(value: unknown): Rejection {
  const { reason, isRemoved: removed } = isObject(value) ? value : { reason: value, isRemoved: false }
  return { reason: isString(reason) ? reason : 'no reason given', isRemoved: removed === true }
}
