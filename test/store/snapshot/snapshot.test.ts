import { test } from '@fast-check/vitest'
import { afterEach, beforeEach, describe, expect } from 'vitest'
import { errorCode } from '../../../src/lib/errors.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { installSnapshot } from '../../../src/store/snapshot/install-snapshot.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'
import { readSnapshot, stageSnapshot, type SnapshotFile } from '../../../src/store/snapshot/snapshot-format.ts'
import { openLevelDatabase } from '../../../src/store/metadata/level-database.ts'
import { TableStore } from '../../../src/store/metadata/table-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { expectEqualToModel } from '../consumequeue/model-assertions.ts'
import { MemoryLog } from '../consumequeue/memory-log.ts'
import { PlainTable } from '../metadata/tables.ts'
import { StoreHarness } from '../consumequeue/store-harness.ts'

let directory = ''
let tables: TableStore
beforeEach(async () => {
  directory = temporaryDirectory()
  tables = await TableStore.open(directory, openLevelDatabase)
})
afterEach(async () => {
  await tables.close()
})

/** A leader whose log was compacted by retention. */
async function leader(): Promise<{ harness: StoreHarness; topics: PlainTable }> {
  const harness = await StoreHarness.create()
  for (let i = 0; i < 2000; i++) {
    harness.send({ topic: i % 10 === 0 ? 'b' : 'a', queueId: i % 3, tag: 'red', keys: [`k${i % 9}`] })
  }
  for (let i = 0; i < 30; i++) harness.send({ topic: 'c', queueId: 0 })
  await harness.moveStart(0.99)
  const topics = new PlainTable('topics')
  for (let i = 0; i < 2000; i++) topics.set(`t${i}`, { perm: i % 8, text: 'x'.repeat(i % 50) })
  return { harness, topics }
}

const open = (harness: StoreHarness, topics: PlainTable): Promise<SnapshotFile> => {
  const { log } = harness
  const now = () => ({ ...LOG_ORIGIN, offset: log.startOffset, index: log.startIndex })
  const rows = Array.from(topics.rows(), ([key, value]) => [topics.name, key, value] as const)
  return harness.store.openSnapshot(now, (use) => use({ index: log.lastIndex, rows }))
}

async function* chunksOf(file: SnapshotFile, chunkBytes: number): AsyncGenerator<Uint8Array> {
  for (let position = 0; position < file.byteLength; position += chunkBytes) yield file.read(position, chunkBytes)
}

describe('a snapshot for a follower behind the log start', () => {
  test("restores the queue bounds and the leader's tables", async () => {
    const { harness, topics } = await leader()
    const file = await open(harness, topics)
    // Later writes on the leader are not part of the snapshot.
    harness.send({ topic: 'a', queueId: 0 })
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    const start = await stageSnapshot(disk, '/node/reset', chunksOf(file, 1000))
    expect(start).toEqual(file.start)
    await file.close()
    expect(harness.disk.paths().filter((path) => path.includes('reset'))).toEqual([])

    const follower = await StoreHarness.replicaOf(harness, disk, new MemoryLog())
    await follower.store.suspend()
    expect(follower.store.queueBounds('a', 0)).toBeUndefined()
    for (let attempt = 0; attempt < 2; attempt++) {
      await installSnapshot({ fileSystem: disk, path: '/node/reset', directory: '/derived', tables })
    }
    // Simulate the log's own snapshot installation and the appends that follow.
    Object.assign(follower.log, harness.log)
    await follower.store.reopen()
    expect(follower.store.appliedIndex).toBe(harness.log.startIndex)
    follower.replay()
    await expectEqualToModel(follower)
    const received = new PlainTable('topics')
    await tables.load([received])
    expect([...received.rows()]).toEqual([...topics.rows()])
    expect(tables.appliedIndex).toBe(start.tablesIndex)
    await follower.crash(0)
    await expectEqualToModel(follower)
  })

  test('discards the checkpoint and rebuilds from the retained log', async () => {
    const { harness, topics } = await leader()
    const file = await open(harness, topics)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageSnapshot(disk, '/node/reset', chunksOf(file, 100_000))
    const install = () => installSnapshot({ fileSystem: disk, path: '/node/reset', directory: '/derived', tables })
    await install()
    const follower = await StoreHarness.replicaOf(harness, disk)
    await follower.store.checkpoint()
    await follower.store.suspend()
    await install()
    await follower.store.reopen()
    expect(follower.store.appliedIndex).toBe(harness.log.startIndex)
    follower.replay()
    await expectEqualToModel(follower)
  })

  test('suspends the store only after a log start move in progress has completed', async () => {
    const { harness } = await leader()
    const done: string[] = []
    const moving = harness.store.moveLogStart(harness.log.endOffset).then(() => done.push('moved'))
    await harness.store.suspend().then(() => done.push('suspended'))
    await moving
    expect(done).toEqual(['moved', 'suspended'])
  })

  test('has consistent queue minimums while the log start is moving', async () => {
    const { harness, topics } = await leader()
    const moving = harness.store.moveLogStart(harness.log.endOffset)
    const file = await open(harness, topics)
    await moving
    expect(file.start.logStart).toBe(harness.log.endOffset)
  })

  test('leaves no temporary files after the leader crashes', async () => {
    const { harness, topics } = await leader()
    const snapshotFiles = (): string[] => harness.disk.paths().filter((path) => path.includes('reset'))
    for (let at = 0; at < 3; at++) await open(harness, topics)
    expect(snapshotFiles()).toHaveLength(3)
    await harness.disk.fsyncDirectory('/derived')
    await harness.crash(0)
    expect(snapshotFiles()).toEqual([])
  })

  test('replays topic deletion and recreation after the log start', async () => {
    const { harness, topics } = await leader()
    for (let i = 0; i < 40; i++) harness.send({ topic: 'a', queueId: 0 })
    harness.deleteTopic('a')
    harness.deleteTopic('b')
    for (let i = 0; i < 300; i++) harness.send({ topic: 'a', queueId: i % 2 })
    const file = await open(harness, topics)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageSnapshot(disk, '/node/reset', chunksOf(file, 100_000))
    await installSnapshot({ fileSystem: disk, path: '/node/reset', directory: '/derived', tables })
    const follower = await StoreHarness.replicaOf(harness, disk)
    await expectEqualToModel(follower)
    expect(follower.store.queueBounds('b', 0)).toBeUndefined()
  })

  test.each([
    ['before', true],
    ['after', false],
  ])('reproduces queues that were restarted %s the log start', async (_when, movesStart) => {
    const { harness, topics } = await leader()
    for (let i = 0; i < 60; i++) harness.send({ topic: 'a', queueId: i % 3 })
    harness.restartQueue('a', 0, 100_000)
    harness.restartQueue('a', 1, 3)
    harness.restartQueue('a', 2, 777)
    for (let i = 0; i < 600; i++) harness.send({ topic: 'a', queueId: i % 2 })
    if (movesStart) await harness.moveStart(0.99)
    await harness.store.checkpoint()
    await harness.crash(0)
    await expectEqualToModel(harness)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageSnapshot(disk, '/node/reset', chunksOf(await open(harness, topics), 100_000))
    await installSnapshot({ fileSystem: disk, path: '/node/reset', directory: '/derived', tables })
    const follower = await StoreHarness.replicaOf(harness, disk)
    await expectEqualToModel(follower)
    expect(follower.store.queueBounds('a', 2)).toEqual({ min: 777, max: 777 })
  })

  test('keeps the next queueOffset of an emptied topic that was recreated before the log start', async () => {
    const harness = await StoreHarness.create()
    harness.send({ topic: 'a', queueId: 0 })
    harness.deleteTopic('a')
    for (let i = 0; i < 10; i++) harness.send({ topic: 'a', queueId: 0 })
    // Segment boundaries differ between nodes; here no segment is deleted.
    await harness.store.moveLogStart(harness.log.endOffset)
    await harness.rebuild()
    expect(harness.store.queueBounds('a', 0)).toEqual({ min: 10, max: 10 })
    harness.send({ topic: 'a', queueId: 0 })
    expect(harness.store.queueBounds('a', 0)).toEqual({ min: 10, max: 11 })
  })

  test('is rejected if it is truncated or corrupt at any position', async () => {
    const { harness, topics } = await leader()
    const file = await open(harness, topics)
    const original = Buffer.from(await file.read(0, file.byteLength))
    const random = seededRandom(4)
    for (let i = 0; i < 60; i++) {
      const disk = new FaultyFileSystem()
      await disk.mkdir('/node')
      const bytes = Buffer.from(original)
      if (i % 2 === 0) {
        bytes.writeUInt8((bytes[random.integer(0, bytes.length - 1)] ?? 0) ^ 1, random.integer(0, bytes.length - 1))
      }
      const sent = i % 2 === 0 ? bytes : bytes.subarray(0, random.integer(0, bytes.length - 1))
      if (sent.equals(original)) continue
      const code = await stageSnapshot(disk, '/node/reset', [sent]).catch(errorCode)
      expect(code).toBe('STORE_SNAPSHOT_CORRUPT')
      expect(await disk.stat('/node/reset')).toBeUndefined()
    }
  })

  test('round-trips in bounded parts', async () => {
    const { harness, topics } = await leader()
    const file = await open(harness, topics)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageSnapshot(disk, '/node/reset', chunksOf(file, 64 * 1024))
    const kinds: string[] = []
    for await (const part of readSnapshot(disk, '/node/reset')) {
      kinds.push(part.kind)
      if (part.kind === 'rows') expect(part.rows.length).toBeLessThanOrEqual(512)
    }
    expect(kinds).toEqual(['start', 'queues', 'rows', 'rows', 'rows', 'rows'])
  })
})
