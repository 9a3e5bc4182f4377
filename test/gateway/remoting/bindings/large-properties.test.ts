/** Messages with the largest accepted properties must leave space for the properties that the broker adds later. */
import { describe, expect, test } from 'vitest'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { findProperty } from '../../../../src/message/properties.ts'
import { PROPERTIES_BYTES_MAX } from '../../../../src/message/record.ts'
import { FakeOrigin, type Harness, sendHeader } from './harness.ts'
import { wait, withTopic } from './topic-harness.ts'

const HALF = 'RMQ_SYS_TRANS_HALF_TOPIC'
const TIMER = 'rmq_sys_wheel_timer'

/** Sends `large` with `properties` plus the longest accepted padding, then `small` without padding. */
async function sendBoth(harness: Harness, properties: string): Promise<void> {
  const bornTimestamp = harness.clock.nowMs()
  const codeOf = async (body: string, more: string): Promise<number> =>
    (await harness.sendRequest(10, sendHeader('T', { bornTimestamp, properties: `${properties}${more}` }), body)).code
  let bytes = PROPERTIES_BYTES_MAX
  while ((await codeOf('large', `UNIQ_KEY\u0001U1\u0002x\u0001${'x'.repeat(bytes)}\u0002`)) !== 0) bytes--
  expect(bytes).toBeGreaterThan(PROPERTIES_BYTES_MAX - 1_300)
  expect(await codeOf('small', 'UNIQ_KEY\u0001U2\u0002')).toBe(0)
}

const texts = (harness: Harness, topic: string): string[] =>
  harness.log.messages(topic, 0).map(({ body }) => body.toString())

describe('a message with maximum-size properties', () => {
  test('keeps all of them in a retry of the group with the longest name', async () => {
    const harness = withTopic(1)
    await sendBoth(harness, '')
    const consumerGroup = 'g'.repeat(120)
    const times = { invisibleTime: 1_000, pollTime: 0, bornTime: harness.clock.nowMs() }
    await harness.sendRequest(200_050, { consumerGroup, topic: 'T', queueId: 0, maxMsgNums: 1, initMode: 0, ...times })
    await wait(harness, 3_000)
    const [original, retry] = ['T', `%RETRY%${consumerGroup}_T`].map((topic) => harness.log.messages(topic, 0)[0])
    expect(retry && findProperty(retry.properties, 'x')?.length).toBe(
      original && findProperty(original.properties, 'x')?.length,
    )
  })

  test('has the same limit in a batch', async () => {
    const harness = withTopic(1)
    const codeOf = async (bytes: number): Promise<number> => {
      const members = [0, bytes].map((n) => ({
        flag: 0,
        body: Buffer.from('m'),
        properties: `x\u0001x${'x'.repeat(n)}`,
      }))
      return (await harness.sendRequest(10, sendHeader('T', { batch: true }), encodeBatch(members))).code
    }
    expect([await codeOf(31_000), await codeOf(32_000)]).toEqual([0, 13])
  })

  test('with a timer is delivered and does not block others', async () => {
    const harness = withTopic(1)
    await sendBoth(harness, 'TIMER_DELAY_MS\u00011000\u0002')
    await wait(harness, 1_500)
    expect(texts(harness, 'T')).toEqual(['large', 'small'])
  })

  test('with a timer is rewritten before retention deletes it', async () => {
    const harness = withTopic(1)
    await sendBoth(harness, 'TIMER_DELAY_SEC\u00013600\u0002')
    const last = harness.log.messages(TIMER, 0).at(-1)?.offset ?? 0
    expect(await harness.timers.rewriteBefore(last + 1)).toBe(Infinity)
    expect(texts(harness, TIMER)).toEqual(['large', 'small', 'large', 'small'])
  })

  test('with a delay level is rewritten before retention deletes it', async () => {
    const harness = withTopic(1)
    await sendBoth(harness, 'DELAY\u000118\u0002')
    await wait(harness, 200)
    await harness.schedule.delays.require().rewriteBefore(Infinity)
    expect(texts(harness, TIMER)).toEqual(['large', 'small'])
  })

  test('that is a half message is checked and does not block other checks', async () => {
    const harness = withTopic(1)
    const producer = new FakeOrigin('10.0.0.9')
    const body = { clientID: 'p1', producerDataSet: [{ groupName: 'PG' }], consumerDataSet: [] }
    await harness.sendRequest(34, {}, JSON.stringify(body), { origin: producer })
    harness.schedule.start()
    await sendBoth(harness, 'TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002')
    await wait(harness, 31_000)
    expect(producer.received.filter(({ code }) => code === 39)).toHaveLength(2)
    expect(texts(harness, HALF)).toEqual(['large', 'small', 'large', 'small'])
  })
})
