import { setImmediate as afterMicrotasks } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { AdminTurns, RUNNING_MAX, WAITING_MAX } from '../../../../src/broker/foundation/limits/admin-turns.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test("runs a few of an owner's changes at a time, in order, without delaying another owner", async () => {
  const turns = new AdminTurns(new ManualClock())
  const started: number[] = []
  const released = Promise.withResolvers<void>()
  const all = Array.from({ length: RUNNING_MAX + WAITING_MAX }, (_, at) => at)
  const changes = all.map((at) =>
    turns.run('shop', {}, async () => {
      started.push(at)
      await released.promise
      if (at % 2 === 0) throw new Error('a failed change also ends its turn')
    }),
  )
  await expect(turns.run('shop', {}, () => 0)).rejects.toMatchObject({ code: 'BROKER_BUSY' })
  expect([await turns.run('honest', {}, () => 'served'), started.length]).toEqual(['served', RUNNING_MAX])
  released.resolve()
  await Promise.allSettled(changes)
  expect(started).toEqual(all)
})

test('starts one large change in a turn even if each is refused at once, and does not delay small ones', async () => {
  const clock = new ManualClock()
  const turns = new AdminTurns(clock)
  let started = 0
  const request = { topics: Array.from({ length: 1_000 }) }
  const refuse = (): never => {
    throw new Error(`change ${++started} is refused`)
  }
  const changes = Promise.allSettled([1, 2, 3].map(() => turns.run('shop', request, refuse)))
  expect(await turns.run('shop', { topics: [{}] }, () => 'served')).toBe('served')
  await afterMicrotasks()
  expect(started).toBe(1)
  for (let turn = 0; turn < 10; turn++) {
    clock.turn()
    await afterMicrotasks()
  }
  expect((await changes).length).toBe(started)
})
