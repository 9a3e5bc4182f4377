import { test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { errorCode } from '../../../src/lib/errors.ts'
import { FRAME_HEADER_BYTES } from '../../../src/message/entry-frame.ts'
import { recordLength, writeRecord } from '../../../src/message/record-writer.ts'
import { storeErrors } from '../../../src/store/common/errors.ts'
import { tagsCode } from '../../../src/message/tags-code.ts'
import { draft } from '../../message/drafts.ts'
import { expectEqualToModel, expectKey, readAll } from './compare.ts'
import { SMALL, World } from './world.ts'

function fill(world: World, count: number): void {
  for (let i = 0; i < count; i++) {
    world.send({ topic: 'a', queueId: i % 2, tag: i % 3 === 0 ? 'red' : 'blue', keys: [`k${i % 50}`] })
  }
}

/** A store whose pages are all on disk and uncached. */
async function coldWorld(count: number): Promise<World> {
  const world = await World.create(1, { ...SMALL, tailBytes: 0 })
  fill(world, count)
  await world.restart()
  return world
}

describe('a corrupt page', () => {
  test('is rebuilt from the log after any unit byte changes, and never yields a wrong message', async () => {
    for (const at of [32, 33, 36, 40, 44, 47, 2000, 4095]) {
      const world = await coldWorld(1200)
      const file = world.disk.inode('/derived/pages/00000000.pages').bytes
      for (let page = 0; page < 4; page++) {
        const place = page * 4096 + at
        if (place < file.length) file[place] = (file[place] ?? 0) ^ 0x40
      }
      await expectEqualToModel(world)
      expect((await world.store.stats()).repairedPages).toBeGreaterThan(0)
    }
  })

  test('is rebuilt when the whole file is zeroed', async () => {
    const world = await coldWorld(1200)
    world.disk.inode('/derived/pages/00000000.pages').bytes.fill(0)
    await expectEqualToModel(world)
  })

  test('is rebuilt after a read error, including during retention', async () => {
    const world = await coldWorld(1200)
    world.disk.fail('pread', 'EIO', { path: /\.pages$/, times: Infinity })
    await world.moveStart(0.5)
    await expectEqualToModel(world)
    expect((await world.store.stats()).repairedPages).toBeGreaterThan(0)
  })

  test('stays repaired after a restart', async () => {
    const world = await coldWorld(1200)
    world.disk.inode('/derived/pages/00000000.pages').bytes.fill(0xff)
    await expectEqualToModel(world)
    await world.restart()
    await expectEqualToModel(world)
    expect((await world.store.stats()).repairedPages).toBe(0)
  })

  test("of a recreated topic is rebuilt from the new topic's messages", async () => {
    const world = await World.create(1, { ...SMALL, tailBytes: 0 })
    fill(world, 700)
    world.deleteTopic('a')
    fill(world, 900)
    await world.restart()
    for (const path of world.disk.paths()) if (path.endsWith('.pages')) world.disk.inode(path).bytes.fill(0)
    await expectEqualToModel(world)
  })

  test('header does not affect searches by time', async () => {
    const world = await coldWorld(1200)
    for (let page = 0; page < 4; page++)
      world.disk.inode('/derived/pages/00000000.pages').bytes.fill(0, page * 4096, page * 4096 + 32)
    await expectEqualToModel(world)
  })
})

test('a rebuild deletes all old page and key files', async () => {
  const world = await World.create()
  fill(world, 500)
  const disk = world.disk.process()
  for (const name of ['keys/00000900.keys', 'pages/00000900.pages']) {
    await (await disk.open(`/derived/${name}`, 'create')).close()
  }
  await world.restart()
  expect(world.disk.paths().filter((path) => path.includes('900'))).toHaveLength(2)
  await world.rebuild()
  expect(world.disk.paths().filter((path) => path.includes('900'))).toEqual([])
  await expectEqualToModel(world)
})

describe('disk errors', () => {
  test('keeps state in memory on a full disk and writes it once space is freed', async () => {
    const world = await World.create()
    fill(world, 500)
    for (const failing of ['pages', 'checkpoint']) {
      world.disk.heal()
      world.disk.fail('writev', 'ENOSPC', { path: new RegExp(failing), times: Infinity })
      fill(world, 300)
      await expect(world.store.checkpoint()).rejects.toThrow('ENOSPC')
      await expectEqualToModel(world)
    }
    world.disk.heal()
    await world.store.checkpoint()
    expect(world.fatals).toEqual([])
    await world.crash(0)
    await expectEqualToModel(world)
    expect((await world.store.stats()).repairedPages).toBe(0)
  })

  test('rate-limits the warning about a full disk', async () => {
    const world = await World.create()
    fill(world, 100)
    world.disk.fail('writev', 'ENOSPC', { times: Infinity })
    for (let i = 0; i < 5; i++) await expect(world.store.checkpoint()).rejects.toThrow('ENOSPC')
    expect(world.logger.texts).toEqual(['cannot write a checkpoint: out of disk space or file descriptors'])
  })

  test('retries a checkpoint on a full disk by timer, not on every entry', async () => {
    const world = await World.create(1, { ...SMALL, dirtyBytes: 100 })
    let tries = 0
    world.disk.fail('writev', 'ENOSPC', { times: Infinity })
    world.disk.before = (operation) => void (tries += operation === 'writev' ? 1 : 0)
    const come = async (): Promise<number> => {
      fill(world, 20)
      for (let i = 0; i < 200; i++) await Promise.resolve()
      return tries
    }
    const first = await come()
    expect(first).toBeGreaterThan(0)
    for (let i = 0; i < 5; i++) expect(await come()).toBe(first)
    world.disk.heal()
    world.clock.advance(60_000)
    await world.store.checkpoint()
    await world.crash(0)
    await expectEqualToModel(world)
  })

  test('keeps old segments until the queue-starts file is written', async () => {
    const world = await World.create()
    fill(world, 100)
    for (let i = 0; i < 20; i++) world.send({ topic: 'b', queueId: 0 })
    world.disk.fail('writev', 'ENOSPC', { path: /queue-starts/, times: Infinity })
    await expect(world.moveStart(0.95)).rejects.toThrow('ENOSPC')
    world.disk.heal()
    await world.store.moveLogStart(world.logStart)
    world.log.dropBefore(world.logStart)
    await world.rebuild()
    expect(world.store.queueBounds('a', 0)).toEqual({ min: 50, max: 50 })
    expect(world.fatals).toEqual([])
  })

  test('applies backpressure on a full disk when too much state is unwritten', async () => {
    const world = await World.create(1, { ...SMALL, dirtyBytes: 100 })
    expect(world.store.ease()).toBeUndefined()
    world.disk.fail('writev', 'ENOSPC', { times: Infinity })
    fill(world, 100)
    let isEased = false
    const eased = world.store.ease()?.then(() => (isEased = true))
    for (let i = 0; i < 100; i++) {
      await Promise.resolve()
      world.clock.advance(100)
    }
    expect(isEased).toBe(false)
    world.disk.heal()
    for (let i = 0; i < 100; i++) {
      await Promise.resolve()
      world.clock.advance(100)
    }
    await eased
    expect(isEased).toBe(true)
  })

  test('stops the node after a failed fsync', async () => {
    const world = await World.create()
    fill(world, 10)
    world.disk.fail('fdatasync', 'EIO', { times: Infinity })
    await expect(world.store.checkpoint()).rejects.toThrow('failed to sync')
    expect(world.fatals.map(errorCode)).toEqual(['STORE_SYNC_FAILED'])
  })

  test('makes the log durable up to a checkpoint before writing it', async () => {
    const world = await World.create()
    fill(world, 10)
    expect(world.log.flushed).toBe(0)
    await world.store.checkpoint()
    expect(world.log.flushed).toBe(world.log.endOffset)
  })

  test.each([0, 1, 5, 9, 17, 40])('recovers the same queues from a checkpoint corrupted at byte %i', async (place) => {
    const world = await World.create()
    fill(world, 700)
    await world.store.checkpoint()
    fill(world, 100)
    await world.moveStart(0.4)
    await world.restart()
    const file = world.disk.inode('/derived/checkpoint').bytes
    file[place] = (file[place] ?? 0) ^ 1
    await world.crash(0)
    await expectEqualToModel(world)
    await expectKey(world, 'a', 'k7')
  })

  test('rejects a compacted log that has neither a checkpoint nor a queue-starts file', async () => {
    const world = await World.create()
    fill(world, 700)
    await world.moveStart(0.5)
    await world.store.close()
    await world.disk.unlink('/derived/checkpoint')
    await world.disk.unlink('/derived/queue-starts')
    const opened = await world.open().catch(errorCode)
    expect(opened).toBe('STORE_FILE_MISSING')
  })

  test('an emptied queue keeps its next queueOffset when the checkpoint is lost', async () => {
    const world = await World.create()
    fill(world, 100)
    for (let i = 0; i < 20; i++) world.send({ topic: 'b', queueId: 0 })
    await world.moveStart(0.95)
    await world.rebuild()
    expect(world.store.queueBounds('a', 0)).toEqual({ min: 50, max: 50 })
    world.send({ topic: 'a', queueId: 0 })
    expect(world.store.queueBounds('a', 0)).toEqual({ min: 50, max: 51 })
    await expectEqualToModel(world)
  })
})

describe('pulling', () => {
  test("returns RocketMQ's statuses at the bounds of a queue", async () => {
    const world = await World.create()
    const status = async (queueOffset: number, queueId = 0) => {
      const { status, nextQueueOffset } = await world.store.pull({
        topic: 'a',
        queueId,
        queueOffset,
        maxCount: 8,
        maxBytes: 1e6,
      })
      return [status, nextQueueOffset]
    }
    expect(await status(5)).toEqual(['noSuchQueue', 0])
    fill(world, 100)
    await world.moveStart(0.5)
    expect(await status(3)).toEqual(['tooSmall', 25])
    expect(await status(50)).toEqual(['overflowOne', 50])
    expect(await status(51)).toEqual(['overflowBadly', 50])
    expect(await status(25)).toEqual(['found', 33])
    expect(await status(0, 7)).toEqual(['noSuchQueue', 0])
  })

  test('is synchronous while everything is in memory', async () => {
    const world = await World.create(1, {})
    fill(world, 300)
    expect(
      world.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 32, maxBytes: 1e6 }),
    ).not.toBeInstanceOf(Promise)
    await world.store.checkpoint()
    expect(
      world.store.pull({ topic: 'a', queueId: 0, queueOffset: 140, maxCount: 8, maxBytes: 1e6 }),
    ).not.toBeInstanceOf(Promise)
  })

  test('returns at least one message regardless of maxBytes', async () => {
    const world = await World.create()
    fill(world, 4)
    const result = await world.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 32, maxBytes: 1 })
    expect(result.count).toBe(1)
  })

  test('scans at most 800 units for an unmatched tag and returns the next queueOffset', async () => {
    const world = await World.create()
    for (let i = 0; i < 1000; i++) world.send({ topic: 'a', queueId: 0, tag: 'blue' })
    const tagsCodes = new Set([tagsCode('red')])
    const result = await world.store.pull({
      topic: 'a',
      queueId: 0,
      queueOffset: 0,
      maxCount: 32,
      maxBytes: 1e6,
      tagsCodes,
    })
    expect([result.status, result.count, result.nextQueueOffset]).toEqual(['noMatched', 0, 800])
  })

  test('returns adjacent messages of one entry as a single slice', async () => {
    const world = await World.create()
    const one = { topic: 'a', queueId: 0 }
    world.send(one, one, one, { topic: 'b', queueId: 0 }, one)
    world.send(one)
    const result = await world.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 32, maxBytes: 1e6 })
    expect([result.count, result.slices.length]).toEqual([5, 3])
  })

  test('filters records with `accept`', async () => {
    const world = await World.create()
    fill(world, 20)
    let asked = 0
    const accept = (record: Buffer): boolean => record.length > 0 && asked++ % 2 === 0
    const result = await world.store.pull({
      topic: 'a',
      queueId: 0,
      queueOffset: 0,
      maxCount: 32,
      maxBytes: 1e6,
      accept,
    })
    expect([asked, result.count, result.nextQueueOffset]).toEqual([10, 5, 10])
  })

  test('skips records that were deleted from the log', async () => {
    const world = await World.create()
    fill(world, 20)
    world.log.dropBefore(world.log.endOffset / 2)
    const result = await world.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 4, maxBytes: 1e6 })
    expect(result.status).toBe('found')
    expect(result.nextQueueOffset).toBeGreaterThan(4)
    world.log.dropBefore(world.log.endOffset + 1)
    const gone = await world.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 4, maxBytes: 1e6 })
    expect([gone.status, gone.nextQueueOffset]).toEqual(['removing', 10])
  })

  test('does not serve a topic deleted during the disk read', async () => {
    const world = await coldWorld(600)
    const result = world.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 4, maxBytes: 1e6 })
    world.deleteTopic('a')
    expect((await result).status).toBe('noSuchQueue')
  })

  test('returns correct data while its pages are being written', async () => {
    const world = await World.create(3, { ...SMALL, tailBytes: 0, cacheBytes: 4096 })
    for (let round = 0; round < 20; round++) {
      fill(world, 100)
      const checkpoint = world.store.checkpoint()
      const model = world.modelQueue('a', 0)
      const read = readAll(world, 'a', 0, 0, undefined)
      fill(world, 7)
      const count = model.messages.length
      expect(count).toBeGreaterThan(0)
      const bytes = await read
      const expected = Buffer.concat(model.messages.map((message) => message.record))
      expect(expected.subarray(0, bytes.length).equals(bytes)).toBe(true)
      await checkpoint
    }
    expect((await world.store.stats()).repairedPages).toBe(0)
  })
})

describe('records by offset', () => {
  test('returns only a complete, committed record that starts at the offset', async () => {
    const world = await World.create()
    fill(world, 10)
    const message = world.modelQueue('a', 0).messages[2]
    expect(message === undefined ? undefined : await world.store.recordAt(message.offset)).toEqual(message?.record)
    for (const wrong of [1, 57, 58, -5, 1e12, world.log.endOffset])
      expect(await world.store.recordAt(wrong)).toBeUndefined()
    const uncommitted = world.log.endOffset + 56
    world.log.append([], [])
    expect(await world.store.recordAt(uncommitted)).toBeUndefined()
  })

  test('does not return a forged record embedded in a message body', async () => {
    const world = await World.create()
    fill(world, 10)
    // A sender can predict where its body will start: after the frame header and the record header.
    const before = FRAME_HEADER_BYTES + 88
    const offset = world.log.endOffset + before
    const forged = Buffer.alloc(recordLength(draft({ topic: 'own' })))
    writeRecord(draft({ topic: 'own' }), forged, 0, { queueOffset: 0, offset, storeTimestampMs: 1 })
    const frame = world.log.append([draft({ topic: 'b', queueId: 0, body: forged })], [0])
    expect(frame.indexOf(forged)).toBe(before)
    world.store.apply(frame)
    expect(await world.store.recordAt(offset)).toBeUndefined()
    expect(await world.store.recordAt(offset - 88)).toEqual(frame.subarray(FRAME_HEADER_BYTES))
  })
})

/** Ten keyed messages in one queue, 10 ms apart, with the entries at `indexes` corrupt. */
async function damagedWorld(...indexes: readonly number[]): Promise<World> {
  const world = await World.create()
  for (let i = 0; i < 10; i++) {
    world.log.timestampMs += 10
    world.send({ topic: 'a', queueId: 0, keys: [`k${i % 2}`] })
  }
  const { log } = world
  log.coldBelow = log.endOffset
  const rotten = indexes.map((index) => log.frame(index))
  const read = log.frameAt.bind(log)
  log.frameAt = async (offset) => {
    const frame = await read(offset)
    if (frame !== undefined && rotten.includes(frame)) throw storeErrors.create('STORE_CORRUPT', 'corrupt on disk')
    return frame
  }
  return world
}

describe('a corrupt entry', () => {
  test('fails its own pull without affecting the messages around it', async () => {
    const { store } = await damagedWorld(6)
    const pull = async (queueOffset: number) =>
      store.pull({ topic: 'a', queueId: 0, queueOffset, maxCount: 32, maxBytes: 1e6 })
    expect(await pull(0)).toMatchObject({ status: 'found', count: 5, nextQueueOffset: 5 })
    await expect(pull(5)).rejects.toMatchObject({ code: 'STORE_CORRUPT' })
    expect(await pull(6)).toMatchObject({ status: 'found', count: 4, nextQueueOffset: 10 })
  })

  test('does not hide other messages from searches by time or key', async () => {
    const { store, model } = await damagedWorld(1, 5, 6, 10)
    for (const { queueOffset, timestampMs } of model.get('a')?.get(0)?.messages ?? []) {
      const found = await store.queueOffsetByTime('a', 0, timestampMs, 'lower')
      expect(found).toBeLessThanOrEqual(queueOffset)
      if (![0, 4, 5, 9].includes(queueOffset)) expect(found).toBeGreaterThanOrEqual(queueOffset - 2)
    }
    expect(await store.earliestTime('a', 0)).toBeDefined()
    const query = { topic: 'a', maxCount: 32, beginMs: 0, endMs: Infinity }
    expect((await store.byKey({ ...query, key: 'k0' })).records).toHaveLength(3)
    expect((await store.byKey({ ...query, key: 'k1' })).records).toHaveLength(3)
  })
})
