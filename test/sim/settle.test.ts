import { expect, test } from 'vitest'
import { settle } from '../../sim/world/settle.ts'

test('all that an event set going has ended when the next one comes, through promises and ticks alike', async () => {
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

test('however many wait for things to settle, they go on in their order', async () => {
  const all = Array.from({ length: 200 }, (_, at) => at)
  const order: number[] = []
  await Promise.all(all.map((at) => settle().then(() => order.push(at))))
  expect(order).toEqual(all)
})
