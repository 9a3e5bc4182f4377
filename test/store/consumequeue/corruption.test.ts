import { test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { errorCode, toError } from '../../../src/lib/errors.ts'
import { FRAME_HEADER_BYTES } from '../../../src/message/entry-frame.ts'
import { recordLength, writeRecord } from '../../../src/message/record-writer.ts'
import { storeErrors } from '../../../src/store/common/errors.ts'
import { tagsCode } from '../../../src/message/tags-code.ts'
import { draft } from '../../message/drafts.ts'
import { expectEqualToModel, expectKey, readAll } from './model-assertions.ts'
import { SMALL, StoreHarness } from './store-harness.ts'

function fill(harness: StoreHarness, count: number): void {
  for (let i = 0; i < count; i++) {
    harness.send({ topic: 'a', queueId: i % 2, tag: i % 3 === 0 ? 'red' : 'blue', keys: [`k${i % 50}`] })
  }
}

/** A store whose pages are all on disk and uncached. */
async function coldStore(count: number): Promise<StoreHarness> {
  const harness = await StoreHarness.create(1, { ...SMALL, tailBytes: 0 })
  fill(harness, count)
  await harness.restart()
  return harness
}

describe('a corrupt page', () => {
  test('is rebuilt from the log after any unit byte changes, and never yields a wrong message', async () => {
    for (const at of [32, 33, 36, 40, 44, 47, 2000, 4095]) {
      const harness = await coldStore(1200)
      const file = harness.disk.inode('/derived/pages/00000000.pages').bytes
      for (let page = 0; page < 4; page++) {
        const position = page * 4096 + at
        if (position < file.length) file[position] = (file[position] ?? 0) ^ 0x40
      }
      await expectEqualToModel(harness)
      expect((await harness.store.stats()).repairedPages).toBeGreaterThan(0)
    }
  })

  test('is rebuilt when the whole file is zeroed', async () => {
    const harness = await coldStore(1200)
    harness.disk.inode('/derived/pages/00000000.pages').bytes.fill(0)
    await expectEqualToModel(harness)
  })

  test('is rebuilt after a read error, including during retention', async () => {
    const harness = await coldStore(1200)
    harness.disk.fail('pread', 'EIO', { path: /\.pages$/, times: Infinity })
    await harness.moveStart(0.5)
    await expectEqualToModel(harness)
    expect((await harness.store.stats()).repairedPages).toBeGreaterThan(0)
  })

  test('stays repaired after a restart', async () => {
    const harness = await coldStore(1200)
    harness.disk.inode('/derived/pages/00000000.pages').bytes.fill(0xff)
    await expectEqualToModel(harness)
    await harness.restart()
    await expectEqualToModel(harness)
    expect((await harness.store.stats()).repairedPages).toBe(0)
  })

  test("of a recreated topic is rebuilt from the new topic's messages", async () => {
    const harness = await StoreHarness.create(1, { ...SMALL, tailBytes: 0 })
    fill(harness, 700)
    harness.deleteTopic('a')
    fill(harness, 900)
    await harness.restart()
    for (const path of harness.disk.paths()) if (path.endsWith('.pages')) harness.disk.inode(path).bytes.fill(0)
    await expectEqualToModel(harness)
  })

  test('header does not affect searches by time', async () => {
    const harness = await coldStore(1200)
    for (let page = 0; page < 4; page++) {
      harness.disk.inode('/derived/pages/00000000.pages').bytes.fill(0, page * 4096, page * 4096 + 32)
    }
    await expectEqualToModel(harness)
  })
})

test('a rebuild deletes all old page and key files', async () => {
  const harness = await StoreHarness.create()
  fill(harness, 500)
  const disk = harness.disk.process()
  for (const name of ['keys/00000900.keys', 'pages/00000900.pages']) {
    await (await disk.open(`/derived/${name}`, 'create')).close()
  }
  await harness.restart()
  expect(harness.disk.paths().filter((path) => path.includes('900'))).toHaveLength(2)
  await harness.rebuild()
  expect(harness.disk.paths().filter((path) => path.includes('900'))).toEqual([])
  await expectEqualToModel(harness)
})

describe('disk errors', () => {
  test('keeps state in memory on a full disk and writes it once space is freed', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 500)
    for (const failing of ['pages', 'checkpoint']) {
      harness.disk.heal()
      harness.disk.fail('writev', 'ENOSPC', { path: new RegExp(failing), times: Infinity })
      fill(harness, 300)
      await expect(harness.store.checkpoint()).rejects.toThrow('ENOSPC')
      await expectEqualToModel(harness)
    }
    harness.disk.heal()
    await harness.store.checkpoint()
    expect(harness.fatals).toEqual([])
    await harness.crash(0)
    await expectEqualToModel(harness)
    expect((await harness.store.stats()).repairedPages).toBe(0)
  })

  test('rate-limits the warning about a full disk', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 100)
    harness.disk.fail('writev', 'ENOSPC', { times: Infinity })
    for (let i = 0; i < 5; i++) await expect(harness.store.checkpoint()).rejects.toThrow('ENOSPC')
    expect(harness.logger.texts).toEqual(['cannot write a checkpoint: out of disk space or file descriptors'])
  })

  test('retries a checkpoint on a full disk by timer, not on every entry', async () => {
    const harness = await StoreHarness.create(1, { ...SMALL, dirtyBytes: 100 })
    let attempts = 0
    harness.disk.fail('writev', 'ENOSPC', { times: Infinity })
    harness.disk.before = (operation) => {
      attempts += operation === 'writev' ? 1 : 0
    }
    const sendBatch = async (): Promise<number> => {
      fill(harness, 20)
      for (let i = 0; i < 200; i++) await Promise.resolve()
      return attempts
    }
    const first = await sendBatch()
    expect(first).toBeGreaterThan(0)
    for (let i = 0; i < 5; i++) expect(await sendBatch()).toBe(first)
    harness.disk.heal()
    harness.clock.advance(60_000)
    await harness.store.checkpoint()
    await harness.crash(0)
    await expectEqualToModel(harness)
  })

  test('keeps old segments until the queue-starts file is written', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 100)
    for (let i = 0; i < 20; i++) harness.send({ topic: 'b', queueId: 0 })
    harness.disk.fail('writev', 'ENOSPC', { path: /queue-starts/, times: Infinity })
    await expect(harness.moveStart(0.95)).rejects.toThrow('ENOSPC')
    harness.disk.heal()
    await harness.store.moveLogStart(harness.logStart)
    harness.log.dropBefore(harness.logStart)
    await harness.rebuild()
    expect(harness.store.queueBounds('a', 0)).toEqual({ min: 50, max: 50 })
    expect(harness.fatals).toEqual([])
  })

  test('applies backpressure on a full disk when too much state is unwritten', async () => {
    const harness = await StoreHarness.create(1, { ...SMALL, dirtyBytes: 100 })
    expect(harness.store.waitIfSaturated()).toBeUndefined()
    harness.disk.fail('writev', 'ENOSPC', { times: Infinity })
    fill(harness, 100)
    let isUnblocked = false
    const unblocked = harness.store.waitIfSaturated()?.then(() => {
      isUnblocked = true
    })
    for (let i = 0; i < 100; i++) {
      await Promise.resolve()
      harness.clock.advance(100)
    }
    expect(isUnblocked).toBe(false)
    harness.disk.heal()
    for (let i = 0; i < 100; i++) {
      await Promise.resolve()
      harness.clock.advance(100)
    }
    await unblocked
    expect(isUnblocked).toBe(true)
  })

  test('stops the node after a failed fsync', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 10)
    harness.disk.fail('fdatasync', 'EIO', { times: Infinity })
    await expect(harness.store.checkpoint()).rejects.toThrow('failed to sync')
    expect(harness.fatals.map(errorCode)).toEqual(['STORE_SYNC_FAILED'])
  })

  test('makes the log durable up to a checkpoint before writing it', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 10)
    expect(harness.log.flushed).toBe(0)
    await harness.store.checkpoint()
    expect(harness.log.flushed).toBe(harness.log.endOffset)
  })

  test.each([0, 1, 5, 9, 17, 40])(
    'recovers the same queues from a checkpoint corrupted at byte %i',
    async (position) => {
      const harness = await StoreHarness.create()
      fill(harness, 700)
      await harness.store.checkpoint()
      fill(harness, 100)
      await harness.moveStart(0.4)
      await harness.restart()
      const file = harness.disk.inode('/derived/checkpoint').bytes
      file[position] = (file[position] ?? 0) ^ 1
      await harness.crash(0)
      await expectEqualToModel(harness)
      await expectKey(harness, 'a', 'k7')
    },
  )

  test('rejects a compacted log that has neither a checkpoint nor a queue-starts file', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 700)
    await harness.moveStart(0.5)
    await harness.store.close()
    await harness.disk.unlink('/derived/checkpoint')
    await harness.disk.unlink('/derived/queue-starts')
    const opened = await harness.open().catch(errorCode)
    expect(opened).toBe('STORE_FILE_MISSING')
  })

  test('an emptied queue keeps its next queueOffset when the checkpoint is lost', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 100)
    for (let i = 0; i < 20; i++) harness.send({ topic: 'b', queueId: 0 })
    await harness.moveStart(0.95)
    await harness.rebuild()
    expect(harness.store.queueBounds('a', 0)).toEqual({ min: 50, max: 50 })
    harness.send({ topic: 'a', queueId: 0 })
    expect(harness.store.queueBounds('a', 0)).toEqual({ min: 50, max: 51 })
    await expectEqualToModel(harness)
  })
})

describe('pulling', () => {
  test("returns RocketMQ's statuses at the bounds of a queue", async () => {
    const harness = await StoreHarness.create()
    const status = async (queueOffset: number, queueId = 0) => {
      const { status, nextQueueOffset } = await harness.store.pull({
        topic: 'a',
        queueId,
        queueOffset,
        maxCount: 8,
        maxBytes: 1e6,
      })
      return [status, nextQueueOffset]
    }
    expect(await status(5)).toEqual(['noSuchQueue', 0])
    fill(harness, 100)
    await harness.moveStart(0.5)
    expect(await status(3)).toEqual(['tooSmall', 25])
    expect(await status(50)).toEqual(['overflowOne', 50])
    expect(await status(51)).toEqual(['overflowBadly', 50])
    expect(await status(25)).toEqual(['found', 33])
    expect(await status(0, 7)).toEqual(['noSuchQueue', 0])
  })

  test('is synchronous while everything is in memory', async () => {
    const harness = await StoreHarness.create(1, {})
    fill(harness, 300)
    expect(
      harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 32, maxBytes: 1e6 }),
    ).not.toBeInstanceOf(Promise)
    await harness.store.checkpoint()
    expect(
      harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 140, maxCount: 8, maxBytes: 1e6 }),
    ).not.toBeInstanceOf(Promise)
  })

  test('returns at least one message regardless of maxBytes', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 4)
    const result = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 32, maxBytes: 1 })
    expect(result.count).toBe(1)
  })

  test('scans at most 800 units for an unmatched tag and returns the next queueOffset', async () => {
    const harness = await StoreHarness.create()
    for (let i = 0; i < 1000; i++) harness.send({ topic: 'a', queueId: 0, tag: 'blue' })
    const tagsCodes = new Set([tagsCode('red')])
    const result = await harness.store.pull({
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
    const harness = await StoreHarness.create()
    const one = { topic: 'a', queueId: 0 }
    harness.send(one, one, one, { topic: 'b', queueId: 0 }, one)
    harness.send(one)
    const result = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 32, maxBytes: 1e6 })
    expect([result.count, result.slices.length]).toEqual([5, 3])
  })

  test('filters records with `accept`', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 20)
    let calls = 0
    const accept = (record: Buffer): boolean => record.length > 0 && calls++ % 2 === 0
    const result = await harness.store.pull({
      topic: 'a',
      queueId: 0,
      queueOffset: 0,
      maxCount: 32,
      maxBytes: 1e6,
      accept,
    })
    expect([calls, result.count, result.nextQueueOffset]).toEqual([10, 5, 10])
  })

  test('skips records that were deleted from the log', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 20)
    harness.log.dropBefore(harness.log.endOffset / 2)
    const result = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 4, maxBytes: 1e6 })
    expect(result.status).toBe('found')
    expect(result.nextQueueOffset).toBeGreaterThan(4)
    harness.log.dropBefore(harness.log.endOffset + 1)
    const deleted = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 4, maxBytes: 1e6 })
    expect([deleted.status, deleted.nextQueueOffset]).toEqual(['removing', 10])
  })

  test('does not serve a topic deleted during the disk read', async () => {
    const harness = await coldStore(600)
    const result = harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 4, maxBytes: 1e6 })
    harness.deleteTopic('a')
    expect((await result).status).toBe('noSuchQueue')
  })

  test('returns correct data while its pages are being written', async () => {
    const harness = await StoreHarness.create(3, { ...SMALL, tailBytes: 0, cacheBytes: 4096 })
    for (let round = 0; round < 20; round++) {
      fill(harness, 100)
      const checkpoint = harness.store.checkpoint()
      const model = harness.modelQueue('a', 0)
      const read = readAll(harness, 'a', 0, 0, undefined)
      fill(harness, 7)
      const count = model.messages.length
      expect(count).toBeGreaterThan(0)
      const bytes = await read
      const expected = Buffer.concat(model.messages.map((message) => message.record))
      expect(expected.subarray(0, bytes.length).equals(bytes)).toBe(true)
      await checkpoint
    }
    expect((await harness.store.stats()).repairedPages).toBe(0)
  })
})

describe('records by offset', () => {
  test('returns only a complete, committed record that starts at the offset', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 10)
    const message = harness.modelQueue('a', 0).messages[2]
    expect(message === undefined ? undefined : await harness.store.recordAt(message.offset)).toEqual(message?.record)
    for (const wrong of [1, 57, 58, -5, 1e12, harness.log.endOffset]) {
      expect(await harness.store.recordAt(wrong)).toBeUndefined()
    }
    const uncommitted = harness.log.endOffset + 56
    harness.log.append([], [])
    expect(await harness.store.recordAt(uncommitted)).toBeUndefined()
  })

  test('reads many offsets in any order as it reads each, and reports an error only where it occurs', async () => {
    const { store, log } = await corruptStore(4)
    const offsets = Array.from({ length: log.endOffset + 1 }, (_, at) => log.endOffset - at)
    const found = await store.recordsAt(offsets)
    for (const offset of offsets) expect(found.get(offset)).toEqual(await store.recordAt(offset).catch(toError))
    expect([...found.values()].filter((record) => record instanceof Buffer)).toHaveLength(9)
  })

  test('does not return a forged record embedded in a message body', async () => {
    const harness = await StoreHarness.create()
    fill(harness, 10)
    // A sender can predict where its body will start: after the frame header and the record header.
    const before = FRAME_HEADER_BYTES + 88
    const offset = harness.log.endOffset + before
    const forged = Buffer.alloc(recordLength(draft({ topic: 'own' })))
    writeRecord(draft({ topic: 'own' }), forged, 0, { queueOffset: 0, offset, storeTimestampMs: 1 })
    const frame = harness.log.append([draft({ topic: 'b', queueId: 0, body: forged })], [0])
    expect(frame.indexOf(forged)).toBe(before)
    harness.store.apply(frame)
    expect(await harness.store.recordAt(offset)).toBeUndefined()
    expect(await harness.store.recordAt(offset - 88)).toEqual(frame.subarray(FRAME_HEADER_BYTES))
  })
})

/** Ten keyed messages in one queue, 10 ms apart, with the entries at `indexes` corrupt. */
async function corruptStore(...indexes: readonly number[]): Promise<StoreHarness> {
  const harness = await StoreHarness.create()
  for (let i = 0; i < 10; i++) {
    harness.log.timestampMs += 10
    harness.send({ topic: 'a', queueId: 0, keys: [`k${i % 2}`] })
  }
  const { log } = harness
  log.coldBelow = log.endOffset
  const corruptFrames = indexes.map((index) => log.frame(index))
  const read = log.frameAt.bind(log)
  log.frameAt = async (offset) => {
    const frame = await read(offset)
    if (frame !== undefined && corruptFrames.includes(frame)) {
      throw storeErrors.create('STORE_CORRUPT', 'corrupt on disk')
    }
    return frame
  }
  return harness
}

describe('a corrupt entry', () => {
  test('fails its own pull without affecting the messages around it', async () => {
    const { store } = await corruptStore(6)
    const pull = async (queueOffset: number) =>
      store.pull({ topic: 'a', queueId: 0, queueOffset, maxCount: 32, maxBytes: 1e6 })
    expect(await pull(0)).toMatchObject({ status: 'found', count: 5, nextQueueOffset: 5 })
    await expect(pull(5)).rejects.toMatchObject({ code: 'STORE_CORRUPT' })
    expect(await pull(6)).toMatchObject({ status: 'found', count: 4, nextQueueOffset: 10 })
  })

  test('does not hide other messages from searches by time or key', async () => {
    const { store, model } = await corruptStore(1, 5, 6, 10)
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
