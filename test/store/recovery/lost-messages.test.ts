import { expect, test } from 'vitest'
import { seededRandom } from '../../../src/lib/prng.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'
import { LOST_FILES_MAX, LostMessages } from '../../../src/store/recovery/lost-messages.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { draftOf, framesAfter, recordOf } from '../commitlog/log-support.ts'

function draft(body: string, properties = ''): ReturnType<typeof draftOf> {
  const record = { ...recordOf(Buffer.from(body)), properties: Buffer.from(properties) }
  return { records: [record], queueOffsets: [0], command: undefined }
}

const bodies = async (lost: LostMessages): Promise<string[]> =>
  (await lost.list()).flatMap(({ messages }) => messages.map(({ body }) => body.toString()))

test('archives durably before the truncation and lists messages only after it', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, [draft('one'), draft('two')]), { term: 3, all: true })
  disk.crash(seededRandom(1), 0)
  expect(await bodies(lost)).toEqual([])
  await lost.resolvePending(() => true)
  expect(await bodies(lost)).toEqual(['one', 'two'])
  const [file] = await lost.list()
  expect(file).toMatchObject({ term: 3, resent: new Set() })
})

test('tracks resent messages individually, even after a torn write', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, [draft('one'), draft('two'), draft('three')]), {
    term: 3,
    all: true,
  })
  await lost.resolvePending(() => true)
  const [file] = await lost.list()
  const [one = 0, two = 0, three = 0] = file?.messages.map(({ offset }) => offset) ?? []
  const name = file?.name ?? ''
  await lost.markResent(name, [one])
  const marks = await disk.open(`data/lost/${name.replace('frames', 'resent')}`, 'write')
  await marks.writev([Buffer.from('0000')], await marks.size())
  await marks.close()
  expect((await lost.list())[0]?.resent).toEqual(new Set([one]))
  await lost.markResent(name, [three])
  disk.crash(seededRandom(1), 0)
  await lost.resolvePending(() => true)
  expect((await lost.list())[0]?.resent).toEqual(new Set([one, three]))
  expect(two).toBeGreaterThan(one)
})

test('does not archive records of an entry with a command, which the next leader recreates', async () => {
  const lost = new LostMessages(new FaultyFileSystem(), 'data/lost')
  const delivered = { ...draft('delivered'), command: Buffer.from('progress') }
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, [delivered, draft('sent')]), { term: 3, all: true })
  await lost.resolvePending(() => true)
  expect(await bodies(lost)).toEqual(['sent'])
})

test('discards the archive if the truncation did not happen', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, [draft('one')]), { term: 3, all: true })
  const checked: number[][] = []
  await lost.resolvePending((index, term) => {
    checked.push([index, term])
    return false
  })
  expect(checked).toEqual([[1, 3]])
  expect(await bodies(lost)).toEqual([])
})

test('keeps the full archive when a restored prefix is truncated again', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  const frames = framesAfter(LOG_ORIGIN, 3, [draft('one'), draft('two')])
  for (const truncated of [frames.slice(0, 1), frames, frames.slice(0, 1)]) {
    await lost.archive(0, truncated, { term: 3, all: true })
    await lost.resolvePending(() => true)
  }
  expect(await bodies(lost)).toEqual(['one', 'two'])
})

test('archives only messages of the early-acknowledged term, and only WAIT=false ones if so configured', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  const drafts = [draft('waits'), draft('does not', 'WAIT\u0001false\u0002'), draft('does', 'WAIT\u0001true\u0002')]
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, drafts), { term: 2, all: true })
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, drafts), { term: 3, all: false })
  await lost.resolvePending(() => true)
  expect(await bodies(lost)).toEqual(['does not'])
})

test('deletes the oldest files above the limit', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  for (let at = 0; at < LOST_FILES_MAX + 3; at++) {
    await lost.archive(at, framesAfter(LOG_ORIGIN, 3, [draft(String(at))]), { term: 3, all: true })
  }
  await lost.resolvePending(() => true)
  expect((await bodies(lost))[0]).toBe('3')
})

test('counts one term without reading the files of other terms', async () => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  for (const [offset, term] of [3, 4, 4].entries()) {
    const frames = framesAfter(LOG_ORIGIN, term, [draft('one'), draft('two and more')])
    await lost.archive(offset, frames, { term, all: true })
  }
  await lost.resolvePending(() => true)
  const read: string[] = []
  disk.before = (operation, path) => {
    if (operation === 'pread') read.push(path)
    return undefined
  }
  expect(await lost.count(4)).toEqual({ messages: 4, bytes: 30 })
  expect(read.filter((path) => !path.includes('-4-'))).toEqual([])
  expect(await lost.count(5)).toEqual({ messages: 0, bytes: 0 })
})

test.each([0, 30, -1])('reports a file that was cut at byte %i as corrupt', async (end) => {
  const disk = new FaultyFileSystem()
  const lost = new LostMessages(disk, 'data/lost')
  await lost.archive(0, framesAfter(LOG_ORIGIN, 3, [draft('one'), draft('two')]), { term: 3, all: true })
  await lost.resolvePending(() => true)
  expect(await lost.list()).toMatchObject([{ isCorrupt: false }])
  for (const path of disk.paths()) disk.put(path, disk.content(path).subarray(0, end))
  expect(await lost.list()).toMatchObject([{ isCorrupt: true }])
})
