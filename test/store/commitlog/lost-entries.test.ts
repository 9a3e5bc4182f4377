/** Entries that have rotted and that nobody has: frames stand in their place, and the log is whole. */
import { beforeAll, expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import {
  frameCrc,
  frameIndex,
  frameOffset,
  frameRecordCount,
  frameRecordsStart,
} from '../../../src/message/entry-frame.ts'
import { isLost, lostMessages, type LostMessage } from '../../../src/message/lost-entry.ts'
import { recordOffset, recordQueueOffset, recordSize } from '../../../src/message/record.ts'
import type { CommitLog } from '../../../src/store/commitlog/commit-log.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'
import { framesOf } from '../../../src/store/segment/frame-parser.ts'
import { FaultyFileSystem } from '../../support/faulty-file-system.ts'
import { type OpenedNode, closeNode, draftOf, openNode, readAll } from './log-support.ts'

const ENTRIES = 60
const MEMBERSHIP = 30
const COMMAND = 33
const EMPTY = [21, 22]

let disk: FaultyFileSystem
let frames: readonly Buffer[]

/** A log of some segments and terms, with entries of each kind. */
beforeAll(async () => {
  disk = new FaultyFileSystem()
  const node = await openNode(disk)
  const { log } = node
  for (let index = 1; index <= ENTRIES; index++) {
    const id = { index, term: index <= 20 ? 1 : index <= 40 ? 3 : 4 }
    const draft = draftOf(index, 100 + (index % 7) * 40, 1 + (index % 3))
    if (index === MEMBERSHIP) log.appendMembership(id, Buffer.from('three voters'))
    else if (EMPTY.includes(index)) log.appendEmpty(id)
    else log.append(id, index === COMMAND ? { ...draft, command: Buffer.from('a topic goes') } : draft)
  }
  await log.stable()
  frames = await readAll(log)
  await closeNode(node)
})

/** What queues say of the messages in `lost`. */
function messagesOf(lost: readonly Buffer[]): LostMessage[] {
  const found: LostMessage[] = []
  for (const frame of lost) {
    if (frameRecordCount(frame, 0) === 0) continue
    for (let at = frameRecordsStart(frame, 0); at < frame.length; at += recordSize(frame, at)) {
      const [queueOffset, offset, size] = [recordQueueOffset(frame, at), recordOffset(frame, at), recordSize(frame, at)]
      found.push({ topic: 'orders', queueId: 0, queueOffset, offset, size, tagsCode: 0 })
    }
  }
  return found
}

const isRead = (log: CommitLog, index: number): Promise<boolean> =>
  (async () => log.read(index, index, 1))().then(
    () => true,
    () => false,
  )

/** A node on whose disk entries `first` to `last` have rotted; none of them can be read. */
async function rotten(first: number, last: number): Promise<OpenedNode & { readonly disk: FaultyFileSystem }> {
  const damaged = disk.copy()
  // Its medium has all that was written: else a loss of power would bring it there later, over what rots now.
  damaged.crash(seededRandom(1), 1)
  const segments = damaged.paths().filter((path) => /\/\d{20}$/.test(path))
  for (const frame of frames.slice(first - 1, last)) {
    const offset = frameOffset(frame, 0)
    const path = present(
      segments.findLast((one) => Number(one.slice(-20)) <= offset),
      'a segment',
    )
    damaged.flip(path, offset - Number(path.slice(-20)) + 20, 3)
  }
  const node = await openNode(damaged)
  for (let index = first; index <= last; index++) expect(await isRead(node.log, index)).toBe(false)
  return { ...node, disk: damaged }
}

/** Gives up all that is damaged, each stretch of it by itself. */
async function giveUp(log: CommitLog): Promise<boolean> {
  for (let damaged = log.badRanges(); damaged.length > 0; damaged = log.badRanges()) {
    const gap = damaged.findIndex((range, at) => at > 0 && range.offset !== damaged[at - 1]?.end)
    const span = damaged.slice(0, gap < 0 ? damaged.length : gap)
    const lost = frames.slice((span[0]?.first ?? 0) - 1, span.at(-1)?.last)
    if (!(await log.giveUp(span, messagesOf(lost)))) return false
  }
  return true
}

/** All is there, but that entries `first` to `last` are lost. */
async function check(log: CommitLog, first: number, last: number): Promise<void> {
  const now = await readAll(log)
  for (const [at, frame] of now.entries()) {
    const [before, isGone] = [present(frames[at], 'a frame'), at + 1 >= first && at + 1 <= last]
    const place = [at + 1, frameOffset(before, 0), before.length]
    expect([frameIndex(frame, 0), frameOffset(frame, 0), frame.length]).toEqual(place)
    if (isGone) expect([isLost(frame), lostMessages(frame)]).toEqual([true, messagesOf([before])])
    else expect(frame.equals(before), `entry ${at + 1}`).toBe(true)
    // The log may start behind it one day, and knows its start by that.
    if (endsSegment(before)) expect(frameCrc(frame, 0)).toBe(frameCrc(before, 0))
  }
  // A follower takes all of it: the chain is whole.
  expect(framesOf({ first: 1, last: ENTRIES, bytes: now }, log.state().runs, LOG_ORIGIN)).toHaveLength(ENTRIES)
  expect(log.badRanges()).toEqual([])
}

const endsSegment = (frame: Buffer): boolean => (frame.readUInt8(12) & 0x80) !== 0
const lastOfSegment = (): number => frames.findIndex(endsSegment) + 1

test.each([
  ['one', () => [10, 10]],
  ['the first', () => [1, 1]],
  ['the last', () => [ENTRIES, ENTRIES]],
  ['the last of a segment', () => [lastOfSegment(), lastOfSegment()]],
  ['some, with empty ones among them, and of two terms', () => [19, 24]],
  ['an empty one alone', () => [21, 21]],
  ['so many that they are of several segments', () => [34, 55]],
])('what stands for %s has its place, and nothing else changes', async (_name, span) => {
  const [first = 0, last = 0] = span()
  const node = await rotten(first, last)
  const { end } = node.log
  expect(await giveUp(node.log)).toBe(true)
  await check(node.log, first, last)
  await closeNode(node)
  for (const path of node.disk.paths()) if (path.endsWith('.index')) await node.disk.unlink(path)
  const again = await openNode(node.disk)
  await check(again.log, first, last)
  expect(again.log.end).toEqual(end)
  await closeNode(again)
})

test('a loss of power while they are written leaves damage, which is given up then', async () => {
  let torn = 0
  for (let seed = 0; seed < 60; seed++) {
    const { log, disk: damaged } = await rotten(34, 55)
    damaged.crashAfter(seed % 10)
    await Promise.race([giveUp(log), damaged.whenDown])
    damaged.crash(seededRandom(seed))
    const again = await openNode(damaged)
    for (let index = 34; index <= 55; index++) {
      if (await isRead(again.log, index)) torn++
    }
    expect(await giveUp(again.log)).toBe(true)
    await check(again.log, 34, 55)
    await closeNode(again)
  }
  expect(torn).toBeGreaterThan(60)
  expect(torn).toBeLessThan(60 * 22)
})

test.each([
  ['a membership', MEMBERSHIP],
  ['a command', COMMAND],
])('nothing stands for %s: what it changed cannot be told', async (_name, index) => {
  const node = await rotten(index, index)
  const before = node.log.badRanges()
  expect(await giveUp(node.log)).toBe(false)
  expect(node.log.badRanges()).toEqual(before)
  await closeNode(node)
})

test('nor for entries of which a queue lacks a message by now, as its topic was deleted', async () => {
  const node = await rotten(11, 11)
  expect(await node.log.giveUp(node.log.badRanges(), messagesOf(frames.slice(10, 11)).slice(1))).toBe(false)
  await closeNode(node)
})
