/**
 * Disk usage across a group. The fullest disk triggers deletion of expired segments. Unexpired segments are deleted
 * only when a quorum is running out of space, so one follower's full disk does not cost messages that the others can
 * store.
 */
import { type Guarded, isCount, isNumber, shape, struct } from '../../../lib/guards.ts'
import { hasQuorum, quorumValue } from '../../../raft/membership/quorum.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import { type DiskSpace, usedRatio } from '../../../store/index.ts'

const isDiskSpace = struct<DiskSpace>({ totalBytes: isNumber, freeBytes: isNumber })
/** Disk usage reported by a node. The log and the other data may be on different disks. */
export const isNodeDisks = shape({
  data: isDiskSpace,
  log: isDiskSpace,
  /** The start offset of the node's log. */
  startOffset: isCount,
})
export type NodeDisks = Guarded<typeof isNodeDisks>

/**
 * The disk usage that the node will have once it has deleted everything before `startOffset`. Deciding on this usage
 * keeps a deletion that is still pending from triggering another one.
 */
export function afterDeletion(disks: NodeDisks, startOffset: number): NodeDisks {
  const deletedBytes = Math.max(0, startOffset - disks.startOffset)
  const freed = ({ totalBytes, freeBytes }: DiskSpace): DiskSpace => ({
    totalBytes,
    freeBytes: freeBytes + deletedBytes,
  })
  return { data: freed(disks.data), log: freed(disks.log), startOffset }
}

/** The used fraction (0 to 1) of the fuller disk. */
export function fullerRatio({ data, log }: NodeDisks): number {
  return Math.max(usedRatio(data), usedRatio(log))
}

function freeRatio(disks: NodeDisks): number {
  return 1 - fullerRatio(disks)
}

export interface KnownDisks {
  readonly status: Pick<ReplicaStatus, 'members' | 'progress'>
  readonly own: NodeDisks
  /** The members that responded. The others are assumed to be as full as the fullest. */
  readonly others: ReadonlyMap<string, NodeDisks>
}

/** `afterDeletion` for every member. */
export function allAfterDeletion({ status, own, others }: KnownDisks, startOffset: number): KnownDisks {
  const entries = Array.from(others, ([id, disks]) => [id, afterDeletion(disks, startOffset)] as const)
  return { status, own: afterDeletion(own, startOffset), others: new Map(entries) }
}

export interface UsedDisks {
  /** The used fraction (0 to 1) of the fullest disk in the group. */
  readonly fullest: number
  /** The used fraction of the fullest disk in the quorum with the most free space. Writes stop when it is full. */
  readonly needed: number
}

export function usedDisks(known: KnownDisks): UsedDisks {
  return { fullest: 1 - minimum(known, freeRatio), needed: 1 - inQuorum(known, freeRatio) }
}

/**
 * Whether the known disks cover a quorum. If too many of the `asked` members did not respond, `UsedDisks.needed`
 * reflects only a minority of the group.
 */
export function isReportedByQuorum({ status, others }: KnownDisks, asked: readonly string[]): boolean {
  return hasQuorum(status.members, (voter) => !asked.includes(voter) || others.has(voter))
}

/** Space for the entries appended before the next disk check or segment deletion. */
const ENTRIES_BYTES = 1 << 20

/** Whether the group can keep writing without `id`, because a quorum of other members just reported free space. */
export function canSpare({ status, own, others }: KnownDisks, id: string): boolean {
  return hasQuorum(status.members, (voter) => {
    const follower = status.progress[voter]
    const disks = follower === undefined ? own : others.get(voter)
    return voter !== id && disks !== undefined && follower?.isSynced !== false && freeOf(disks) > ENTRIES_BYTES
  })
}

/** Bytes that the log may grow by before the quorum with the most free space reaches the headroom `reservedOf`. */
export function availableForLog(known: KnownDisks, reservedOf: (log: DiskSpace) => number): number {
  return inQuorum(known, (disks) => availableOn(disks, reservedOf))
}

/** Like `availableForLog`, for a single node. */
export function availableOn(disks: NodeDisks, reservedOf: (log: DiskSpace) => number): number {
  return freeOf(disks) - reservedOf(disks.log)
}

/** A file system that reports no size is treated as unlimited. */
function freeOf({ log }: NodeDisks): number {
  return log.totalBytes === 0 ? Infinity : log.freeBytes
}

function minimum({ own, others }: KnownDisks, measure: (disks: NodeDisks) => number): number {
  return Math.min(...[own, ...others.values()].map(measure))
}

function inQuorum(known: KnownDisks, measure: (disks: NodeDisks) => number): number {
  const { status, own, others } = known
  const unknown = minimum(known, measure)
  return quorumValue(status.members, (id) => {
    const disks = id in status.progress ? others.get(id) : own
    return disks === undefined ? unknown : measure(disks)
  })
}
