import { expect, test } from 'vitest'
import { systemClock } from '../../../src/lib/clock.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { LiveGroup } from '../../../src/tools/load/live-group.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'

// The first member unlocks a queue when the second one joins, and the second one when it leaves.
test.each([
  ['joins', 1],
  ['leaves', 2],
])('consumes every queue although a fault loses the unlock when a member %s', async (_, lostUnlock) => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 2)
  let unlocks = 0
  fake.fault = ({ code }) =>
    code === RequestCode.UNLOCK_BATCH_MQ && ++unlocks === lostUnlock ? { code: 0 } : undefined
  const queueIds = new Set<number>()
  const group = opened(
    new LiveGroup({
      clock: systemClock,
      access: { namesrv: fake.namesrv },
      topic: 'T',
      group: 'G',
      workload: { delivered: (_group, { queueId }) => queueIds.add(queueId).size > 0 },
      history: { append() {} },
    }),
  )
  await expect.poll(() => unlocks).toBeGreaterThanOrEqual(lostUnlock)
  group.stopRebalancing()
  for (const queueId of [0, 1]) fake.put('T', queueId, 'message')
  await expect.poll(() => queueIds.size).toBe(2)
})
