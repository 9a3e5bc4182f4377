import { expect, test } from 'vitest'
import { Admin } from '../../../src/client/admin/admin.ts'
import type { Clock } from '../../../src/lib/clock.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { AwakeClock } from '../../support/awake-clock.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'

test('a topic is there when one name server knows it: another may have been started a moment ago', async () => {
  const young = opened(await FakeCluster.start())
  const fake = await clusterWithTopic()
  const admin = opened(new Admin({ namesrv: [young.namesrv, fake.namesrv] }))
  expect((await admin.route('T'))?.writeQueues).toHaveLength(4)
  expect(await admin.route('Nowhere')).toBeUndefined()
})

test('a topic is not there when the name servers that answer say so', async () => {
  const fake = await clusterWithTopic()
  const admin = opened(new Admin({ namesrv: [fake.namesrv, '127.0.0.1:1'] }))
  expect(await admin.route('Nowhere')).toBeUndefined()
  const cutOff = opened(new Admin({ namesrv: '127.0.0.1:1' }))
  await expect(cutOff.route('T')).rejects.toMatchObject({ code: 'CLIENT_NO_NAMESRV' })
})

test('a question that is asked again and again keeps its program awake meanwhile, and no longer', async () => {
  const awake = new AwakeClock()
  let nowMs = 0
  const clock: Clock = { ...awake.clock, monotonicMs: () => (nowMs += 100) }
  const admin = opened(new Admin({ namesrv: '127.0.0.1:1', clock }))
  expect(await admin.members('broker-a').catch(errorCode)).toBe('CLIENT_NO_NAMESRV')
  expect(Math.min(...awake.holdsAtWaits)).toBe(1)
  expect(awake.holds).toBe(0)
})
