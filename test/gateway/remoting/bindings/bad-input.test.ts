/** Malformed requests get RocketMQ's response code, store nothing and do not crash the broker. */
import { describe, expect, test } from 'vitest'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { decodeProperties } from '../../../../src/message/properties.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { createHarness, type Harness, pullHeader, sendHeader } from './harness.ts'

async function withTopic(): Promise<Harness> {
  const harness = createHarness()
  harness.topics.apply('create', [topicConfig('T', { readQueueNums: 1, writeQueueNums: 1 })], { timestampMs: 1 })
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  await harness.sendRequest(10, sendHeader('T'), 'the only one')
  return harness
}

const short = { a: 'PG', b: 'T', c: 'TBW102', d: 4, e: 0, f: 0, g: 5, h: 0, m: true }

/** A batch of two messages, where the first overstates its property length by `extraBytes`. */
function malformedBatch(extraBytes: number): Buffer {
  const properties = 'TAGS\u0001A\u0002'
  const batch = encodeBatch([
    { flag: 0, body: Buffer.from('one'), properties },
    { flag: 0, body: Buffer.from('two'), properties },
  ])
  const at = 20 + 'one'.length
  batch.writeInt16BE(batch.readInt16BE(at) + extraBytes, at)
  return batch
}

describe('a batch', () => {
  test.each([
    ['with an overstated property length', malformedBatch(7)],
    ['with an understated property length', malformedBatch(-3)],
    ['with a negative property length', malformedBatch(-1_000)],
    ['that is truncated', malformedBatch(0).subarray(0, -5)],
    ['that is empty', Buffer.alloc(0)],
    ['with arbitrary bytes', Buffer.from('no batch at all, just some text that is long enough')],
    [
      'with an oversized first message length',
      Buffer.concat([Buffer.of(0x7f, 0xff, 0xff, 0xff), malformedBatch(0).subarray(4)]),
    ],
  ])('%s is rejected entirely with MESSAGE_ILLEGAL', async (_what, batch) => {
    const harness = await withTopic()
    expect((await harness.sendRequest(320, short, batch)).code).toBe(13)
    expect(harness.log.messages('T', 0)).toHaveLength(1)
  })
})

describe('batch-level properties', () => {
  test.each([
    ['a transaction flag', { f: 4 }],
    ['a delay level', { i: 'DELAY\u00013\u0002' }],
    ['a timer', { i: 'WAIT\u0001true\u0002TIMER_DELAY_MS\u00015000\u0002' }],
  ])('rejects %s with MESSAGE_ILLEGAL and stores nothing', async (_what, overrides) => {
    const harness = await withTopic()
    expect((await harness.sendRequest(320, { ...short, ...overrides }, malformedBatch(0))).code).toBe(13)
    expect(harness.log.all()).toHaveLength(1)
  })
})

describe('message properties', () => {
  test.each([
    ['without separators', 'nonsense'],
    ['with a name and no value', 'KEYS\u0001\u0002TAGS\u0001A\u0002'],
    ['with a value and no name', '\u0001value\u0002TAGS\u0001A\u0002'],
    ['with only separators', '\u0001\u0002\u0002\u0001\u0001\u0002'],
  ])('%s are stored as in RocketMQ and can be read safely', async (_what, properties) => {
    const harness = await withTopic()
    expect((await harness.sendRequest(10, sendHeader('T', { properties }), 'x')).code).toBe(0)
    const [, message] = harness.log.messages('T', 0)
    expect(decodeProperties(message?.properties ?? Buffer.alloc(0)).get('CLUSTER')).toBe('DefaultCluster')
    const sql = { expressionType: 'SQL92', subscription: "CLUSTER = 'DefaultCluster'", queueOffset: 1 }
    expect((await harness.sendRequest(11, pullHeader('T', sql))).code).toBe(0)
  })

  test('that exceed the record limit are rejected with MESSAGE_ILLEGAL', async () => {
    const harness = await withTopic()
    const properties = `a\u0001${'x'.repeat(33_000)}\u0002`
    expect((await harness.sendRequest(10, sendHeader('T', { properties }), 'x')).code).toBe(13)
    expect(harness.log.messages('T', 0)).toHaveLength(1)
  })
})

const INT_MAX = 2_147_483_647

describe('a forged reconsumeTimes', () => {
  test.each([-1, -2_147_483_648])('of %d is rejected', async (reconsumeTimes) => {
    const harness = await withTopic()
    expect((await harness.sendRequest(10, sendHeader('T', { reconsumeTimes }), 'x')).code).toBe(29)
    expect((await harness.sendRequest(310, { ...short, i: '', j: reconsumeTimes, m: false }, 'x')).code).toBe(29)
    expect(harness.log.messages('T', 0)).toHaveLength(1)
  })

  test('at the maximum goes to the dead-letter topic without overflowing', async () => {
    const harness = await withTopic()
    expect((await harness.sendRequest(10, sendHeader('T', { reconsumeTimes: INT_MAX }), 'x')).code).toBe(0)
    const { offset = -1 } = harness.log.messages('T', 0)[1] ?? {}
    expect((await harness.sendRequest(36, { group: 'CG', offset, delayLevel: 0 })).code).toBe(0)
    expect(harness.log.messages('%DLQ%CG', 0).map(({ reconsumeTimes }) => reconsumeTimes)).toEqual([INT_MAX])
    expect(
      (await harness.sendRequest(36, { group: 'CG', offset, delayLevel: 0, maxReconsumeTimes: INT_MAX })).code,
    ).toBe(0)
    expect(harness.log.encodingError).toBeUndefined()
  })

  test('sent to a retry topic goes to the dead-letter topic', async () => {
    const harness = await withTopic()
    const forged = sendHeader('%RETRY%CG', { reconsumeTimes: INT_MAX })
    expect((await harness.sendRequest(10, forged, 'x')).code).toBe(0)
    expect(harness.log.messages('%DLQ%CG', 0)).toHaveLength(1)
    expect(harness.log.messages('%RETRY%CG', 0)).toEqual([])
  })
})

const delayed = (level: string) => sendHeader('T', { properties: `DELAY\u0001${level}\u0002` })

describe('an invalid delay level', () => {
  test.each(['NaN', '1.5', '1e3', ' 1', '2147483648', '-2147483649', '99999999999999999999'])(
    '%j is rejected and nothing is stored',
    async (level) => {
      const harness = await withTopic()
      expect((await harness.sendRequest(10, delayed(level), 'x')).code).toBe(1)
      expect(harness.log.all()).toHaveLength(1)
    },
  )

  test.each(['19', '2147483647'])('%s is clamped to the highest level', async (level) => {
    const harness = await withTopic()
    expect((await harness.sendRequest(10, delayed(level), 'x')).code).toBe(0)
    expect(harness.log.messages('SCHEDULE_TOPIC_XXXX', 17)).toHaveLength(1)
  })

  test.each(['0', '-1', '-2147483648'])('%s means no delay', async (level) => {
    const harness = await withTopic()
    expect((await harness.sendRequest(10, delayed(level), 'x')).code).toBe(0)
    expect(harness.log.messages('T', 0)).toHaveLength(2)
  })

  test('in CONSUMER_SEND_MSG_BACK is clamped, or selects the dead-letter topic if negative', async () => {
    const harness = await withTopic()
    const { offset = -1 } = harness.log.messages('T', 0)[0] ?? {}
    expect((await harness.sendRequest(36, { group: 'CG', offset, delayLevel: INT_MAX })).code).toBe(0)
    expect((await harness.sendRequest(36, { group: 'CG', offset, delayLevel: -INT_MAX })).code).toBe(0)
    expect((await harness.sendRequest(36, { group: 'CG', offset, delayLevel: 'NaN' })).code).toBe(1)
    expect(harness.log.messages('SCHEDULE_TOPIC_XXXX', 17)).toHaveLength(1)
    expect(harness.log.messages('%DLQ%CG', 0)).toHaveLength(1)
  })
})

const lockBody = (group: string, mqSet: readonly object[]) =>
  JSON.stringify({ clientId: 'c', consumerGroup: group, mqSet })

describe('a lock', () => {
  test('on nonexistent queues is neither granted nor stored', async () => {
    const harness = await withTopic()
    const brokerName = 'broker-a'
    const queues = [
      { topic: 'T', brokerName, queueId: 0 },
      { topic: 'T', brokerName, queueId: 7 },
      { topic: 'T', brokerName, queueId: -1 },
      { topic: 'Made up', brokerName, queueId: 0 },
    ]
    const reply = await harness.sendRequest(41, {}, lockBody('CG', queues))
    expect(JSON.parse(reply.bytes.toString())).toEqual({ lockOKMQSet: [queues[0]] })
    expect([...harness.locks.rows()]).toHaveLength(1)
  })

  test('for an illegal group name is rejected', async () => {
    const harness = await withTopic()
    const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
    expect((await harness.sendRequest(41, {}, lockBody('a@T', [queue]))).code).toBe(29)
    expect([...harness.locks.rows()]).toEqual([])
  })
})

function nestedGroup(levels: number): string {
  const customizedRetryPolicy = `${'['.repeat(levels)}${']'.repeat(levels)}`
  return `{"groupName":"Deep","groupRetryPolicy":{"customizedRetryPolicy":${customizedRetryPolicy}}}`
}

test('rejects a deeply nested retry policy, which no node could decode from the log', async () => {
  const harness = await withTopic()
  expect(await harness.sendRequest(200, {}, nestedGroup(5_000))).toMatchObject({
    code: 1,
    remark: expect.stringContaining('nested'),
  })
  expect(harness.groups.has('Deep')).toBe(false)
  expect((await harness.sendRequest(200, {}, nestedGroup(3))).code).toBe(0)
})

test.each(['toString', 'constructor', '__proto__'])(
  'does not accept %s as an assignment strategy',
  async (strategyName) => {
    const harness = await withTopic()
    const consumer = { groupName: 'CG', consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING' }
    await harness.sendRequest(34, {}, JSON.stringify({ clientID: 'c', consumerDataSet: [consumer] }))
    const request = { topic: 'T', consumerGroup: 'CG', clientId: 'c', messageModel: 'CLUSTERING', strategyName }
    expect(await harness.sendRequest(400, {}, JSON.stringify(request))).toMatchObject({
      code: 0,
      bytes: Buffer.from('{}'),
    })
  },
)

describe('a nonexistent group', () => {
  test.each([
    ['an offset commit', 15, { queueId: 0, commitOffset: 1 }, 26],
    ['a deletion', 207, { groupName: 'UnknownGroup' }, 0],
    ['a lookup by an illegal name', 352, { group: 'No body' }, 26],
    ['an offset reset', 222, { group: 'UnknownGroup', timestamp: -1, isForce: true }, 26],
    ['an offset clone', 314, { srcGroup: 'UnknownGroup', destGroup: 'CG' }, 0],
    ['a read permission change', 353, { group: 'UnknownGroup', readable: false }, 26],
    ['a connection list request', 203, {}, 206],
  ])('%s returns the expected code and creates nothing', async (_what, code, overrides, expected) => {
    const harness = await withTopic()
    const before = harness.groups.size
    expect((await harness.sendRequest(code, { consumerGroup: 'UnknownGroup', topic: 'T', ...overrides })).code).toBe(
      expected,
    )
    expect(harness.groups.size).toBe(before)
    expect(harness.offsets.groupsOfTopic('T')).toEqual([])
  })
})

describe('an out-of-range offset', () => {
  test.each([
    ['beyond the end', 9, 21, 1],
    ['just after the last message', 1, 19, 1],
    ['below zero', -3, 21, 0],
    ['at the largest safe integer', Number.MAX_SAFE_INTEGER, 21, 1],
  ])('%s returns the next valid offset', async (_what, queueOffset, code, nextBeginOffset) => {
    const harness = await withTopic()
    const reply = await harness.sendRequest(11, pullHeader('T', { queueOffset, sysFlag: 4 }))
    expect(reply).toMatchObject({ code, fields: { nextBeginOffset, minOffset: 0, maxOffset: 1 } })
  })

  test('is rejected for a reset, and for a commit if negative', async () => {
    const harness = await withTopic()
    const reset = { group: 'CG', topic: 'T', timestamp: 0, isForce: true, queueId: 0, offset: 99 }
    expect((await harness.sendRequest(222, reset)).code).toBe(1)
    const commit = { consumerGroup: 'CG', topic: 'T', queueId: 0, commitOffset: -1 }
    expect((await harness.sendRequest(15, commit)).code).toBe(29)
    expect(harness.offsets.get('T', 'CG', 0)).toBeUndefined()
  })

  test('is rejected if the queue id exceeds the limit', async () => {
    const harness = await withTopic()
    const commit = (queueId: number) =>
      harness.sendRequest(15, { consumerGroup: 'CG', topic: 'T', queueId, commitOffset: 1 })
    expect((await commit(16_384)).code).toBe(29)
    expect((await commit(0)).code).toBe(0)
  })
})

describe('more queues than the limit', () => {
  test('are rejected for a retry topic', async () => {
    const harness = await withTopic()
    const body = JSON.stringify({ groupName: 'CG', retryQueueNums: 2 ** 31 - 1 })
    expect(await harness.sendRequest(200, {}, body)).toMatchObject({
      code: 29,
      remark: 'retryQueueNums must be between 0 and 16384, got 2147483647',
    })
  })

  test('are capped in an entry that is already in the log', async () => {
    const harness = await withTopic()
    const row = topicConfig('%RETRY%CG', { readQueueNums: 2 ** 31 - 1, writeQueueNums: 2 ** 48 })
    harness.topics.apply('create', [row], { timestampMs: 1 })
    expect(harness.topics.get('%RETRY%CG')).toMatchObject({ readQueueNums: 16_384, writeQueueNums: 16_384 })
  })
})

describe('a malformed header', () => {
  const commit = { consumerGroup: 'CG', topic: 'T', queueId: '0', commitOffset: '1' }
  const { commitOffset: _offset, ...withoutOffset } = commit
  const { queueId: _queue, ...withoutQueue } = commit
  test.each([
    [
      'a commit of a non-numeric offset',
      15,
      { ...commit, commitOffset: 'x' },
      29,
      '<commitOffset> is not a 64-bit integer: x',
    ],
    [
      'a commit with a non-numeric queueId',
      15,
      { ...commit, queueId: 'x' },
      29,
      '<queueId> is not a 32-bit integer: x',
    ],
    ['a commit without an offset', 15, withoutOffset, 29, '<commitOffset> is null'],
    ['a commit without a queueId', 15, withoutQueue, 29, '<queueId> is null'],
    ['a deletion without a topic', 215, {}, 29, '<topic> is null'],
    [
      'a search with a non-numeric queueId',
      29,
      { topic: 'T', queueId: 'x', timestamp: 1 },
      1,
      '<queueId> is not a 32-bit integer: x',
    ],
    ['a send without a topic', 310, { ...short, b: undefined }, 1, '<b> is null'],
  ])('is rejected with the RocketMQ response code: %s', async (_what, code, header, responseCode, remark) => {
    const harness = await withTopic()
    const fields = Object.fromEntries(Object.entries(header).filter(([, value]) => value !== undefined))
    expect(await harness.sendRequest(code, fields)).toMatchObject({
      code: responseCode,
      remark: `the custom field ${remark}`,
    })
    expect(harness.offsets.get('T', 'CG', 0)).toBeUndefined()
    expect(harness.log.messages('T', 0)).toHaveLength(1)
  })
})

describe('an SQL92 expression', () => {
  test.each([
    ['that is too long', `a IN (${Array.from({ length: 5_000 }, (_, at) => `'v${at}'`).join(',')})`],
    ['that is deeply nested', `${'('.repeat(5_000)}a = 1${')'.repeat(5_000)}`],
    ['with arbitrary bytes', 'a \u0000\u0001 b'],
    ['with thousands of unary signs', `${'-'.repeat(8_000)}1 = a`],
    ['with thousands of NOT operators', `${'NOT '.repeat(4_000)}a`],
    ['with thousands of chained comparisons', `a${' = b'.repeat(4_000)}`],
    ['with a long chain of IS NULL', `a${' IS NULL'.repeat(1_500)}`],
  ])('%s is rejected with SUBSCRIPTION_PARSE_FAILED', async (_what, subscription) => {
    const harness = await withTopic()
    const reply = await harness.sendRequest(11, pullHeader('T', { expressionType: 'SQL92', subscription }))
    expect(reply).toMatchObject({ code: 23, remark: expect.stringContaining('column') })
    const pop = { consumerGroup: 'CG', topic: 'T', queueId: 0, maxMsgNums: 1, invisibleTime: 1_000, pollTime: 0 }
    const popRequest = { ...pop, bornTime: 0, initMode: 0, expType: 'SQL92', exp: subscription }
    expect((await harness.sendRequest(200_050, popRequest)).code).toBe(23)
    const data = { topic: 'T', expressionType: 'SQL92', subString: subscription }
    const check = JSON.stringify({ clientId: 'c', group: 'CG', subscriptionData: data })
    expect((await harness.sendRequest(46, {}, check)).code).toBe(23)
    const consumer = { groupName: 'CG', subscriptionDataSet: [data] }
    const heartbeat = JSON.stringify({ clientID: 'c', producerDataSet: [], consumerDataSet: [consumer] })
    expect((await harness.sendRequest(34, {}, heartbeat)).code).toBe(0)
    // The pull fails because the expression cannot be parsed.
    expect((await harness.sendRequest(11, pullHeader('T', { sysFlag: 2 }))).code).not.toBe(0)
  })

  test('with 1,000 terms is evaluated', async () => {
    const harness = await withTopic()
    const terms = Array.from({ length: 1_000 }, (_, at) => `a <> ${at}`)
    for (const word of [' AND ', ' OR ']) {
      const subscription = terms.join(word)
      const reply = await harness.sendRequest(
        11,
        pullHeader('T', { expressionType: 'SQL92', subscription, sysFlag: 4 }),
      )
      expect(reply.code).toBe(20)
    }
  })
})
