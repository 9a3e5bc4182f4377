import { expect, test } from 'vitest'
import { FlushSwitch } from '../../../../src/broker/foundation/replication/flush-switch.ts'

interface Setup {
  readonly flush: FlushSwitch
  readonly calls: string[]
  /** Completes the pending step and waits for `turns` microtasks. */
  readonly next: (turns?: number) => Promise<void>
}

function setup(): Setup {
  const calls: string[] = []
  const waiting: PromiseWithResolvers<void>[] = []
  const step = (name: string): Promise<void> => {
    calls.push(name)
    const done = Promise.withResolvers<void>()
    waiting.push(done)
    return done.promise
  }
  const flush = new FlushSwitch({
    log: { setFlushMode: (mode) => calls.push(mode), flush: () => step('flush') },
    trust: { beginUnsynced: () => step('unsynced'), endUnsynced: () => step('synced') },
    fatal: (error) => calls.push(`fatal: ${error.message}`),
  })
  const next = async (turns = 5): Promise<void> => {
    waiting.shift()?.resolve()
    for (let turn = 0; turn < turns; turn++) await Promise.resolve()
  }
  return { flush, calls, next }
}

test('async flush starts after the trust file is written; sync flush starts immediately and clears it after a flush', async () => {
  const { flush, calls, next } = setup()
  flush.set(false)
  expect(calls).toEqual(['unsynced'])
  await next()
  expect(calls).toEqual(['unsynced', 'async'])
  flush.set(true)
  await next()
  expect(calls).toEqual(['unsynced', 'async', 'sync', 'flush', 'synced'])
  await next()
  await flush.settled()
})

test('the last requested mode wins, and the trust file is not cleared too early', async () => {
  const { flush, calls, next } = setup()
  flush.set(false)
  flush.set(true)
  await next()
  expect(calls).toEqual(['unsynced', 'sync', 'flush'])
  flush.set(false)
  await next()
  expect(calls).toEqual(['unsynced', 'sync', 'flush', 'unsynced'])
  await next()
  expect(calls.at(-1)).toBe('async')
  await flush.settled()
})

test('applies a request that arrives just as the previous switch completes', async () => {
  for (let turns = 0; turns < 10; turns++) {
    const { flush, calls, next } = setup()
    flush.set(true)
    await next()
    await next(turns)
    flush.set(false)
    await next()
    await next()
    expect([turns, calls.at(-1)]).toEqual([turns, 'async'])
  }
})
