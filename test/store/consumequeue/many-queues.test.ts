import { test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { COMPANION_ROWS_MAX } from '../../../src/store/checkpoint/checkpoint-writer.ts'
import { PAGE_BYTES, UNITS_PER_PAGE } from '../../../src/store/pages/page-layout.ts'
import { expectEqualToModel } from './model-assertions.ts'
import { StoreHarness } from './store-harness.ts'

describe('40,000 queues', () => {
  test('use little memory and few descriptors, survive a crash, and can be pulled', async () => {
    const harness = await StoreHarness.create(1, {
      checkpointBytes: 1e9,
      dirtyBytes: 1e9,
      maxOpenFiles: 4,
      tailBytes: 2 * 1024 * 1024,
    })
    const queues = 40_000
    for (let round = 0; round < 2; round++) {
      for (let queue = 0; queue < queues; queue += 100) {
        harness.send(
          ...Array.from({ length: 100 }, (_, i) => ({
            topic: `t${(queue + i) % 10}`,
            queueId: Math.floor((queue + i) / 10),
            bodyBytes: 0,
          })),
        )
      }
      expect((await harness.store.stats()).memoryBytes).toBeLessThan(queues * 4 * 64)
      await harness.store.checkpoint()
      expect((await harness.store.stats()).memoryBytes).toBeLessThanOrEqual(queues * 64)
    }
    expect((await harness.store.stats()).queues).toBe(queues)
    await harness.crash(0)
    expect((await harness.store.stats()).queues).toBe(queues)
    expect(harness.disk.maxOpenFiles).toBeLessThan(20)
    for (let queue = 0; queue < queues; queue += 777) {
      const at = {
        topic: `t${queue % 10}`,
        queueId: Math.floor(queue / 10),
        queueOffset: 0,
        maxCount: 8,
        maxBytes: 1e6,
      }
      expect((await harness.store.pull(at)).count).toBe(2)
    }
  })
})

describe('a checkpoint', () => {
  test('starts early when many rows of the tables have changed', async () => {
    const harness = await StoreHarness.create(1, { checkpointBytes: 1e9, dirtyBytes: 1e9 })
    const written = new Promise<boolean>((resolve) => {
      harness.writeCompanion = () => Promise.resolve(resolve(true))
    })
    harness.companionRows = COMPANION_ROWS_MAX
    harness.send({ topic: 'T', queueId: 0, bodyBytes: 0 })
    expect(await written).toBe(true)
  })

  test('writes only full pages and stores the tails of thousands of queues inline', async () => {
    const harness = await StoreHarness.create(1, { checkpointBytes: 1e9, dirtyBytes: 1e9 })
    const queues = 2_000
    for (let round = 0; round < 3; round++) {
      for (let n = 0; n < queues; n++) harness.send({ topic: 'T', queueId: n, bodyBytes: 0 })
      await harness.store.checkpoint()
    }
    expect((await harness.store.stats()).pageBytes).toBe(0)
    for (let n = 0; n < UNITS_PER_PAGE; n++) harness.send({ topic: 'T', queueId: 7, bodyBytes: 0 })
    await harness.store.checkpoint()
    expect((await harness.store.stats()).pageBytes).toBe(PAGE_BYTES)
    await harness.crash(0)
    await expectEqualToModel(harness)
  })

  test('recycles the buffers of written pages without corrupting queues', async () => {
    const harness = await StoreHarness.create(1, { checkpointBytes: 1e9, dirtyBytes: 1e9, cacheBytes: 2 * PAGE_BYTES })
    const fillPage = (queueId: number): void =>
      harness.send(...Array.from({ length: UNITS_PER_PAGE + 3 }, () => ({ topic: 'a', queueId, bodyBytes: 0 })))
    for (let round = 0; round < 4; round++) {
      for (let page = 0; page < 8; page++) fillPage(page % 2)
      const written = harness.store.checkpoint()
      for (let page = 0; page < 12; page++) {
        await Promise.resolve()
        fillPage(page % 2)
      }
      await written
    }
    await expectEqualToModel(harness)
    // A repair would silently hide corruption.
    expect((await harness.store.stats()).repairedPages).toBe(0)
    await harness.restart()
    await expectEqualToModel(harness)
    expect((await harness.store.stats()).repairedPages).toBe(0)
  })

  test('is fsynced in batches, so that the log never waits for all of it', async () => {
    const harness = await StoreHarness.create(1, { checkpointBytes: 1e9, dirtyBytes: 1e9, tailBytes: 0 })
    for (let n = 0; n < 5_000; n++) harness.send({ topic: 'T', queueId: n, bodyBytes: 0 })
    let syncs = 0
    harness.disk.before = (operation) => {
      syncs += operation === 'fdatasync' ? 1 : 0
    }
    await harness.store.checkpoint()
    // 5,000 pages in three batches, then the keys and the checkpoint record.
    expect(syncs).toBeGreaterThanOrEqual(4)
  })
})
