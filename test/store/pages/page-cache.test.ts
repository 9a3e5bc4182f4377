import { describe, expect, it } from 'vitest'
import { PageCache } from '../../../src/store/pages/page-cache.ts'
import { PAGE_BYTES } from '../../../src/store/pages/page-layout.ts'

const page = (fill: number): { bytes: Buffer; through: number } => ({
  bytes: Buffer.alloc(PAGE_BYTES, fill),
  through: fill,
})

describe('the page cache', () => {
  it('evicts the least recently used page and keeps the others intact', () => {
    const cache = new PageCache(100)
    for (let number = 0; number < 100; number++) cache.put(number, page(number))
    cache.get(0)
    cache.put(100, page(100))
    expect(cache.size).toBe(100)
    expect(cache.get(1)).toBeUndefined()
    for (const number of [0, 2, 50, 99, 100]) expect(cache.get(number)).toEqual(page(number))
  })

  it('overwrites and drops pages', () => {
    const cache = new PageCache(2)
    cache.put(7, page(1))
    cache.put(7, page(2))
    cache.put(8, page(3))
    cache.drop(8)
    cache.put(9, page(4))
    expect([cache.get(7), cache.get(8), cache.get(9)]).toEqual([page(2), undefined, page(4)])
  })

  it('recycles buffers and never allocates more than its capacity', () => {
    const cache = new PageCache(64)
    const blocks = new Set<ArrayBufferLike>()
    for (let number = 0; number < 10_000; number++) {
      cache.put(number, page(number % 256))
      if (number % 3 === 0) cache.drop(number)
      for (const one of [number, number - 1]) {
        const found = cache.get(one)
        if (found !== undefined) blocks.add(found.bytes.buffer)
      }
    }
    expect([...blocks].reduce((sum, { byteLength }) => sum + byteLength, 0)).toBe(64 * PAGE_BYTES)
  })
})
