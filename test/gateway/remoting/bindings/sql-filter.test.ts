import { describe, expect, test } from 'vitest'
import { decodeRecords } from '../../../../src/message/record.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { createHarness, type Harness, pullHeader, sendHeader, type TestReply } from './harness.ts'

async function withMessages(count: number): Promise<Harness> {
  const harness = createHarness()
  harness.topics.apply('create', [topicConfig('T')], { timestampMs: 1 })
  for (let at = 0; at < count; at++) {
    await harness.sendRequest(10, sendHeader('T', { properties: `TAGS\u0001t${at}\u0002` }), `m${at}`)
  }
  return harness
}

const bodies = (reply: TestReply | undefined): string[] =>
  decodeRecords(reply?.bytes ?? Buffer.alloc(0)).map(({ body }) => body.toString())

const check = (subString: string, expressionType = 'SQL92') => {
  const subscriptionData = { topic: 'T', subString, expressionType, tagsSet: [], codeSet: [], subVersion: 1 }
  return JSON.stringify({ clientId: 'c1', group: 'CG', subscriptionData })
}

const sql = (expression: string, overrides: Record<string, string | number> = {}) =>
  pullHeader('T', { expressionType: 'SQL92', subscription: expression, ...overrides })

const heartbeat = (groupName: string, subString: string): string => {
  const subscription = { topic: 'T', subString, tagsSet: [], codeSet: [], subVersion: 5, expressionType: 'SQL92' }
  const consumer = { groupName, consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING' }
  const consumers = [{ ...consumer, consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET', subscriptionDataSet: [subscription] }]
  return JSON.stringify({ clientID: 'c1', producerDataSet: [], consumerDataSet: consumers })
}

describe('a pull with an SQL92 filter', () => {
  test('returns the matching messages and the next offset', async () => {
    const harness = await withMessages(4)
    const reply = await harness.sendRequest(361, sql("TAGS IN ('t1', 't3')"))
    expect(bodies(reply)).toEqual(['m1', 'm3'])
    expect(await harness.sendRequest(11, sql('size > 5'))).toMatchObject({ code: 20, fields: { nextBeginOffset: 4 } })
  })

  test('reports the column of a syntax error', async () => {
    const harness = await withMessages(1)
    expect((await harness.sendRequest(11, sql('a = 1 AND'))).remark).toContain('At line 1, column 10')
  })

  test('uses the heartbeat filter, and returns FILTER_DATA_NOT_EXIST if that is invalid', async () => {
    const harness = await withMessages(3)
    expect((await harness.sendRequest(34, {}, heartbeat('CG', "TAGS ENDSWITH '2'"))).code).toBe(0)
    expect(bodies(await harness.sendRequest(11, pullHeader('T', { sysFlag: 2, subVersion: 5 })))).toEqual(['m2'])
    expect((await harness.sendRequest(34, {}, heartbeat('Bad', 'TAGS ENDSWITH'))).code).toBe(0)
    const rejected = await harness.sendRequest(11, pullHeader('T', { sysFlag: 2, subVersion: 5, consumerGroup: 'Bad' }))
    expect(rejected).toMatchObject({ code: 27, remark: expect.stringContaining('Your expression may be wrong') })
  })

  test('stays held until a matching message arrives', async () => {
    const harness = await withMessages(1)
    const replies = harness.send(11, sql("TAGS = 'Z'", { queueOffset: 1 }))
    expect(harness.polls.readerCount).toBe(1)
    await harness.sendRequest(10, sendHeader('T'), 'no')
    expect(replies).toEqual([])
    expect(harness.polls.readerCount).toBe(1)
    await harness.sendRequest(10, sendHeader('T', { properties: 'TAGS\u0001Z\u0002' }), 'yes')
    expect(bodies(replies[0])).toEqual(['yes'])
    expect(replies[0]?.fields['nextBeginOffset']).toBe(3)
  })

  test('advances past non-matching messages on timeout', async () => {
    const harness = await withMessages(1)
    const replies = harness.send(11, sql("TAGS = 'Z'", { queueOffset: 1 }))
    await harness.sendRequest(10, sendHeader('T'), 'no')
    harness.clock.advance(15_250)
    expect(replies[0]).toMatchObject({ code: 19, fields: { nextBeginOffset: 2 } })
  })

  test('is rejected as in RocketMQ if enablePropertyFilter is off', async () => {
    const harness = createHarness({ options: { enablePropertyFilter: false } })
    harness.topics.apply('create', [topicConfig('T')], { timestampMs: 1 })
    const remark = 'The broker does not support consumer to filter message by SQL92'
    expect(await harness.sendRequest(11, sql('a = 1'))).toMatchObject({ code: 1, remark })
    expect(await harness.sendRequest(46, {}, check('a = 1'))).toMatchObject({ code: 1, remark })
    // RocketMQ does not apply this check to POP either.
    const pop = { consumerGroup: 'CG', topic: 'T', queueId: 0, maxMsgNums: 1, invisibleTime: 1_000, pollTime: 0 }
    const popRequest = { ...pop, bornTime: 0, initMode: 0, expType: 'SQL92', exp: 'a = 1' }
    expect((await harness.sendRequest(200_050, popRequest)).code).toBe(210)
  })

  test('can be validated in advance with CHECK_CLIENT_CONFIG', async () => {
    const harness = createHarness()
    const checkFilter = (...overrides: Parameters<typeof check>) => harness.sendRequest(46, {}, check(...overrides))
    expect((await checkFilter('a = 1')).code).toBe(0)
    expect((await checkFilter('*', 'TAG')).code).toBe(0)
    const rejected = await checkFilter('a == 1')
    expect(rejected).toMatchObject({ code: 23, remark: expect.stringContaining('column 4') })
  })
})
