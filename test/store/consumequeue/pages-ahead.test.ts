/** Who reads a queue from page to page has the next pages read along. */
import { expect, test } from 'vitest'
import { PAGE_BYTES, UNITS_PER_PAGE } from '../../../src/store/pages/page-layout.ts'
import { expectEqualToModel } from './compare.ts'
import { SMALL, World } from './world.ts'

const PAGES = 33

/** A store that has just started, with `PAGES` pages and a few units in each of the topics' first queues. */
async function started(topics: readonly string[], filePages = 100): Promise<World> {
  const world = await World.create(1, { ...SMALL, pageFileBytes: filePages * PAGE_BYTES, cacheBytes: 64 * PAGE_BYTES })
  for (let page = 0; page < PAGES; page++) {
    for (const topic of topics) send(world, topic, UNITS_PER_PAGE)
    // Their pages lie by turns then.
    if (topics.length > 1) await world.restart()
  }
  for (const topic of topics) send(world, topic, 5)
  await world.restart()
  return world
}

function send(world: World, topic: string, length: number): void {
  world.send(...Array.from({ length }, () => ({ topic, queueId: 0, bodyBytes: 0 })))
}

/** How often the disk is read for a pull at the beginning of each of `pages`, which must find its message. */
async function readsFor(world: World, pages: readonly number[]): Promise<number> {
  let reads = 0
  world.disk.fault = (operation) => void (reads += operation === 'read' ? 1 : 0)
  for (const page of pages) {
    const queueOffset = page * UNITS_PER_PAGE
    const { slices } = await world.store.pull({ topic: 'a', queueId: 0, queueOffset, maxCount: 1, maxBytes: 1 })
    expect(slices).toEqual([world.modelQueue('a', 0).messages[queueOffset]?.record])
  }
  return reads
}

const inOrder = Array.from({ length: PAGES }, (_, page) => page)

test('pages that lie together are read sixteen at a time, from the second on', async () => {
  expect(await readsFor(await started(['a']), inOrder)).toBe(3)
})

test('a read ends with its file', async () => {
  expect(await readsFor(await started(['a'], 10), inOrder)).toBe(5)
})

test('pages of another queue are not read along', async () => {
  expect(await readsFor(await started(['a', 'b']), inOrder)).toBe(PAGES)
})

test('who looks here and there reads a page at a time', async () => {
  expect(await readsFor(await started(['a']), [2, 4, 6, 8])).toBe(4)
})

test('a last page that was read along and has grown since is read again', async () => {
  const world = await started(['a'])
  await readsFor(world, [30, 31])
  send(world, 'a', 100)
  await world.store.checkpoint()
  await expectEqualToModel(world)
  expect((await world.store.stats()).repairedPages).toBe(0)
})
