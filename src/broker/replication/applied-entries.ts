/** Reads committed entries from the log and decodes them for the state machine. */
import { assert } from '../../lib/assert.ts'
import type { Loan } from '../../lib/buffer-pool.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import {
  FrameKind,
  frameCommand,
  frameIndex,
  frameKind,
  frameLength,
  frameRecordCount,
  frameTerm,
  frameTimestampMs,
} from '../../message/entry-frame.ts'
import type { UnrecoverableEntries } from '../../store/recovery/unrecoverable-entries.ts'
import type { EntryBytes } from '../../store/commitlog/log-reader.ts'
import { refusal } from '../common/errors.ts'
import type { AppliedEntry, StateMachineDeps } from './state-machine.ts'

interface EntryLog {
  read(
    first: number,
    last: number,
    maxBytes: number,
    loan?: Loan,
  ): EntryBytes | undefined | Promise<EntryBytes | undefined>
}

interface DamagedLog extends EntryLog {
  termAt(index: number): number | undefined
}

/** How long to wait for a repair from a peer before rereading corrupt entries. */
const ROT_WAIT_MS = 200

/** Wraps `log` so that unrecoverable entries are read as empty entries. */
export function withGivenUp(log: DamagedLog, givenUp: Pick<UnrecoverableEntries, 'ranges' | 'entriesFrom'>): EntryLog {
  if (givenUp.ranges.length === 0) return log
  return {
    read(first, last, maxBytes, loan) {
      const found = log.read(first, last, maxBytes, loan)
      if (!(found instanceof Promise)) return found
      return found.catch((error: unknown) => {
        const empty =
          errorCode(error) === 'STORE_CORRUPT' ? givenUp.entriesFrom(first, last, log.termAt.bind(log)) : undefined
        if (empty === undefined) throw error
        return empty
      })
    },
  }
}

/** Reads entries for the state machine. On corruption, retries until the entries are repaired from a peer. */
export function entryReader(log: EntryLog, clock: Clock): StateMachineDeps['readEntries'] {
  const read: StateMachineDeps['readEntries'] = (first, last, maxBytes, loan) => {
    const found = log.read(first, last, maxBytes, loan)
    if (!(found instanceof Promise)) return split(found, first)
    return found.then(
      (entries) => split(entries, first),
      async (error: unknown) => {
        if (errorCode(error) !== 'STORE_CORRUPT') throw error
        await sleep(clock, ROT_WAIT_MS)
        return read(first, last, maxBytes, loan)
      },
    )
  }
  return read
}

function split(entries: { readonly bytes: readonly Uint8Array[] } | undefined, first: number): readonly AppliedEntry[] {
  if (entries === undefined) throw refusal('BROKER_REJECTED', `committed entry ${first} is not in the log`)
  const applied: AppliedEntry[] = []
  for (const bytes of entries.bytes) {
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < buffer.length; ) {
      const length = frameLength(buffer, at)
      assert(length > 0 && at + length <= buffer.length, 'frame must be complete')
      applied.push(entryAt(buffer.subarray(at, at + length)))
      at += length
    }
  }
  return applied
}

function entryAt(frame: Buffer): AppliedEntry {
  const command = isData(frame) ? frameCommand(frame, 0) : undefined
  return {
    id: { index: frameIndex(frame, 0), term: frameTerm(frame, 0) },
    timestampMs: frameTimestampMs(frame, 0),
    // Copy it, because a table may retain a view of the command's bytes.
    command: command === undefined ? undefined : Buffer.from(command),
    recordCount: frameRecordCount(frame, 0),
    frame,
  }
}

function isData(frame: Buffer): boolean {
  return frameKind(frame, 0) === FrameKind.data
}
