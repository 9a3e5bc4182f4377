import { expect, test } from 'vitest'
import { AdminTurns, RUNNING_MAX, WAITING_MAX } from '../../../../src/broker/foundation/limits/admin-turns.ts'
import { deferred } from '../../../../src/lib/deferred.ts'

test("runs a few of an owner's changes at a time, in order, without delaying another owner", async () => {
  const turns = new AdminTurns()
  const started: number[] = []
  const released = deferred<void>()
  const all = Array.from({ length: RUNNING_MAX + WAITING_MAX }, (_, at) => at)
  const changes = all.map((at) =>
    turns.run('shop', async () => {
      started.push(at)
      await released.promise
      if (at % 2 === 0) throw new Error('a failed change also ends its turn')
    }),
  )
  await expect(turns.run('shop', () => 0)).rejects.toMatchObject({ code: 'BROKER_BUSY' })
  expect([await turns.run('honest', () => 'served'), started.length]).toEqual(['served', RUNNING_MAX])
  released.resolve()
  await Promise.allSettled(changes)
  expect(started).toEqual(all)
})
