import { expect, test } from 'vitest'
import { settle } from '../../sim/runtime/settle.ts'

test('drains nested promises and nextTick callbacks before resolving', async () => {
  let ended = 0
  const nested = async (): Promise<void> => {
    for (let depth = 0; depth < 20; depth++) await new Promise((resolve) => process.nextTick(resolve))
    ended++
  }
  for (let event = 1; event <= 200; event++) {
    void nested()
    await settle()
    expect(ended).toBe(event)
  }
})

test('resolves concurrent callers in order', async () => {
  const all = Array.from({ length: 200 }, (_, at) => at)
  const order: number[] = []
  await Promise.all(all.map((at) => settle().then(() => order.push(at))))
  expect(order).toEqual(all)
})
