import { describe, expect, test } from 'vitest'
import { MembershipVersions } from '../../../src/client/consumer/membership.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'

describe('MembershipVersions', () => {
  test('reports a change for the first digest and for each different one', () => {
    const versions = new MembershipVersions(new ManualClock(), 1_000)
    expect(['x', 'x', 'y', 'x'].map((digest) => versions.onHeartbeat('a:1', digest))).toEqual([true, false, true, true])
    expect(versions.onHeartbeat('b:1', 'x')).toBe(true)
  })

  test('is current only while every leader has sent a recent digest', () => {
    const clock = new ManualClock()
    const versions = new MembershipVersions(clock, 1_000)
    versions.onHeartbeat('a:1', 'x')
    expect(versions.isCurrent(['a:1'])).toBe(true)
    expect([
      versions.isCurrent(['a:1', 'b:1']),
      versions.isCurrent(['a:1', undefined]),
      versions.isCurrent([]),
    ]).toEqual([false, false, false])
    clock.advance(1_500)
    expect(versions.isCurrent(['a:1'])).toBe(true)
    clock.advance(1)
    expect(versions.isCurrent(['a:1'])).toBe(false)
  })

  test('discards the digest of a broker that stops sending one', () => {
    const versions = new MembershipVersions(new ManualClock(), 1_000)
    versions.onHeartbeat('a:1', 'x')
    expect(versions.onHeartbeat('a:1', undefined)).toBe(false)
    expect(versions.isCurrent(['a:1'])).toBe(false)
    expect(versions.onHeartbeat('a:1', 'x')).toBe(true)
  })
})

test('fetches the member list when the digest changes, and periodically only without digests', async () => {
  const fake = await FakeCluster.start()
  fake.createTopic('T')
  fake.groupMembers = 'x'
  const times = (code: number): number => fake.requests.filter((one) => one === code).length
  const requested = (): number => times(RequestCode.GET_CONSUMER_LIST_BY_GROUP)
  const heartbeats = async (more: number): Promise<void> => {
    const before = times(RequestCode.HEART_BEAT)
    await until('heartbeats', () => times(RequestCode.HEART_BEAT) >= before + more)
  }
  const intervals = { heartbeatIntervalMs: 200, rebalanceIntervalMs: 50 }
  const consumer = new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100, ...intervals })
  await consumer.subscribe('T').run(() => Promise.resolve())
  await until('all queues', () => consumer.assigned.length === 5)
  await heartbeats(2)
  const before = requested()
  await heartbeats(3)
  expect(requested()).toBe(before)
  fake.groupMembers = 'y'
  await until('the member list is fetched', () => requested() > before)
  await heartbeats(3)
  expect(requested()).toBe(before + 1)
  fake.groupMembers = undefined
  await until('the member list is fetched periodically', () => requested() > before + 3)
  await consumer.close()
  await fake.close()
})
