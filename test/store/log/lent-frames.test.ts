/** The memory of the newest frames is used again (decision 21): what somebody has read must not change under them. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { Loan } from '../../../src/lib/blocks.ts'
import { deferred } from '../../../src/lib/deferred.ts'
import type { CommitLog } from '../../../src/store/commit-log.ts'
import { FaultyFileSystem } from '../../support/faulty-file-system.ts'
import { closeNode, draftOf, framesAfter, openNode, readAll } from './log-support.ts'

/** Many times what the tail cache and its spare blocks hold. */
const MANY = 300

async function newLog(disk = new FaultyFileSystem()): Promise<CommitLog> {
  const node = await openNode(disk, { options: { segmentBytes: 1e6 } })
  onTestFinished(() => closeNode(node))
  return node.log
}

function append(log: CommitLog, term = 1): number {
  const index = log.end.index + 1
  log.append({ index, term }, draftOf(index))
  return index
}

async function goOn(log: CommitLog): Promise<void> {
  for (let n = 0; n < MANY; n++) {
    append(log)
    await log.stable()
  }
}

type Read = (log: CommitLog, loan?: Loan) => Promise<Buffer | undefined> | Buffer | undefined

const ways: readonly (readonly [string, Read])[] = [
  ['by its index', async (log, loan) => (await log.read(1, 1, 1, loan))?.bytes[0]],
  ['by its offset', (log, loan) => log.frameInMemory(0, loan)],
]

describe.for(ways)('a frame that was read %s', ([, read]) => {
  test.for([undefined, new Loan()])('stays as it is while the log goes on, with the loan %o', async (loan) => {
    const log = await newLog()
    append(log)
    const frame = present(await read(log, loan), 'a frame')
    const copy = Buffer.from(frame)
    await goOn(log)
    expect(frame).toEqual(copy)
  })

  test('gives its memory to later ones once its loan has ended', async () => {
    const log = await newLog()
    append(log)
    const loan = new Loan()
    const frame = present(await read(log, loan), 'a frame')
    const copy = Buffer.from(frame)
    loan.end()
    await goOn(log)
    expect(frame).not.toEqual(copy)
  })
})

test('a follower keeps nothing of the bytes in which frames came', async () => {
  const log = await newLog()
  const frames = framesAfter(log.end, 1, [draftOf(1), draftOf(2)])
  const came = Buffer.concat(frames)
  log.appendFrames({ first: 1, last: 2, bytes: [came] }, [{ term: 1, first: 1, last: 2 }])
  came.fill(0)
  await log.flush()
  expect(await readAll(log)).toEqual(frames)
})

test('frames that are cut off reach the disk as they were, though others have taken their place', async () => {
  const disk = new FaultyFileSystem()
  const log = await newLog(disk)
  const lent = new Loan()
  const cut = Array.from({ length: 40 }, () =>
    present(log.frameInMemory((append(log), log.end.offset - 1), lent), 'it'),
  )
  lent.end()
  const asMade = Buffer.concat(cut)
  const slow = deferred<void>()
  disk.before = () => slow.promise
  const written = log.stable()
  log.truncateAfter(0)
  for (let n = 0; n < MANY; n++) append(log, 2)
  const asWritten = Buffer.concat(cut)
  slow.resolve()
  await written
  expect(asWritten.equals(asMade)).toBe(true)
})
