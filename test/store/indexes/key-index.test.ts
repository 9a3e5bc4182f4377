import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { BufferPool } from '../../../src/lib/buffer-pool.ts'
import { FRAME_HEADER_BYTES } from '../../../src/message/entry-frame.ts'
import { javaHashCode } from '../../../src/message/tags-code.ts'
import { BatchCache } from '../../../src/store/consumequeue/batch-cache.ts'
import { KeyIndex } from '../../../src/store/indexes/key-index.ts'
import { BLOCK_ENTRIES, spreadHash } from '../../../src/store/indexes/key-index-block.ts'
import { decodeKeyParts } from '../../../src/store/indexes/key-index-state.ts'
import { findByKey } from '../../../src/store/indexes/key-query.ts'
import { EMPTY_CLOCK_HISTORY, Timeline } from '../../../src/store/common/clock-steps.ts'
import { PageFiles } from '../../../src/store/pages/page-files.ts'
import { draft } from '../../message/drafts.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { MemoryLog } from '../consumequeue/memory-log.ts'
import { StoreHarness } from '../consumequeue/store-harness.ts'
import { systemClock } from '../../../src/lib/clock.ts'

async function open(disk: FaultyFileSystem, parts?: Buffer[]): Promise<KeyIndex> {
  const files = await PageFiles.open({ fileSystem: disk, directory: '/keys', suffix: '.keys', maxOpenFiles: 2 })
  return new KeyIndex(
    files,
    new BufferPool(2 ** 24),
    parts === undefined ? undefined : decodeKeyParts(parts, 2 ** 48 - 1),
  )
}

async function save(index: KeyIndex, parts: Buffer[], isFullRecord: boolean): Promise<void> {
  const capture = index.capture(isFullRecord)
  await capture.write()
  if (isFullRecord) parts.length = 0
  parts.push(capture.part)
  await capture.saved()
}

async function offsets(index: KeyIndex, key: string, beginMs = 0): Promise<number[]> {
  const found: number[] = []
  for await (const offset of index.find(javaHashCode(key), (block) => block.maxTimestampMs >= beginMs)) {
    found.push(offset)
  }
  return found
}

describe('the key index', () => {
  test('finds keys in open, full and written blocks, newest first', async () => {
    const disk = new FaultyFileSystem()
    const parts: Buffer[] = []
    let index = await open(disk)
    const wanted: number[] = []
    let offset = 0
    const add = (key: string, timestampMs: number): void => {
      offset += 100
      index.add(javaHashCode(key), offset, timestampMs)
    }
    for (let i = 0; i < 3.5 * BLOCK_ENTRIES; i++) {
      add(i % 20_000 === 7 ? 'wanted' : `key${i}`, i)
      if (i % 20_000 === 7) wanted.unshift(offset)
      if (i === BLOCK_ENTRIES + 5) await save(index, parts, true)
      if (i === 2 * BLOCK_ENTRIES + 5 || i === 2 * BLOCK_ENTRIES + 900) await save(index, parts, false)
    }
    expect(await offsets(index, 'wanted')).toEqual(wanted)
    await save(index, parts, false)
    index = await open(disk, parts)
    expect(await offsets(index, 'wanted')).toEqual(wanted)
    expect(await offsets(index, 'key3')).toEqual([400])
    expect(index.blockCount).toBe(4)
    const late = await offsets(index, 'wanted', 3 * BLOCK_ENTRIES)
    expect(late).toEqual(wanted.slice(0, late.length))
    expect(late.length).toBeLessThan(wanted.length)
  })

  test('a query keeps its blocks while checkpoints write and recycle them', async () => {
    const index = await open(new FaultyFileSystem())
    let offset = 0
    const fill = (blocks: number, key: string): void => {
      for (let i = 0; i < blocks * BLOCK_ENTRIES; i++) {
        index.add(i % BLOCK_ENTRIES === 0 ? javaHashCode(key) : 1, ++offset, 0)
      }
    }
    fill(4, 'wanted')
    const found: number[] = []
    for await (const match of index.find(javaHashCode('wanted'), () => true)) {
      found.push(match)
      await save(index, [], true)
      fill(4, 'other')
    }
    expect(found).toEqual([3, 2, 1, 0].map((block) => block * BLOCK_ENTRIES + 1))
    expect(await offsets(index, 'wanted')).toEqual(found)
  })

  test('drops blocks below the log start and deletes files that become empty', async () => {
    const disk = new FaultyFileSystem()
    const index = await open(disk)
    let offset = 0
    for (let i = 0; i < 66 * BLOCK_ENTRIES; i++) {
      index.add(i, ++offset, i)
      if (i % (8 * BLOCK_ENTRIES) === 0) await save(index, [], true)
    }
    await save(index, [], true)
    expect(disk.paths().filter((path) => path.startsWith('/keys/')).length).toBe(2)
    index.moveLogStart(65 * BLOCK_ENTRIES)
    await save(index, [], true)
    expect(disk.paths().filter((path) => path.startsWith('/keys/'))).toEqual(['/keys/00000001.keys'])
    expect(index.blockCount).toBeLessThan(5)
  })

  test("limits a result to the clients' frame size", async () => {
    const index = await open(new FaultyFileSystem())
    const properties = Buffer.from('KEYS\u0001k\u0002')
    const sent = draft({ topic: 'a', queueId: 0, body: Buffer.alloc(6 * 2 ** 20), properties })
    const log = new MemoryLog()
    log.timestampMs = 5
    for (const queueOffset of [0, 1, 2]) {
      index.add(javaHashCode('a#k'), log.endOffset + FRAME_HEADER_BYTES, 5)
      log.append([sent], [queueOffset])
    }
    const query = { topic: 'a', key: 'k', maxCount: 64, beginMs: 0, endMs: Infinity }
    const timeline = new Timeline(EMPTY_CLOCK_HISTORY, { nowMs: 5, appliedMs: 5, queryMs: 0 })
    const source = {
      frameAt: (offset: number) => log.frameAt(offset),
      batches: new BatchCache(),
      clock: systemClock,
    }
    expect((await findByKey(query, index, timeline, source)).records).toHaveLength(2)
  })

  test.prop([fc.integer(), fc.integer()])('the hash mixer is injective', (a, b) => {
    fc.pre((a | 0) !== (b | 0))
    expect(spreadHash(a | 0)).not.toBe(spreadHash(b | 0))
  })

  test('finds a record once by each key within an inclusive time range, ignoring hash collisions', async () => {
    const harness = await StoreHarness.create()
    // 'Aa' and 'BB' both have the Java hash code 2112.
    harness.send({ topic: 'a', queueId: 0, keys: ['Aa', 'x'] })
    harness.log.timestampMs += 1000
    harness.send({ topic: 'a', queueId: 0, keys: ['BB', 'BB'] })
    const [first, second] = harness.modelQueue('a', 0).messages
    const find = async (key: string, beginMs: number, endMs: number) =>
      (await harness.store.byKey({ topic: 'a', key, maxCount: 32, beginMs, endMs })).records
    expect(javaHashCode('a#Aa')).toBe(javaHashCode('a#BB'))
    expect(await find('Aa', 0, Infinity)).toEqual([first?.record])
    expect(await find('BB', 0, Infinity)).toEqual([second?.record])
    expect(await find('x', first?.timestampMs ?? 0, first?.timestampMs ?? 0)).toEqual([first?.record])
    expect(await find('x', 0, (first?.timestampMs ?? 0) - 1)).toEqual([])
    expect(await find('BB', (second?.timestampMs ?? 0) + 1, Infinity)).toEqual([])
    expect(await find('Ax', 0, Infinity)).toEqual([])
  })

  test('keeps tags and keys separate', async () => {
    const harness = await StoreHarness.create()
    harness.send({ topic: 'a', queueId: 0, tag: 'Aa', keys: ['T#Aa'] })
    harness.send({ topic: 'a', queueId: 1, tag: 'BB', keys: ['Aa'] })
    const [first] = harness.modelQueue('a', 0).messages
    const [second] = harness.modelQueue('a', 1).messages
    const find = async (key: string, isTag: boolean) =>
      (await harness.store.byKey({ topic: 'a', key, isTag, maxCount: 32, beginMs: 0, endMs: Infinity })).records
    expect(await find('Aa', true)).toEqual([first?.record])
    expect(await find('BB', true)).toEqual([second?.record])
    expect(await find('T#Aa', true)).toEqual([])
    expect(await find('T#Aa', false)).toEqual([first?.record])
    expect(await find('Aa', false)).toEqual([second?.record])
  })

  test('returns the newest maxCount records in log order', async () => {
    const harness = await StoreHarness.create()
    for (let i = 0; i < 50; i++) harness.send({ topic: 'a', queueId: i % 3, keys: ['k'] })
    const all = [0, 1, 2]
      .flatMap((queueId) => harness.modelQueue('a', queueId).messages)
      .sort((a, b) => a.offset - b.offset)
    const { records, lastUpdateOffset } = await harness.store.byKey({
      topic: 'a',
      key: 'k',
      maxCount: 5,
      beginMs: 0,
      endMs: Infinity,
    })
    expect(records).toEqual(all.slice(-5).map((message) => message.record))
    expect(lastUpdateOffset).toBe(all.at(-1)?.offset)
  })
})
