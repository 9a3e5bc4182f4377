import { expect, test } from 'vitest'
import { seededRandom } from '../../../src/lib/prng.ts'
import { frameRecordsStart, frameTerm } from '../../../src/message/entry-frame.ts'
import { decodeRecords } from '../../../src/message/record.ts'
import type { CommitLogHooks } from '../../../src/store/recovery/open-log.ts'
import { LostMessages } from '../../../src/store/recovery/lost-messages.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, openNode, type OpenedNode, readAll } from '../commitlog/log-support.ts'

/** Entries acknowledged before commit, spanning more than three segments. */
const ENTRIES = 60
const KEPT = 5
const EARLY = { term: 3, all: true }

const offsetsOf = (frames: readonly Buffer[]): number[] =>
  frames.flatMap((frame) => decodeRecords(frame.subarray(frameRecordsStart(frame, 0))).map(({ offset }) => offset))

test('after a crash at any point of a multi-segment truncation, every message is in the log or archived', async () => {
  const ends = new Set<number>()
  for (let at = 0; at < 45; at++) {
    const disk = new FaultyFileSystem()
    const lost = new LostMessages(disk, 'data/lost')
    const beforeTruncate: CommitLogHooks['beforeTruncate'] = (to, { frames }) => lost.archive(to.offset, frames, EARLY)
    const truncate = ({ log }: OpenedNode): Promise<void> | undefined => {
      log.truncateAfter(KEPT)
      log.appendEmpty({ index: KEPT + 1, term: EARLY.term + 1 })
      return log.stable()
    }
    const first = await openNode(disk)
    for (let index = 1; index <= ENTRIES; index++) first.log.append({ index, term: EARLY.term }, draftOf(index, 150))
    const all = offsetsOf(await readAll(first.log))
    await closeNode(first)
    const knownOffsets = async ({ log }: OpenedNode): Promise<number[]> => {
      const kept = (await readAll(log)).filter((frame) => frameTerm(frame, 0) === EARLY.term)
      const archived = (await lost.list()).flatMap(({ messages }) => messages.map(({ offset }) => offset))
      return [...offsetsOf(kept), ...archived].sort((a, b) => a - b)
    }

    const second = await openNode(disk, { beforeTruncate })
    disk.crashAfter(at)
    await Promise.race([truncate(second), disk.whenDown])
    disk.crash(seededRandom(at))
    const third = await openNode(disk, { beforeTruncate })
    await lost.resolvePending((index, term) => third.log.termAt(index) !== term)
    expect([at, await knownOffsets(third)]).toEqual([at, all])
    ends.add(third.log.end.index)

    if (third.log.termAt(KEPT + 1) === EARLY.term) await truncate(third)
    await lost.resolvePending(() => true)
    expect([at, await knownOffsets(third)]).toEqual([at, all])
  }
  expect(ends.size).toBeGreaterThan(2)
})
