import { expect, test } from 'vitest'
import { Rebalancer } from '../../../src/client/consumer/rebalancer.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'

test('a slow assignment of one topic does not block other topics', async () => {
  const assigned: string[] = []
  const all = Promise.withResolvers<void>()
  const rebalancer = new Rebalancer({
    clock: systemClock,
    log: silentLog,
    assigned: {
      async assign(topic) {
        assigned.push(topic)
        if (assigned.length === 3) all.resolve()
        await all.promise
      },
      keepTopics: () => Promise.resolve(),
    },
    shares: {
      update: () => Promise.resolve(true),
      isMixed: false,
      subscribersOf: () => undefined,
      holderOf: () => undefined,
    },
    topics: () => ['T', 'U', 'V'],
    allocate: () => Promise.resolve({ queues: [], isShared: false }),
  })
  rebalancer.open()
  await all.promise
  expect(assigned).toEqual(['T', 'U', 'V'])
  rebalancer.close()
})
