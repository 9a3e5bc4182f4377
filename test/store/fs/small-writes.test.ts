import { describe, expect, test } from 'vitest'
import { SmallWrites } from '../../../src/store/fs/small-writes.ts'
import { ManualClock } from '../../support/manual-clock.ts'

describe('small writes', () => {
  test('run synchronously up to the size limit', () => {
    const small = new SmallWrites(new ManualClock())
    expect(small.shouldWriteInline(16_384)).toBe(true)
    expect(small.shouldWriteInline(16_385)).toBe(false)
  })

  test('use the thread pool during an fsync, whether it succeeds or fails', async () => {
    const small = new SmallWrites(new ManualClock())
    const sync = Promise.withResolvers<void>()
    const synced = small.duringSync(() => sync.promise)
    expect(small.shouldWriteInline(1)).toBe(false)
    const failed = small.duringSync(() => Promise.reject(new Error('EIO')))
    await expect(failed).rejects.toThrow('EIO')
    expect(small.shouldWriteInline(1)).toBe(false)
    sync.resolve()
    await synced
    expect(small.shouldWriteInline(1)).toBe(true)
  })

  test('back off after a slow write', async () => {
    const clock = new ManualClock()
    const small = new SmallWrites(clock)
    const startedMs = clock.monotonicMs()
    // Advancing the clock during the write simulates the kernel blocking it.
    expect(small.measured(() => clock.advance(5))).toBeUndefined()
    expect(clock.monotonicMs() - startedMs).toBe(5)
    expect(small.shouldWriteInline(1)).toBe(false)
    clock.advance(1_999)
    expect(small.shouldWriteInline(1)).toBe(false)
    clock.advance(1)
    expect(small.shouldWriteInline(1)).toBe(true)
  })

  test('back off after a slow write that fails', () => {
    const clock = new ManualClock()
    const small = new SmallWrites(clock)
    expect(() =>
      small.measured(() => {
        clock.advance(7)
        throw new Error('ENOSPC')
      }),
    ).toThrow('ENOSPC')
    expect(small.shouldWriteInline(1)).toBe(false)
  })
})
