/** Reads many records by their CommitLog offsets, and looks up and walks each frame once. */
import { toError } from '../../lib/errors.ts'
import { type BatchOpener, messageInRecord } from '../../message/batch-record.ts'
import { frameOffset, recordContaining } from '../../message/entry-frame.ts'
import { READ_DISTANCE_BYTES } from './consume-queue-pull.ts'

/** By offset, the record or the error of its read. An offset at which no message starts has neither. */
export type RecordsByOffset = ReadonlyMap<number, Buffer | Error | undefined>

export async function readRecords(
  offsets: readonly number[],
  frameAt: (offset: number) => Promise<Buffer | undefined>,
  batches: BatchOpener,
): Promise<RecordsByOffset> {
  const found = new Map<number, Buffer | Error | undefined>()
  const readRun = async (run: readonly number[]): Promise<void> => {
    let frame: Buffer | undefined
    let at: number | undefined
    for (const offset of run) {
      try {
        if (frame === undefined || offset >= frameOffset(frame, 0) + frame.length) {
          frame = await frameAt(offset)
          at = undefined
        }
        if (frame === undefined) continue
        const start = offset - frameOffset(frame, 0)
        at = recordContaining(frame, start, at)
        if (at !== undefined) found.set(offset, messageInRecord(frame, at, start, batches))
      } catch (error) {
        found.set(offset, toError(error))
      }
    }
  }
  await Promise.all(runsOf(offsets).map(readRun))
  return found
}

/** Sorts the offsets into runs that one disk read may serve. Each read takes a turn, so runs are read concurrently. */
function runsOf(offsets: readonly number[]): number[][] {
  const runs: number[][] = []
  for (const offset of offsets.toSorted((a, b) => a - b)) {
    const run = runs.at(-1)
    if (run !== undefined && offset - (run[0] ?? 0) < READ_DISTANCE_BYTES) run.push(offset)
    else runs.push([offset])
  }
  return runs
}
