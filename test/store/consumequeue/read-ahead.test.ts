/** Read-ahead for sequential readers of a queue. */
import { expect, test } from 'vitest'
import { PAGE_BYTES, UNITS_PER_PAGE } from '../../../src/store/pages/page-layout.ts'
import { expectEqualToModel } from './model-assertions.ts'
import { SMALL, StoreHarness } from './store-harness.ts'

const PAGES = 33

/** A freshly started store with `PAGES` pages and a few more units in each topic's first queue. */
async function started(topics: readonly string[], filePages = 100): Promise<StoreHarness> {
  const harness = await StoreHarness.create(1, {
    ...SMALL,
    pageFileBytes: filePages * PAGE_BYTES,
    cacheBytes: 64 * PAGE_BYTES,
  })
  for (let page = 0; page < PAGES; page++) {
    for (const topic of topics) send(harness, topic, UNITS_PER_PAGE)
    // This interleaves the topics' pages on disk.
    if (topics.length > 1) await harness.restart()
  }
  for (const topic of topics) send(harness, topic, 5)
  await harness.restart()
  return harness
}

function send(harness: StoreHarness, topic: string, length: number): void {
  harness.send(...Array.from({ length }, () => ({ topic, queueId: 0, bodyBytes: 0 })))
}

/** Pulls the first message of each of `pages` and returns the number of disk reads. */
async function readsFor(harness: StoreHarness, pages: readonly number[]): Promise<number> {
  let reads = 0
  harness.disk.before = (operation) => {
    reads += operation === 'pread' ? 1 : 0
  }
  for (const page of pages) {
    const queueOffset = page * UNITS_PER_PAGE
    const { slices } = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset, maxCount: 1, maxBytes: 1 })
    expect(slices).toEqual([harness.modelQueue('a', 0).messages[queueOffset]?.record])
  }
  return reads
}

const inOrder = Array.from({ length: PAGES }, (_, page) => page)

test('reads adjacent pages sixteen at a time from the second page on', async () => {
  expect(await readsFor(await started(['a']), inOrder)).toBe(3)
})

test('stops reading ahead at the end of a file', async () => {
  expect(await readsFor(await started(['a'], 10), inOrder)).toBe(5)
})

test("does not read ahead into another queue's pages", async () => {
  expect(await readsFor(await started(['a', 'b']), inOrder)).toBe(PAGES)
})

test('does not read ahead for random access', async () => {
  expect(await readsFor(await started(['a']), [2, 4, 6, 8])).toBe(4)
})

test('rereads a prefetched last page that has grown since', async () => {
  const harness = await started(['a'])
  await readsFor(harness, [30, 31])
  send(harness, 'a', 100)
  await harness.store.checkpoint()
  await expectEqualToModel(harness)
  expect((await harness.store.stats()).repairedPages).toBe(0)
})
