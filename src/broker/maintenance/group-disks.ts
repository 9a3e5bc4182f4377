/**
 * How full the disks of a group are. Expired segments are deleted for the sake of the fullest one. Those that have not
 * expired are deleted only where the group could soon write no more: one follower with a full disk, whatever fills it,
 * costs nobody messages for which the others have room.
 */
import { isCount, isNumber, struct } from '../../lib/guards.ts'
import { hasQuorum, quorumValue } from '../../raft/membership/quorum.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import { type DiskSpace, usedRatio } from '../../store/fs/file-system.ts'

/** As a node says it of itself. Log and queues may lie on two disks. */
export interface NodeDisks {
  readonly data: DiskSpace
  readonly log: DiskSpace
  /** Where its log starts. */
  readonly startOffset: number
}

const isDiskSpace = struct<DiskSpace>({ totalBytes: isNumber, freeBytes: isNumber })
export const isNodeDisks = struct<NodeDisks>({ data: isDiskSpace, log: isDiskSpace, startOffset: isCount })

/** `disks` once the node has let go of all before `startOffset`, which takes a moment: until then it is no reason for more to go. */
export function settled(disks: NodeDisks, startOffset: number): NodeDisks {
  const goingBytes = Math.max(0, startOffset - disks.startOffset)
  const freed = ({ totalBytes, freeBytes }: DiskSpace): DiskSpace => ({ totalBytes, freeBytes: freeBytes + goingBytes })
  return { data: freed(disks.data), log: freed(disks.log), startOffset }
}

/** Of the fuller one, from 0 to 1. */
export function fullerRatio({ data, log }: NodeDisks): number {
  return Math.max(usedRatio(data), usedRatio(log))
}

function freeRatio(disks: NodeDisks): number {
  return 1 - fullerRatio(disks)
}

export interface KnownDisks {
  readonly status: Pick<ReplicaStatus, 'members' | 'progress'>
  readonly own: NodeDisks
  /** Of those who were asked and answered. Who did not is taken to be as full as the fullest. */
  readonly others: ReadonlyMap<string, NodeDisks>
}

export interface UsedDisks {
  /** Shares that are in use, from 0 to 1. */
  readonly fullest: number
  /** The fullest disk of the quorum that has most room: once that is full, the group writes no more. */
  readonly needed: number
}

export function usedDisks(known: KnownDisks): UsedDisks {
  return { fullest: 1 - least(known, freeRatio), needed: 1 - inQuorum(known, freeRatio) }
}

/** Room for entries until the disks are looked at again, or old segments go. */
const ENTRIES_BYTES = 1 << 20

/** Whether the group writes on without `id`: others are a quorum who have just said that they have room. */
export function canSpare({ status, own, others }: KnownDisks, id: string): boolean {
  return hasQuorum(status.members, (voter) => {
    const follower = status.progress[voter]
    const disks = follower === undefined ? own : others.get(voter)
    return voter !== id && disks !== undefined && follower?.filled !== false && freeOf(disks) > ENTRIES_BYTES
  })
}

/** Bytes that the log may grow by until the quorum that has most room leaves no more than `keptOf` one of its disks. */
export function roomForLog(known: KnownDisks, keptOf: (log: DiskSpace) => number): number {
  return inQuorum(known, (disks) => roomOn(disks, keptOf))
}

/** The same of one node. */
export function roomOn(disks: NodeDisks, keptOf: (log: DiskSpace) => number): number {
  return freeOf(disks) - keptOf(disks.log)
}

/** A file system that does not know its size says nothing of its room either. */
function freeOf({ log }: NodeDisks): number {
  return log.totalBytes === 0 ? Infinity : log.freeBytes
}

function least({ own, others }: KnownDisks, roomOf: (disks: NodeDisks) => number): number {
  return Math.min(...[own, ...others.values()].map(roomOf))
}

function inQuorum(known: KnownDisks, roomOf: (disks: NodeDisks) => number): number {
  const { status, own, others } = known
  const unknown = least(known, roomOf)
  return quorumValue(status.members, (id) => {
    const disks = id in status.progress ? others.get(id) : own
    return disks === undefined ? unknown : roomOf(disks)
  })
}
