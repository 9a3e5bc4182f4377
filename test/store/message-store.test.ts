import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { expectEqualToModel, expectKey } from './consumequeue/compare.ts'
import { SMALL, World } from './consumequeue/world.ts'
import type { Sent } from './consumequeue/world.ts'

const topic = fc.constantFrom('a', 'b', 'c')
const sent = fc.record({
  topic,
  queueId: fc.nat(2),
  tag: fc.constantFrom(undefined, 'red', 'blue'),
  keys: fc.constantFrom(undefined, ['k1'], ['k1', 'k2'], ['k3']),
  bodyBytes: fc.nat(60),
})

const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant('send' as const), sent: fc.array(sent, { minLength: 1, maxLength: 5 }) }),
  },
  { weight: 5, arbitrary: fc.record({ kind: fc.constant('burst' as const), of: sent, count: fc.nat(400) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('checkpoint' as const) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('begin' as const) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('crash' as const), ticks: fc.nat(150) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('restart' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('rebuild' as const) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('delete' as const), topic }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('start' as const), part: fc.double({ min: 0, max: 0.99, noNaN: true }) }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('cold' as const), part: fc.double({ min: 0, max: 1, noNaN: true }) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('compare' as const) }) },
)

const of = (topic: string, queueId: number): Sent => ({ topic, queueId, bodyBytes: 0 })

const YOUNG = SMALL.youngBytes ?? 0

describe('the message store', () => {
  test('checkpoints about every ten seconds even if writing takes time', async () => {
    const world = await World.create(3)
    const written: number[] = []
    world.writeAlongside = () => Promise.resolve(void written.push(world.clock.monotonicMs()))
    for (let tenth = 0; tenth < 400; tenth++) {
      world.send(of('a', 0))
      // Time passes during the write.
      world.clock.advance(100)
      for (let turn = 0; turn < 7; turn++) await Promise.resolve()
    }
    expect(written.length).toBeGreaterThanOrEqual(3)
    const gaps = written.slice(1).map((at, before) => at - (written[before] ?? 0))
    expect(Math.max(...gaps)).toBeLessThan(13_000)
  })

  test('reports released pages as reusable bytes', async () => {
    const world = await World.create(3)
    for (let i = 0; i < 2_000; i++) world.send(of('a', 0))
    await world.store.checkpoint()
    expect(world.store.reusableBytes).toBe(0)
    await world.moveStart(0.9)
    expect(world.store.reusableBytes).toBeGreaterThan(5 * 4096)
  })

  test('writes the companion snapshot before moving the log start, even after a crash between the two', async () => {
    const world = await World.create(7)
    for (let i = 0; i < 30; i++) world.send(of('a', 0))
    // Crash here: the checkpoint is durable but its companion is not.
    const isReached = new Promise<void>((resolve) => {
      world.writeAlongside = () => {
        resolve()
        return new Promise(() => undefined)
      }
    })
    void world.moveStart(0.5)
    await isReached
    const written: number[] = []
    world.writeAlongside = () => Promise.resolve(void written.push(world.store.logStart))
    await world.crash(0)
    expect(world.store.logStart).toBe(world.logStart)
    await world.store.moveLogStart(world.logStart)
    expect(written).toEqual([world.logStart])
  })

  test.prop([fc.array(step, { minLength: 1, maxLength: 25 }), fc.nat()], { numRuns: 40 })(
    'matches a naive model across checkpoints, crashes, retention and topic deletion',
    async (steps, seed) => {
      const world = await World.create(seed)
      for (const each of steps) {
        switch (each.kind) {
          case 'send':
            world.send(...each.sent)
            break
          case 'burst':
            for (let i = 0; i < each.count; i++) world.send(each.of)
            break
          case 'checkpoint':
            await world.store.checkpoint()
            break
          case 'begin':
            void world.store.checkpoint().catch(() => undefined)
            break
          case 'crash':
            await expectNothingRepaired(world)
            await world.crash(each.ticks)
            break
          case 'rebuild':
            await world.rebuild()
            break
          case 'restart':
            await world.restart()
            break
          case 'delete':
            world.deleteTopic(each.topic)
            break
          case 'start':
            await world.moveStart(each.part)
            break
          case 'cold':
            world.log.coldBelow = each.part * world.log.endOffset
            break
          case 'compare':
            await expectEqualToModel(world)
            break
        }
      }
      await expectEqualToModel(world)
      await expectKey(world, 'a', 'k1')
      await expectKey(world, 'b', 'k2')
      await world.crash(0)
      await expectEqualToModel(world)
      await expectKey(world, 'a', 'k1')
      await expectNothingRepaired(world)
      expect(world.fatals).toEqual([])
      expect(world.disk.maxOpenFiles).toBeLessThanOrEqual(2 * 2 + 8 + 2)
    },
    60_000,
  )

  test('works beyond 256 TiB of log, although files store 48-bit offsets', async () => {
    const world = await World.create(3, { ...SMALL, tailBytes: 0, cacheBytes: 4096 })
    world.log.endOffset = 2 ** 48 - 40_000
    const fill = (): void => {
      for (let i = 0; i < 600; i++) world.send({ topic: 'a', queueId: i % 2, keys: [`k${i % 50}`] })
    }
    fill()
    expect(world.log.endOffset).toBeGreaterThan(2 ** 48)
    for (const step of [
      () => world.store.checkpoint(),
      () => world.restart(),
      () => world.moveStart(0.2),
      () => world.crash(0),
    ]) {
      await step()
      fill()
      await expectEqualToModel(world)
      await expectKey(world, 'a', 'k7')
    }
    await expectNothingRepaired(world)
  })

  test.each([1, 2, 3, 5, 8, 13, 21])('recovers from a crash %i turns into a checkpoint', async (ticks) => {
    const world = await World.create(0)
    world.send(of('c', 0), of('b', 2))
    for (let count = 0; count < 254; count++) world.send(of('a', 0))
    world.send(of('a', 1), of('a', 0))
    void world.store.checkpoint().catch(() => undefined)
    world.send(of('b', 1), of('b', 0))
    world.send(of('c', 1), of('a', 2))
    await world.crash(ticks)
    await expectEqualToModel(world)
    await world.crash(0)
    await expectEqualToModel(world)
    await expectNothingRepaired(world)
  })

  test('considers a queue young by its distance from the log end, cached or not', async () => {
    const world = await World.create(1)
    world.send({ topic: 'a', queueId: 0 })
    const first = world.log.endOffset
    while (world.log.endOffset + 500 < YOUNG) world.send({ topic: 'b', queueId: 0, bodyBytes: 60 })
    world.log.coldBelow = world.log.endOffset
    expect(await world.store.isYoung('a', 0)).toBe(true)
    expect(await world.store.isYoung('a', 1)).toBe(true)
    while (world.log.endOffset <= YOUNG + first) world.send({ topic: 'b', queueId: 0, bodyBytes: 60 })
    expect(await world.store.isYoung('a', 0)).toBe(false)
    await world.moveStart(0.9)
    world.send({ topic: 'c', queueId: 0 })
    expect(await world.store.isYoung('b', 0)).toBe(false)
    expect(await world.store.isYoung('c', 0)).toBe(true)
  })

  test('considers a queue young for two minutes regardless of log growth, so that consumers can discover it', async () => {
    const world = await World.create(1)
    world.log.timestampMs = world.clock.nowMs()
    while (world.log.endOffset <= 2 * YOUNG) world.send({ topic: 'a', queueId: 0, bodyBytes: 60 })
    expect(await world.store.isYoung('a', 0)).toBe(true)
    world.clock.advance(121_000)
    expect(await world.store.isYoung('a', 0)).toBe(false)
  })

  test('does not consider a queue young because of a future timestamp', async () => {
    const world = await World.create(1)
    world.log.timestampMs = world.clock.nowMs() + 86_400_000
    while (world.log.endOffset <= 2 * YOUNG) world.send({ topic: 'a', queueId: 0, bodyBytes: 60 })
    expect(await world.store.isYoung('a', 0)).toBe(false)
  })
})

/** Asserts that no page was repaired. The disk keeps synced data, so a repair would hide a write bug. */
async function expectNothingRepaired(world: World): Promise<void> {
  expect((await world.store.stats()).repairedPages).toBe(0)
}
