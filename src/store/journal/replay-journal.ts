/** Restores to the last segment what was durable only in its journal. Recovery then finds an ordinary segment. */
import { frameError, frameLength } from '../../message/entry-frame.ts'
import { syncOrFail } from '../common/errors.ts'
import { type ReadableFile, readExactly, readFile } from '../fs/file-system.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'
import { JOURNAL_SUFFIX, NEW_JOURNAL_SUFFIX, segmentName } from '../segment/segment.ts'
import { decodeJournal, type JournalContent } from './journal-format.ts'
import { type JournalPlace, retireJournal } from './journal.ts'

export interface Replay {
  /** Why acknowledged entries may be missing, if they may. */
  readonly damage: string | undefined
  /** Removes the journal, and with it the evidence of the damage. */
  readonly finish: () => Promise<void>
}

/** Idempotent across crashes. */
export async function replayJournal(place: JournalPlace): Promise<Replay> {
  const { fileSystem, directory, manifest, segment } = place
  const listed = manifest.journal
  const isListed = listed.segment !== undefined
  const path = segment.path + JOURNAL_SUFFIX
  await fileSystem.unlink(segment.path + NEW_JOURNAL_SUFFIX)
  const bytes = await readFile(fileSystem, path, tolerantReader)
  const journal = bytes && decodeJournal(bytes)
  const generation = Math.max(listed.generation, journal?.generation ?? 0)
  const finish = async (): Promise<void> => {
    if (journal !== undefined || isListed) await retireJournal(place, generation)
  }
  if (listed.segment !== undefined && listed.segment > segment.start) {
    return { damage: `${directory}/${segmentName(listed.segment)} is missing`, finish }
  }
  // A retired journal can have entries that were truncated since.
  if (journal === undefined || (journal.generation ?? generation) < generation) {
    const damage = `${path} is ${journal === undefined ? 'missing' : 'an older journal'}`
    return { damage: isListed ? damage : undefined, finish }
  }
  await copyRecords(journal, place)
  const isWhole = !journal.isCorrupt && (journal.generation !== undefined || !isListed)
  return { damage: isWhole ? undefined : `${path} is corrupt or shortened`, finish }
}

/**
 * A flush is durable in the journal or, if its write to the journal has failed, in the segment. The log therefore ends
 * at the first one that is in neither. A record beyond that was never acknowledged, and the hole before it would look
 * like corruption.
 */
async function copyRecords({ records, durableOffset }: JournalContent, place: JournalPlace): Promise<void> {
  const { path, start } = place.segment
  await using file = await place.fileSystem.open(path, 'write')
  let end = durableOffset
  for (const { offset, bytes } of records) {
    if (offset > end && !(await hasFrames(tolerantReader(file), end - start, offset - end))) break
    await file.writev([bytes], offset - start)
    end = Math.max(end, offset + bytes.length)
  }
  await syncOrFail('the CommitLog', () => file.fdatasync())
}

async function hasFrames(file: ReadableFile, position: number, length: number): Promise<boolean> {
  const bytes = await readExactly(file, position, length)
  if (bytes === undefined) return false
  let at = 0
  while (at < length && frameError(bytes, at, length) === undefined) at += frameLength(bytes, at)
  return at === length
}
