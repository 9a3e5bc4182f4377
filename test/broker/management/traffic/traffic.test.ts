import { expect, test } from 'vitest'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

function recording() {
  const harness = withTopic(1)
  const history = harness.trafficHistory
  const create = (group: string) => harness.groups.apply('create', [subscriptionGroup(group)], { timestampMs: 1 })
  create('CG')
  return {
    harness,
    create,
    send: async (count: number) => {
      for (let at = 0; at < count; at++) {
        await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { queueId: 0 }), 'x')
      }
    },
    commit: (queueOffset: number) => harness.offsets.move({ topic: 'T', group: 'CG', queueId: 0 }, queueOffset),
    points: async () => (await history.history(['T'], 'CG')).points,
    rates: () => history.rates('T', () => undefined),
  }
}

test('records the rates, the lag and its age without being asked', async () => {
  const { harness, send, commit, points, rates } = recording()
  await send(20)
  commit(5)
  await wait(harness, 10_500)
  await send(10)
  commit(25)
  await wait(harness, 10_000)
  expect(await rates()).toEqual({ inPerSecond: 1, outPerSecond: 2 })
  await wait(harness, 10_000)
  expect(await points()).toMatchObject([
    { lag: 15, lagAgeMs: 10_000, inPerSecond: undefined },
    { lag: 5, lagAgeMs: 9_500, inPerSecond: 1, outPerSecond: 2 },
    { lag: 5, lagAgeMs: 19_500, inPerSecond: 0, outPerSecond: 0, agoMs: 500 },
  ])
})

test('keeps what it has recorded as a follower, for 15 minutes', async () => {
  const { harness, send, commit, points } = recording()
  await send(3)
  commit(1)
  await wait(harness, 5_000)
  harness.leadership.isReady = false
  await wait(harness, 6_000)
  harness.leadership.isReady = true
  await wait(harness, 10_000)
  expect(await points()).toMatchObject([{ lag: 2 }, { lag: 2, outPerSecond: undefined }])
  await wait(harness, 20 * 60_000)
  const kept = await points()
  expect(kept).toHaveLength(91)
  expect(kept[0]).toMatchObject({ lag: 2 })
})

test('reports the lag of a group that it has not seen as unknown, not as zero', async () => {
  const { harness, send, points } = recording()
  await send(3)
  await wait(harness, 10_500)
  expect(await points()).toMatchObject([{ lag: undefined }])
})

test('samples many groups less often', async () => {
  const { harness, create, send } = recording()
  await send(1)
  for (let at = 0; at < 10_000; at++) {
    create(`G${at}`)
    harness.offsets.move({ topic: 'T', group: `G${at}`, queueId: 0 }, 0)
  }
  await wait(harness, 10_500)
  await harness.turn(500)
  const { periodMs, points } = await harness.trafficHistory.history(['T'], 'G9999')
  expect(periodMs).toBeGreaterThanOrEqual(20_000)
  expect(points[0]).toMatchObject({ lag: 1 })
})
