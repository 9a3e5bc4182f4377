import { expect, test } from 'vitest'
import { consumerLags } from '../../../../src/broker/management/metrics/consumer-lag.ts'
import { ConsumeStats } from '../../../../src/remoting/bodies/queue.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'

test('the consume stats report a popped message as in flight, not as consumed', async () => {
  const harness = withTopic(1)
  for (const body of ['a', 'b', 'c']) {
    await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { queueId: 0 }), body)
  }
  const pop = { consumerGroup: 'CG', topic: 'T', queueId: -1, maxMsgNums: 2, pollTime: 0, bornTime: 0, initMode: 0 }
  await harness.sendRequest(RequestCode.POP_MESSAGE, { ...pop, invisibleTime: 1_000 })
  const { bytes } = await harness.sendRequest(RequestCode.GET_CONSUME_STATS, { consumerGroup: 'CG' })
  expect(ConsumeStats.decode(bytes).offsetTable[0]?.[1]).toMatchObject({
    consumerOffset: 0,
    pullOffset: 2,
    brokerOffset: 3,
  })
})

test('a popped message counts as lag while it is in flight, and while it waits for its first retry', async () => {
  const harness = withTopic(1)
  const lags = async () => {
    const { bytes } = await harness.sendRequest(RequestCode.GET_CONSUME_STATS, { consumerGroup: 'CG' })
    const reported = ConsumeStats.decode(bytes).offsetTable.map(([{ topic }, { lag }]) => `${topic}: ${lag}`)
    const otherConsumers = { keys: () => Promise.resolve([]) }
    const scraped = await consumerLags(fakeDeps({ ...harness.deps, otherConsumers, clock: systemClock }))
    expect(scraped.map(({ topic, messages }) => `${topic}: ${messages}`)).toEqual(reported)
    return reported
  }
  await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { queueId: 0 }), 'body')
  const pop = { consumerGroup: 'CG', topic: 'T', queueId: -1, maxMsgNums: 1, pollTime: 0, bornTime: 0, initMode: 0 }
  await harness.sendRequest(RequestCode.POP_MESSAGE, { ...pop, invisibleTime: 1_000 })
  expect(await lags()).toEqual(['T: 1'])
  await wait(harness, 2_000)
  expect(await lags()).toEqual(['T: 0', '%RETRY%CG_T: 1'])
})
