/** The CommitLog as Raft's log store: memberships become bytes, drafts learn where their records lie. */
import { pack, unpack } from 'msgpackr'
import { assert } from '../../lib/assert.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { raftErrors } from '../../raft/protocol/errors.ts'
import { withoutEmpty } from '../../raft/membership/memberships.ts'
import type { LogState, LogStore, ResetMeta, ResetSource } from '../../raft/protocol/ports.ts'
import { withIds } from '../../raft/membership/removed-ids.ts'
import type { Membership, MembershipEntry, RemovedIds } from '../../raft/protocol/types.ts'
import type { CommitLog } from '../../store/commitlog/commit-log.ts'
import type { Draft } from './proposal-flight.ts'

/** What the log alone does not do: how a state travels to a follower that is behind the log's start, and takes the place of what it had. */
export interface RaftLogPorts {
  /** Whether the room that the disk has is for letting go of segments: entries of a leader come again. */
  isRoomTaken(this: void): boolean
  setDurable(this: void, durable: boolean): void
  /** Asked before everything behind `index` is cut off; throws where that must not be. */
  mayCut(this: void, index: number): void
  /** Throws `RAFT_BAD_ENTRIES` for frames whose contents must not be appended. */
  checkReceived(this: void, frames: readonly Buffer[], announced: readonly MembershipEntry[]): void
  open(): Promise<ResetSource>
  apply(meta: ResetMeta, chunks: AsyncIterable<Uint8Array>): Promise<void>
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
  return {
    state,
    append(id, draft) {
      draft.placed = log.append(id, draft.entry)
    },
    appendEmpty: (id) => log.appendEmpty(id),
    appendMembership: (id, membership) => log.appendMembership(id, encodeMembership(membership)),
    appendFrames(entries, runs, memberships) {
      // One append waits for room. More would take at once what is made, before segments can go.
      if (ports.isRoomTaken() || (log.isDiskFull && log.pendingBytes > 0))
        throw raftErrors.create('RAFT_LOG_FULL', 'the disk is full')
      log.appendFrames(entries, runs, (frames) => ports.checkReceived(frames, memberships))
    },
    framesFault(entries, runs, memberships) {
      try {
        const frames = log.verifyFrames(entries, runs)
        if (frames === undefined) return 'the entry before them is corrupt here and awaits repair'
        ports.checkReceived(frames, memberships)
        return undefined
      } catch (error) {
        if (errorCode(error) !== 'RAFT_BAD_ENTRIES') throw error
        return errorMessage(error)
      }
    },
    conflictsWithCommitted: ports.mayCut,
    truncateAfter(index) {
      ports.mayCut(index)
      return log.truncateAfter(index)
    },
    stable: () => log.stable(),
    setDurable: ports.setDurable,
    durableIndex: () => log.durableIndex,
    read: (first, last, maxBytes, loan) => log.read(first, last, maxBytes, loan),
    byteLength: (first, last) => log.byteLength(first, last),
    openReset: () => ports.open(),
    async applyReset(meta, chunks) {
      checkMembershipSize(meta.membership.membership)
      await ports.apply(meta, chunks)
      return state()
    },
  }
}

export function encodeMembership(membership: Membership): Buffer {
  const { voters, outgoing, learners, clusterId, learnersNext = [], removed = [], places = {} } = membership
  // An older leader names those who left one by one, and the file of the log's start has 4 KiB for all of it.
  const gone = withIds(removed, [])
  return pack([voters, outgoing, learners, clusterId ?? null, learnersNext, gone, Object.entries(places)])
}

/** What is left for it of the 4 KiB that record the start of the log. */
const MEMBERSHIP_BYTES_MAX = 3_900

/** Throws `RAFT_BAD_ENTRIES` for a membership from a peer that could not be stored once the log starts behind it. */
export function checkMembershipSize(membership: Membership): void {
  const bytes = encodeMembership(membership).length
  if (bytes > MEMBERSHIP_BYTES_MAX) throw raftErrors.create('RAFT_BAD_ENTRIES', `a membership of ${bytes} bytes`)
}

/** A membership of the log; its bytes passed the frame's checksum, so a bad shape is our bug. */
export function decodeMembership(bytes: Uint8Array): Membership {
  const fields: unknown = unpack(bytes)
  assert(Array.isArray(fields), 'a membership is an array')
  const [voters, outgoing, learners, clusterId, learnersNext, removed, places] = fields as unknown[]
  assert(isIds(voters) && isIds(outgoing) && isIds(learners), 'a membership names nodes')
  assert(isIds(learnersNext) && isRemovedIds(removed) && isPairs(places), 'a membership names nodes and their places')
  const named = typeof clusterId === 'string' ? { clusterId } : {}
  return withoutEmpty({
    voters,
    outgoing,
    learners,
    learnersNext,
    removed,
    places: Object.fromEntries(places),
    ...named,
  })
}

export function membershipEntry(index: number, bytes: Uint8Array): MembershipEntry {
  return { index, membership: decodeMembership(bytes) }
}

function isPairs(value: unknown): value is (readonly [string, string])[] {
  return Array.isArray(value) && value.every((pair) => isIds(pair) && pair.length === 2)
}

function isStretch(value: unknown): boolean {
  return Array.isArray(value) && value.length === 2 && value.every(Number.isInteger)
}

function isRemovedIds(value: unknown): value is RemovedIds {
  return Array.isArray(value) && value.every((some) => typeof some === 'string' || isStretch(some))
}

function isIds(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((id) => typeof id === 'string')
}
