/** Committed entries, read from the log and taken apart for the state machine. */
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

/** How long to wait for a peer's bytes in the place of damaged ones before looking again. */
const ROT_WAIT_MS = 200

/** `log` as it is applied: with empty entries in the place of those that are given up. */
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

/** Gives what `log` has to the state machine. Waits where bytes have rotted: peers have them. */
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
  if (entries === undefined) throw refusal('BROKER_REFUSED', `committed entry ${first} is not in the log`)
  const applied: AppliedEntry[] = []
  for (const bytes of entries.bytes) {
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < buffer.length; ) {
      const length = frameLength(buffer, at)
      assert(length > 0 && at + length <= buffer.length, 'frames are whole')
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
    // A copy: what a table keeps of a command may be a view of it.
    command: command === undefined ? undefined : Buffer.from(command),
    recordCount: frameRecordCount(frame, 0),
    frame,
  }
}

function isData(frame: Buffer): boolean {
  return frameKind(frame, 0) === FrameKind.data
}
