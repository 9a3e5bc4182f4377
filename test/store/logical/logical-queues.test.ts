import { describe, expect, test } from 'vitest'
import { systemClock } from '../../../src/lib/clock.ts'
import { liteQueueName, listingsOf } from '../../../src/message/logical-queues.ts'
import { recordOffset, recordQueueId, recordQueueOffset } from '../../../src/message/record.ts'
import { until } from '../../support/until.ts'
import { type MessageSpec, SMALL, StoreHarness } from '../consumequeue/store-harness.ts'

const key = (name: string, topic = 'jobs'): string => liteQueueName(topic, name)
const to = (names: readonly string[], topic = 'jobs', queueId = 0): MessageSpec => ({ topic, queueId, names })

/** Reads a whole queue in pages, as `[queueOffset, CommitLog offset]`. */
async function readAll({ store }: StoreHarness, name: string, queueOffset = 0, maxCount = 7): Promise<number[][]> {
  const all: number[][] = []
  while (queueOffset < (store.logical.state(name)?.max ?? 0)) {
    const read = await store.logical.read({ name, queueOffset, maxCount, maxBytes: 1e6 })
    expect(read.nextQueueOffset).toBeGreaterThan(queueOffset)
    for (const message of read.messages) all.push([message.queueOffset, recordOffset(message.record, 0)])
    queueOffset = read.nextQueueOffset
  }
  return all
}

function modelOf({ model }: StoreHarness): Map<string, number[][]> {
  const byName = new Map<string, number[][]>()
  const messages = [...model.values()].flatMap((queues) => [...queues.values()].flatMap((queue) => queue.messages))
  for (const { record, offset } of messages.sort((a, b) => a.offset - b.offset)) {
    for (const { name, queueOffset } of listingsOf(record)) {
      if (!byName.has(name)) byName.set(name, [])
      byName.get(name)?.push([queueOffset, offset])
    }
  }
  return byName
}

/** Runs work that yields to the event loop. */
async function running<Result>({ clock }: StoreHarness, work: Promise<Result>): Promise<Result> {
  const timer = systemClock.every(1, () => clock.advance(0))
  return work.finally(() => timer.cancel())
}

const filesOf = async ({ disk }: StoreHarness, suffix: string): Promise<string[]> =>
  (await disk.readdir('/derived/keys')).filter((name) => name.endsWith(suffix)).map((name) => `/derived/keys/${name}`)

describe('logical queues', () => {
  test('lists a message under each of its names, with offsets of their own', async () => {
    const harness = await StoreHarness.create()
    harness.send(to([key('a'), '%LMQ%all']), to([key('b'), '%LMQ%all'], 'jobs', 1), to([]), to([key('a')], 'jobs', 1))
    const { store } = harness
    expect(store.logical.state(key('a'))).toMatchObject({ topic: 'jobs', min: 0, max: 2 })
    expect(store.queueBounds('%LMQ%all', 0)).toEqual({ min: 0, max: 2 })
    expect(store.logical.count('jobs')).toBe(3)
    const { slices } = await store.pull({ topic: '%LMQ%all', queueId: 0, queueOffset: 0, maxCount: 9, maxBytes: 1e6 })
    expect(slices.map((record) => [recordQueueId(record, 0), recordQueueOffset(record, 0)])).toEqual([
      [0, 0],
      [0, 1],
    ])
  })

  test.each([1, 2, 3])('matches a model through crashes, retention and deletions (seed %i)', async (seed) => {
    const harness = await StoreHarness.create(seed)
    const { random } = harness
    /** The end of each queue, which must never fall while its topic exists. */
    const ends = new Map<string, number>()
    for (let step = 0; step < 120; step++) {
      const topic = random.integer(0, 3) === 0 ? 'other' : 'jobs'
      const specs = Array.from({ length: random.integer(1, 40) }, () => {
        const own = key(`k${random.integer(0, random.integer(0, 60))}`, topic)
        return to(
          random.integer(0, 2) === 0 ? [own, `%LMQ%${random.integer(0, 3)}`] : [own],
          topic,
          random.integer(0, 2),
        )
      })
      for (const name of specs.flatMap(({ names = [] }) => names)) {
        expect(harness.store.nextQueueOffset(name, 0)).toBeGreaterThanOrEqual(ends.get(name) ?? 0)
      }
      harness.send(...specs)
      for (const name of specs.flatMap(({ names = [] }) => names)) {
        ends.set(name, harness.store.nextQueueOffset(name, 0))
      }
      const action = random.integer(0, 29)
      if (action < 14) await harness.store.checkpoint()
      else if (action < 18) {
        harness.store.checkpoint().catch(() => undefined)
        await harness.crash(random.integer(0, 400))
      } else if (action === 18) await harness.rebuild()
      else if (action === 19) await harness.restart()
      else if (action < 22) await running(harness, harness.moveStart(random.integer(1, 9) / 10))
      else if (action === 22) {
        harness.deleteTopic('other')
        for (const name of ends.keys()) if (name.startsWith(key('', 'other'))) ends.delete(name)
      }
      if (step % 10 !== 9) continue
      const model = modelOf(harness)
      for (const name of ends.keys()) {
        const expected = model.get(name) ?? []
        expect(await readAll(harness, name), name).toEqual(expected)
        if (name.includes('$')) expect(harness.store.logical.state(name)?.min, name).toBe(expected[0]?.[0])
      }
    }
    expect(harness.fatals).toEqual([])
  })

  test('merges runs and rewrites the journal, so that the files stay few', async () => {
    const harness = await StoreHarness.create(1, { ...SMALL, cacheBytes: 1 << 20 })
    for (let round = 0; round < 24; round++) {
      harness.send(...Array.from({ length: 1_000 }, (_, at) => to([key(`k${at}`)])))
      await harness.store.checkpoint()
    }
    await harness.restart()
    expect((await harness.disk.readdir('/derived/keys')).length).toBeLessThan(14)
    expect((await harness.store.stats()).keyIndexBytes).toBeLessThan(2_000_000)
    const model = modelOf(harness)
    for (const name of [key('k0'), key('k500'), key('k999')]) {
      expect(await readAll(harness, name)).toEqual(model.get(name))
    }
  })

  test('forgets the keys whose messages a floor hides, and continues above their offsets', async () => {
    const harness = await StoreHarness.create()
    harness.send(to([key('a')]), to([key('a')]), to([key('b')]), to([key('b')]))
    const { store } = harness
    store.setFloors(() => 3)
    expect(await readAll(harness, key('b'))).toHaveLength(1)
    await store.logical.trim()
    expect(store.logical.list({ topic: 'jobs', limit: 9 }).queues).toMatchObject([{ name: key('b'), min: 1, max: 2 }])
    const pull = { topic: key('a'), queueId: 0, queueOffset: 2, maxCount: 9, maxBytes: 1e6 }
    expect(await store.pull(pull)).toMatchObject({ status: 'overflowOne', nextQueueOffset: 2 })
    harness.send(to([key('a')]))
    expect(await store.pull(pull)).toMatchObject({ count: 1, nextQueueOffset: 3 })
  })

  test('removes a queue only if no message has arrived since', async () => {
    const harness = await StoreHarness.create()
    harness.send(to([key('a')]), to([key('b')]), to([key('b')]))
    const ends = [key('a'), key('b')].map((name) => [name, 1] as const)
    harness.store.removeLogicalQueues(ends, harness.store.appliedIndex + 1)
    expect(harness.store.logical.list({ limit: 9 }).queues).toMatchObject([{ name: key('b') }])
  })

  test.each(['.run', '.names'])('rebuilds the index from the log if a %s file is corrupt', async (suffix) => {
    const harness = await StoreHarness.create()
    harness.send(to([key('a')]), to([key('a')]), to([key('a')]))
    await harness.store.checkpoint()
    const [path = ''] = await filesOf(harness, suffix)
    const file = await harness.disk.open(path, 'write')
    await file.writev([Buffer.from('corrupt')], 20)
    await file.close()
    if (suffix === '.run') {
      await expect(readAll(harness, key('a'))).rejects.toMatchObject({ code: 'STORE_UNREADABLE' })
      await until('the node stops', () => harness.fatals.length === 1)
    }
    await harness.restart()
    expect(await readAll(harness, key('a'))).toEqual(modelOf(harness).get(key('a')))
  })

  test.each([/\.run$/, /\.names$/, /\.merged$/])(
    'loses nothing if the disk is full while it writes %s',
    async (path) => {
      const harness = await StoreHarness.create()
      harness.disk.fail('writev', 'ENOSPC', { path, times: 2 })
      for (let round = 0; round < 9; round++) {
        harness.send(to([key('a')]), to([key(`k${round}`)]))
        await harness.store.checkpoint().catch(() => undefined)
      }
      await harness.crash(0)
      expect(harness.store.logical.count()).toBe(10)
      expect(await readAll(harness, key('a'))).toHaveLength(9)
      expect(harness.fatals).toEqual([])
    },
  )
})
