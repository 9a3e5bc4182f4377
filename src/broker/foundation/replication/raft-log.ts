/** Adapts the CommitLog to Raft's log store interface: encodes memberships and reports record offsets to drafts. */
import { pack, unpack } from 'msgpackr'
import { assert } from '../../../lib/assert.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { raftErrors } from '../../../raft/protocol/errors.ts'
import { withoutEmpty } from '../../../raft/membership/memberships.ts'
import type { LogState, LogStore, SnapshotSource } from '../../../raft/protocol/ports.ts'
import { withIds } from '../../../raft/membership/removed-ids.ts'
import type { Membership, MembershipEntry, RemovedIds, SnapshotMeta } from '../../../raft/protocol/types.ts'
import type { CommitLog } from '../../../store/index.ts'
import type { Draft } from './proposal-flight.ts'

/** Operations beyond the CommitLog itself, such as sending and installing snapshots. */
export interface RaftLogPorts {
  /** Whether the remaining disk space is reserved for deleting segments. Rejected entries are resent by the leader. */
  isSpaceReserved(this: void): boolean
  setDurable(this: void, durable: boolean): void
  /** Called before the log is truncated after `index`. Throws if that is not allowed. */
  checkTruncation(this: void, index: number): void
  /** Throws `RAFT_BAD_ENTRIES` for frames whose contents must not be appended. */
  checkReceived(this: void, frames: readonly Buffer[], announced: readonly MembershipEntry[]): void
  /** Called for an append whose log frames fail their checksums. It is rejected, and the leader sends it again. */
  damaged(this: void, reason: string): void
  open(): Promise<SnapshotSource>
  apply(meta: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void>
}

export function raftLog(log: CommitLog, ports: RaftLogPorts): LogStore<Draft> {
  const state = (): LogState => {
    const { start, runs, memberships } = log.state()
    return {
      start: { index: start.index, term: start.term },
      runs,
      memberships: memberships.map(({ index, bytes }) => ({ index, membership: decodeMembership(bytes) })),
    }
  }
  const reportDamage = (error: unknown): void => {
    if (error instanceof Error && 'isDamaged' in error) ports.damaged(error.message)
  }
  return {
    state,
    append(id, draft) {
      draft.placed = log.append(id, draft.entry)
    },
    appendEmpty: (id) => log.appendEmpty(id),
    appendMembership: (id, membership) => log.appendMembership(id, encodeMembership(membership)),
    appendFrames(entries, runs, memberships) {
      // Only one append may wait for space. More would consume freed space before segments can be deleted.
      if (ports.isSpaceReserved() || (log.isDiskFull && log.pendingBytes > 0)) {
        throw raftErrors.create('RAFT_LOG_FULL', 'the disk is full')
      }
      try {
        log.appendFrames(entries, runs, (frames) => ports.checkReceived(frames, memberships))
      } catch (error) {
        reportDamage(error)
        throw error
      }
    },
    validateFrames(entries, runs, memberships) {
      try {
        const frames = log.verifyFrames(entries, runs)
        if (frames === undefined) return 'the preceding entry is corrupt on this node and awaiting repair'
        ports.checkReceived(frames, memberships)
        return undefined
      } catch (error) {
        if (errorCode(error) !== 'RAFT_BAD_ENTRIES') throw error
        reportDamage(error)
        return errorMessage(error)
      }
    },
    conflictsWithCommitted: ports.checkTruncation,
    truncateAfter(index) {
      ports.checkTruncation(index)
      return log.truncateAfter(index)
    },
    stable: () => log.stable(),
    setDurable: ports.setDurable,
    flush: () => log.flush(),
    durableIndex: () => log.durableIndex,
    read: (first, last, maxBytes, loan) => log.read(first, last, maxBytes, loan),
    byteLength: (first, last) => log.byteLength(first, last),
    openSnapshot: () => ports.open(),
    async installSnapshot(meta, chunks) {
      checkMembershipSize(meta.membership.membership)
      await ports.apply(meta, chunks)
      return state()
    },
  }
}

export function encodeMembership(membership: Membership): Buffer {
  const { voters, outgoing, learners, clusterId, learnersNext = [], removed = [], addresses = {} } = membership
  // Consecutive ids become ranges, because the log start file is limited to 4 KiB.
  const removedIds = withIds(removed, [])
  return pack([voters, outgoing, learners, clusterId ?? null, learnersNext, removedIds, Object.entries(addresses)])
}

/** The space available for a membership in the 4 KiB log start file. */
const MEMBERSHIP_BYTES_MAX = 3_900

/** Throws `RAFT_BAD_ENTRIES` if a membership from a peer would not fit in the log start file. */
export function checkMembershipSize(membership: Membership): void {
  const bytes = encodeMembership(membership).length
  if (bytes > MEMBERSHIP_BYTES_MAX) {
    throw raftErrors.create(
      'RAFT_BAD_ENTRIES',
      `membership is too large: ${bytes} bytes; the maximum is ${MEMBERSHIP_BYTES_MAX}`,
    )
  }
}

/** Decodes a membership from the log. The bytes passed the frame checksum, so a wrong shape is a bug. */
export function decodeMembership(bytes: Uint8Array): Membership {
  const fields: unknown = unpack(bytes)
  assert(Array.isArray(fields), 'membership must be an array')
  const [voters, outgoing, learners, clusterId, learnersNext, removed, addresses] = fields as unknown[]
  assert(isIds(voters) && isIds(outgoing) && isIds(learners), 'membership must list node ids')
  assert(
    isIds(learnersNext) && isRemovedIds(removed) && isPairs(addresses),
    'membership must list node ids and addresses',
  )
  const named = typeof clusterId === 'string' ? { clusterId } : {}
  return withoutEmpty({
    voters,
    outgoing,
    learners,
    learnersNext,
    removed,
    addresses: Object.fromEntries(addresses),
    ...named,
  })
}

export function membershipEntry(index: number, bytes: Uint8Array): MembershipEntry {
  return { index, membership: decodeMembership(bytes) }
}

function isPairs(value: unknown): value is (readonly [string, string])[] {
  return Array.isArray(value) && value.every((pair) => isIds(pair) && pair.length === 2)
}

function isIdRange(value: unknown): boolean {
  return Array.isArray(value) && value.length === 2 && value.every(Number.isInteger)
}

function isRemovedIds(value: unknown): value is RemovedIds {
  return Array.isArray(value) && value.every((item) => typeof item === 'string' || isIdRange(item))
}

function isIds(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((id) => typeof id === 'string')
}
