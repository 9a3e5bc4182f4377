import { describe, expect, test } from 'vitest'
import { TransitMap } from '../../src/lib/transit-map.ts'
import { collectGarbage, collectYoungGarbage } from '../support/collect-garbage.ts'

describe('TransitMap', () => {
  test('take returns a value once', () => {
    const map = new TransitMap<number, { name: string }>()
    map.set(1, { name: 'one' })
    expect([map.size, map.has(1), map.get(1)?.name]).toEqual([1, true, 'one'])
    expect(map.take(1)?.name).toBe('one')
    expect([map.size, map.has(1), map.get(1), map.take(1)]).toEqual([0, false, undefined, undefined])
  })

  test('iterates in insertion order and skips entries removed meanwhile', () => {
    const map = new TransitMap<number, { name: string }>()
    for (const [key, name] of ['a', 'b', 'c'].entries()) map.set(key, { name })
    expect(map.first()).toEqual([0, { name: 'a' }])
    const seen: string[] = []
    for (const [key, { name }] of map) {
      seen.push(name)
      map.take(key + 1)
    }
    expect(seen).toEqual(['a', 'c'])
  })

  test('unlike Map, lets young-generation collections free removed values', async () => {
    const transit = new TransitMap<number, object>()
    const plain = new Map<number, object>()
    const retainedByTransit = await retainedBytes(transit, (key) => transit.take(key))
    const retainedByMap = await retainedBytes(plain, (key) => plain.delete(key))
    expect(retainedByTransit).toBeLessThan(retainedByMap / 3)
  })
})

/** Passes 24 MB through the map, eight values at a time, and returns the bytes still retained. */
async function retainedBytes(
  map: { set(key: number, value: object): unknown },
  take: (key: number) => unknown,
): Promise<number> {
  // Collect first, so that garbage from other tests does not distort the measurement.
  await collectGarbage()
  const before = process.memoryUsage().heapUsed
  for (let key = 0; key < 3_000; key++) {
    map.set(
      key,
      Array.from({ length: 1_000 }, () => key),
    )
    take(key - 8)
    if (key % 10 === 0) collectYoungGarbage()
  }
  collectYoungGarbage()
  collectYoungGarbage()
  return process.memoryUsage().heapUsed - before
}
