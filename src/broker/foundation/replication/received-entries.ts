/**
 * Validates entries from a peer before they are appended. A checksum only proves that they arrived intact, and an entry
 * that cannot be decoded would stop this node at every start.
 */
import { isDeepStrictEqual } from 'node:util'
import { unpackBounded } from '../../../lib/bounded-msgpack.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { logRecordError, messagesInRecord } from '../../../message/batch-record.ts'
import {
  frameCommand,
  frameIndex,
  FrameKind,
  frameKind,
  frameOffset,
  frameRecordCount,
  frameRecordsStart,
} from '../../../message/entry-frame.ts'
import { lostMessages } from '../../../message/lost-entry.ts'
import { recordOffset, recordSize } from '../../../message/record.ts'
import { raftErrors } from '../../../raft/protocol/errors.ts'
import type { MembershipEntry } from '../../../raft/protocol/types.ts'
import { readCommand } from '../metadata/command-codec.ts'
import { checkMembershipSize, decodeMembership, encodeMembership } from './raft-log.ts'

type Tables = Pick<ReadonlySet<string>, 'has'>

/** Throws `RAFT_BAD_ENTRIES` unless every frame can be decoded and the memberships among them are those `announced`. */
export function checkReceived(frames: readonly Buffer[], announced: readonly MembershipEntry[], tables: Tables): void {
  let memberships = 0
  try {
    for (const frame of frames) {
      const kind = frameKind(frame, 0)
      if (kind === FrameKind.membership) checkMembership(frame, announced[memberships++])
      else if (kind === FrameKind.data) checkData(frame, tables)
      else if (kind === FrameKind.lost) lostMessages(frame)
      if (kind !== FrameKind.data && frameRecordCount(frame, 0) > 0) throw new Error('only data entries have records')
    }
    if (memberships < announced.length) throw new Error('an announced membership is missing')
  } catch (error) {
    throw raftErrors.create('RAFT_BAD_ENTRIES', `invalid entry: ${errorMessage(error)}`, error)
  }
}

function checkMembership(frame: Buffer, announced: MembershipEntry | undefined): void {
  const bytes = frameCommand(frame, 0)
  if (bytes === undefined || announced?.index !== frameIndex(frame, 0)) throw new Error('a membership is not announced')
  checkMembershipSize(announced.membership)
  unpackBounded(bytes)
  const [stored, expected] = [decodeMembership(bytes), announced.membership].map(encodeMembership)
  if (!isDeepStrictEqual(stored, expected)) throw new Error('a membership differs from the one announced')
}

function checkData(frame: Buffer, tables: Tables): void {
  const command = frameCommand(frame, 0)
  const table = command && readCommand(command).table
  if (table !== undefined && !tables.has(table)) throw new Error(`this build has no table ${table.slice(0, 100)}`)
  const offset = frameOffset(frame, 0)
  let records = 0
  for (let at = frameRecordsStart(frame, 0); at < frame.length; at += recordSize(frame, at)) {
    const problem = logRecordError(frame, at, frame.length)
    if (problem !== undefined) throw new Error(problem)
    if (recordOffset(frame, at) !== offset + at) throw new Error("a record's offset field does not match its position")
    records += messagesInRecord(frame, at)
  }
  if (records !== frameRecordCount(frame, 0)) throw new Error('the number of records is wrong')
}
