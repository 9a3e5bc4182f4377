import { test } from '@fast-check/vitest'
import { afterEach, beforeEach, describe, expect } from 'vitest'
import { errorCode } from '../../../src/lib/errors.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { installReset } from '../../../src/store/snapshot/install-snapshot.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'
import { readResetState, stageResetState, type ResetFile } from '../../../src/store/snapshot/snapshot-format.ts'
import { openLevelDatabase } from '../../../src/store/metadata/level-database.ts'
import { TableStore } from '../../../src/store/metadata/table-store.ts'
import { temporaryFolder } from '../../support/temporary-folder.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { expectEqualToModel } from '../consumequeue/compare.ts'
import { MemoryLog } from '../consumequeue/memory-log.ts'
import { PlainTable } from '../metadata/tables.ts'
import { World } from '../consumequeue/world.ts'

let folder = ''
let tables: TableStore
beforeEach(async () => {
  folder = temporaryFolder()
  tables = await TableStore.open(folder, openLevelDatabase)
})
afterEach(async () => {
  await tables.close()
})

/** A leader whose log was compacted by retention. */
async function leader(): Promise<{ world: World; topics: PlainTable }> {
  const world = await World.create()
  for (let i = 0; i < 2000; i++)
    world.send({ topic: i % 10 === 0 ? 'b' : 'a', queueId: i % 3, tag: 'red', keys: [`k${i % 9}`] })
  for (let i = 0; i < 30; i++) world.send({ topic: 'c', queueId: 0 })
  await world.moveStart(0.99)
  const topics = new PlainTable('topics')
  for (let i = 0; i < 2000; i++) topics.set(`t${i}`, { perm: i % 8, text: 'x'.repeat(i % 50) })
  return { world, topics }
}

const open = (world: World, topics: PlainTable): Promise<ResetFile> => {
  const { log } = world
  const now = () => ({ ...LOG_ORIGIN, offset: log.startOffset, index: log.startIndex })
  const rows = Array.from(topics.rows(), ([key, value]) => [topics.name, key, value] as const)
  return world.store.openReset(now, (use) => use({ index: log.lastIndex, rows }))
}

async function* chunksOf(file: ResetFile, chunkBytes: number): AsyncGenerator<Uint8Array> {
  for (let position = 0; position < file.byteLength; position += chunkBytes) yield file.read(position, chunkBytes)
}

describe('a snapshot for a follower behind the log start', () => {
  test("restores the queue bounds and the leader's tables", async () => {
    const { world, topics } = await leader()
    const file = await open(world, topics)
    // Later writes on the leader are not part of the snapshot.
    world.send({ topic: 'a', queueId: 0 })
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    const start = await stageResetState(disk, '/node/reset', chunksOf(file, 1000))
    expect(start).toEqual(file.start)
    await file.close()
    expect(world.disk.paths().filter((path) => path.includes('reset'))).toEqual([])

    const follower = await World.over(world, disk, new MemoryLog())
    await follower.store.suspend()
    expect(follower.store.queueBounds('a', 0)).toBeUndefined()
    for (let again = 0; again < 2; again++) {
      await installReset({ fileSystem: disk, path: '/node/reset', folder: '/derived', tables })
    }
    // Simulate the log's own snapshot installation and the appends that follow.
    Object.assign(follower.log, world.log)
    await follower.store.reopen()
    expect(follower.store.appliedIndex).toBe(world.log.startIndex)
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
    const { world, topics } = await leader()
    const file = await open(world, topics)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageResetState(disk, '/node/reset', chunksOf(file, 100_000))
    const install = () => installReset({ fileSystem: disk, path: '/node/reset', folder: '/derived', tables })
    await install()
    const follower = await World.over(world, disk)
    await follower.store.checkpoint()
    await follower.store.suspend()
    await install()
    await follower.store.reopen()
    expect(follower.store.appliedIndex).toBe(world.log.startIndex)
    follower.replay()
    await expectEqualToModel(follower)
  })

  test('suspends the store only after a log start move in progress has completed', async () => {
    const { world } = await leader()
    const done: string[] = []
    const moving = world.store.moveLogStart(world.log.endOffset).then(() => done.push('moved'))
    await world.store.suspend().then(() => done.push('suspended'))
    await moving
    expect(done).toEqual(['moved', 'suspended'])
  })

  test('has consistent queue minimums while the log start is moving', async () => {
    const { world, topics } = await leader()
    const moving = world.store.moveLogStart(world.log.endOffset)
    const file = await open(world, topics)
    await moving
    expect(file.start.logStart).toBe(world.log.endOffset)
  })

  test('leaves no temporary files after the leader crashes', async () => {
    const { world, topics } = await leader()
    const states = (): string[] => world.disk.paths().filter((path) => path.includes('reset'))
    for (let at = 0; at < 3; at++) await open(world, topics)
    expect(states()).toHaveLength(3)
    await world.disk.fsyncFolder('/derived')
    await world.crash(0)
    expect(states()).toEqual([])
  })

  test('replays topic deletion and recreation after the log start', async () => {
    const { world, topics } = await leader()
    for (let i = 0; i < 40; i++) world.send({ topic: 'a', queueId: 0 })
    world.deleteTopic('a')
    world.deleteTopic('b')
    for (let i = 0; i < 300; i++) world.send({ topic: 'a', queueId: i % 2 })
    const file = await open(world, topics)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageResetState(disk, '/node/reset', chunksOf(file, 100_000))
    await installReset({ fileSystem: disk, path: '/node/reset', folder: '/derived', tables })
    const follower = await World.over(world, disk)
    await expectEqualToModel(follower)
    expect(follower.store.queueBounds('b', 0)).toBeUndefined()
  })

  test('keeps the next queueOffset of an emptied topic that was recreated before the log start', async () => {
    const world = await World.create()
    world.send({ topic: 'a', queueId: 0 })
    world.deleteTopic('a')
    for (let i = 0; i < 10; i++) world.send({ topic: 'a', queueId: 0 })
    // Segment boundaries differ between nodes; here no segment is deleted.
    await world.store.moveLogStart(world.log.endOffset)
    await world.rebuild()
    expect(world.store.queueBounds('a', 0)).toEqual({ min: 10, max: 10 })
    world.send({ topic: 'a', queueId: 0 })
    expect(world.store.queueBounds('a', 0)).toEqual({ min: 10, max: 11 })
  })

  test('is rejected if it is truncated or corrupt at any position', async () => {
    const { world, topics } = await leader()
    const file = await open(world, topics)
    const whole = Buffer.from(await file.read(0, file.byteLength))
    const random = seededRandom(4)
    for (let i = 0; i < 60; i++) {
      const disk = new FaultyFileSystem()
      await disk.mkdir('/node')
      const bytes = Buffer.from(whole)
      if (i % 2 === 0)
        bytes.writeUInt8((bytes[random.integer(0, bytes.length - 1)] ?? 0) ^ 1, random.integer(0, bytes.length - 1))
      const sent = i % 2 === 0 ? bytes : bytes.subarray(0, random.integer(0, bytes.length - 1))
      if (sent.equals(whole)) continue
      const code = await stageResetState(disk, '/node/reset', [sent]).catch(errorCode)
      expect(code).toBe('STORE_SNAPSHOT_CORRUPT')
      expect(await disk.stat('/node/reset')).toBeUndefined()
    }
  })

  test('round-trips in bounded parts', async () => {
    const { world, topics } = await leader()
    const file = await open(world, topics)
    const disk = new FaultyFileSystem()
    await disk.mkdir('/node')
    await stageResetState(disk, '/node/reset', chunksOf(file, 64 * 1024))
    const kinds: string[] = []
    for await (const part of readResetState(disk, '/node/reset')) {
      kinds.push(part.kind)
      if (part.kind === 'rows') expect(part.rows.length).toBeLessThanOrEqual(512)
    }
    expect(kinds).toEqual(['start', 'queues', 'rows', 'rows', 'rows', 'rows'])
  })
})
