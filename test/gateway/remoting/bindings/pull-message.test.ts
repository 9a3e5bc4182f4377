import { describe, expect, test } from 'vitest'
import { javaHashCode } from '../../../../src/message/tags-code.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { FakeOrigin, type Harness, pullHeader, sendHeader, type TestReply } from './harness.ts'
import { withTopic } from './topic-harness.ts'
import { LanguageCode } from '../../../../src/domain/client-versions.ts'
import { sessionOf } from '../../../../src/gateway/remoting/bindings/session.ts'

async function withMessages(
  count: number,
  tagOf: (at: number) => string = () => 'A',
  options: Readonly<Record<string, boolean | number>> = {},
): Promise<Harness> {
  const harness = withTopic(4, { options })
  for (let at = 0; at < count; at++) {
    const properties = `UNIQ_KEY\u0001U${at}\u0002TAGS\u0001${tagOf(at)}\u0002`
    await harness.sendRequest(10, sendHeader('T', { properties }), `m${at}`)
  }
  return harness
}

const bodies = (reply: TestReply | undefined): string[] =>
  decodeRecords(reply?.bytes ?? Buffer.alloc(0)).map(({ body }) => body.toString())

const heartbeat = (group: string, overrides: Record<string, unknown> = {}): string =>
  JSON.stringify({
    clientID: 'c1',
    producerDataSet: [],
    consumerDataSet: [
      {
        groupName: group,
        consumeType: 'CONSUME_PASSIVELY',
        messageModel: 'CLUSTERING',
        consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET',
        subscriptionDataSet: [
          {
            topic: 'T',
            subString: 'A',
            tagsSet: ['A'],
            codeSet: [javaHashCode('A')],
            subVersion: 5,
            expressionType: 'TAG',
          },
        ],
        unitMode: false,
        ...overrides,
      },
    ],
  })

describe('a pull', () => {
  test('returns consecutive records and the offset header fields', async () => {
    const harness = await withMessages(3)
    const reply = await harness.sendRequest(11, pullHeader('T', { queueOffset: 1 }))
    expect(reply).toMatchObject({
      code: 0,
      remark: 'FOUND',
      fields: { suggestWhichBrokerId: 0, nextBeginOffset: 3, minOffset: 0, maxOffset: 3 },
    })
    expect(bodies(reply)).toEqual(['m1', 'm2'])
  })

  test('with slaveReadEnable suggests a slave if far behind, otherwise the master', async () => {
    const harness = await withMessages(6, () => 'A', { slaveReadEnable: true })
    const suggested = async (queueOffset: number): Promise<unknown> =>
      (await harness.sendRequest(11, pullHeader('T', { queueOffset }))).fields['suggestWhichBrokerId']
    expect(await suggested(0)).toBe(1)
    expect(await suggested(5)).toBe(0)
    harness.leadership.isReady = false
    expect([await suggested(0), await suggested(5)]).toEqual([1, 0])
    // The group is configured to use broker 2 regardless of the leader.
    harness.groups.apply('update', [[subscriptionGroup('CG', { brokerId: 2 })], []], { timestampMs: 2 })
    expect([await suggested(0), await suggested(5)]).toEqual([1, 2])
  })

  test('returns at most maxMsgNums messages', async () => {
    const harness = await withMessages(5)
    const reply = await harness.sendRequest(11, pullHeader('T', { maxMsgNums: 2 }))
    expect(bodies(reply)).toEqual(['m0', 'm1'])
    expect(reply.fields['nextBeginOffset']).toBe(2)
  })

  test('returns one message at a time under network backpressure', async () => {
    const harness = await withMessages(3)
    harness.responses.isBackedUp = true
    expect(bodies(await harness.sendRequest(11, pullHeader('T')))).toEqual(['m0'])
    harness.responses.isBackedUp = false
    expect(bodies(await harness.sendRequest(11, pullHeader('T', { queueOffset: 1 })))).toEqual(['m1', 'm2'])
  })

  test('gives a default push consumer more than it asks for while the node is busy', async () => {
    const harness = await withMessages(300, undefined, { maxTransferCountOnMessageInMemory: 8_192 })
    const countAfter = async (sends: number, maxMsgNums = 32): Promise<number> => {
      for (let sent = 0; sent < sends; sent++) await harness.sendRequest(10, sendHeader('T'), 'new')
      return bodies(await harness.sendRequest(11, pullHeader('T', { maxMsgNums }))).length
    }
    await harness.sendRequest(34, {}, heartbeat('CG'))
    expect(await countAfter(0)).toBe(32)
    harness.responses.isBusy = true
    expect([await countAfter(200), await countAfter(200, 31)]).toEqual([256, 31])
    // A backlog that grows slowly, or not at all, is read at nearly the usual pace.
    expect([await countAfter(10), await countAfter(0)]).toEqual([52, 32])
    await harness.sendRequest(34, {}, heartbeat('CG', { messageModel: 'BROADCASTING' }))
    expect(await countAfter(0)).toBe(256)
    await harness.sendRequest(34, {}, heartbeat('CG', { consumeType: 'CONSUME_ACTIVELY' }))
    expect(await countAfter(200)).toBe(32)
  })

  test('filters by the tags in the request', async () => {
    const harness = await withMessages(4, (at) => (at % 2 === 0 ? 'A' : 'B'))
    expect(bodies(await harness.sendRequest(11, pullHeader('T', { subscription: 'B || C' })))).toEqual(['m1', 'm3'])
    expect(bodies(await harness.sendRequest(361, pullHeader('T', { subscription: 'A' })))).toEqual(['m0', 'm2'])
  })

  test('that matches nothing returns PULL_RETRY_IMMEDIATELY with the next offset', async () => {
    const harness = await withMessages(4)
    const reply = await harness.sendRequest(11, pullHeader('T', { subscription: 'Z' }))
    expect(reply).toMatchObject({ code: 20, remark: 'NO_MATCHED_MESSAGE', fields: { nextBeginOffset: 4 } })
  })

  test('without a subscription uses the one from the heartbeat', async () => {
    const harness = await withMessages(2, (at) => (at === 0 ? 'A' : 'B'))
    await harness.sendRequest(34, {}, heartbeat('CG'))
    expect(bodies(await harness.sendRequest(11, pullHeader('T', { sysFlag: 2, subVersion: 5 })))).toEqual(['m0'])
  })

  test('with a newer tag subscription gets all messages, because Java clients filter locally and may report it 30 s late', async () => {
    const harness = await withMessages(2, (at) => (at === 0 ? 'A' : 'B'))
    await harness.sendRequest(34, {}, heartbeat('CG'))
    const pull = pullHeader('T', { sysFlag: 2, subVersion: 6, expressionType: 'TAG' })
    expect(bodies(await harness.sendRequest(11, pull))).toEqual(['m0', 'm1'])
    expect(bodies(await harness.sendRequest(11, { ...pull, subVersion: 5 }))).toEqual(['m0'])
  })

  test.each([
    ['for an SQL92 expression', 'SQL92', LanguageCode.JAVA],
    ['for a client that may not filter tags', 'TAG', LanguageCode.OTHER],
  ])('with an unknown newer subscription is rejected %s', async (_which, expressionType, language) => {
    const harness = await withMessages(1)
    await harness.sendRequest(34, {}, heartbeat('CG'))
    const pull = pullHeader('T', { sysFlag: 2, subVersion: 6, expressionType })
    expect((await harness.sendRequest(11, pull, '', { language })).code).toBe(25)
  })

  test.each([
    ['by a group without members', 'T', 'Other'],
    ['for a topic that the group does not subscribe to', 'BenchmarkTest', 'CG'],
  ])('%s returns SUBSCRIPTION_NOT_EXIST after 500 ms', async (_what, topic, consumerGroup) => {
    const harness = await withMessages(1)
    await harness.sendRequest(34, {}, heartbeat('CG'))
    const replies = harness.send(11, pullHeader(topic, { sysFlag: 2, consumerGroup }))
    harness.clock.advance(499)
    expect(replies).toEqual([])
    harness.clock.advance(1)
    expect(replies[0]?.code).toBe(24)
    expect((await harness.sendRequest(11, pullHeader(topic, { sysFlag: 0, consumerGroup }))).code).toBe(24)
  })

  test('that precedes the first heartbeat completes when the heartbeat arrives', async () => {
    const harness = await withMessages(3)
    const replies = harness.send(11, pullHeader('T', { sysFlag: 2 }))
    expect(replies).toEqual([])
    await harness.sendRequest(34, {}, heartbeat('CG'))
    expect(bodies(replies[0])).toEqual(['m0', 'm1', 'm2'])
    harness.clock.advance(1_000)
  })

  test('from an unknown client fails immediately if too many are waiting', async () => {
    const harness = await withMessages(1)
    const pull = pullHeader('T', { sysFlag: 2 })
    const waiting = [1, 2, 3].map(() => harness.send(11, pull))
    expect((await harness.sendRequest(11, pull)).code).toBe(24)
    expect(waiting).toEqual([[], [], []])
  })

  test.each([
    ['for an unknown topic', { topic: 'Nope' }, 17],
    ['for an out-of-range queue id', { queueId: 4 }, 29],
    ['for a negative queue id', { queueId: -1 }, 29],
    ['with an invalid SQL92 expression', { expressionType: 'SQL92', subscription: 'a >' }, 23],
    ['with an unknown expression type', { expressionType: 'REGEX', subscription: 'a.*' }, 23],
    ['with an empty tag expression', { subscription: '||' }, 23],
    ['by a group with an illegal name', { consumerGroup: 'a b' }, 26],
  ])('%s is rejected', async (_what, overrides, code) => {
    expect((await (await withMessages(1)).sendRequest(11, { ...pullHeader('T'), ...overrides })).code).toBe(code)
  })

  test('returns NO_PERMISSION for an unreadable topic or a disabled group', async () => {
    const harness = await withMessages(1)
    harness.topics.apply('create', [topicConfig('W', { perm: 2 })], { timestampMs: 1 })
    expect((await harness.sendRequest(11, pullHeader('W'))).code).toBe(16)
    await harness.sendRequest(200, {}, JSON.stringify({ groupName: 'Off', consumeEnable: false }))
    expect((await harness.sendRequest(11, pullHeader('T', { consumerGroup: 'Off' }))).code).toBe(16)
  })

  test('auto-creates its group without waiting for the commit', async () => {
    const harness = await withMessages(1)
    harness.log.isHolding = true
    expect((await harness.sendRequest(11, pullHeader('T', { consumerGroup: 'Fresh' }))).code).toBe(0)
    harness.log.release()
    expect(harness.groups.has('Fresh')).toBe(true)
  })

  test.each([
    ['below the minimum offset', 0, 21, 'OFFSET_TOO_SMALL', 2],
    ['at the end', 5, 19, 'OFFSET_OVERFLOW_ONE', 5],
    ['beyond the end', 9, 21, 'OFFSET_OVERFLOW_BADLY', 5],
  ])('%s gets the same response as in RocketMQ', async (_what, queueOffset, code, remark, nextBeginOffset) => {
    const harness = await withMessages(5)
    harness.log.lowest.set('T@0', 2)
    const reply = await harness.sendRequest(11, pullHeader('T', { queueOffset, sysFlag: 4 }))
    expect(reply).toMatchObject({ code, remark, fields: { nextBeginOffset, minOffset: 2, maxOffset: 5 } })
  })

  test.each([
    [0, 19],
    [3, 21],
  ])('of an empty queue at offset %d returns code %d', async (queueOffset, code) => {
    const reply = await (await withMessages(1)).sendRequest(
      11,
      pullHeader('T', { queueId: 2, queueOffset, sysFlag: 4 }),
    )
    expect(reply).toMatchObject({ code, fields: { nextBeginOffset: 0, minOffset: 0, maxOffset: 0 } })
  })

  test('commits its offset if the commit flag is set', async () => {
    const harness = await withMessages(3)
    await harness.sendRequest(11, pullHeader('T', { sysFlag: 1 | 2 | 4, commitOffset: 2, queueOffset: 2 }))
    await harness.sendRequest(11, pullHeader('T', { sysFlag: 2 | 4, commitOffset: 1, queueOffset: 2 }))
    harness.clock.advance(200)
    expect(harness.offsets.get('T', 'CG', 0)).toBe(2)
  })

  test('does not commit on a follower, where it could overwrite a newer offset on the leader', async () => {
    const harness = await withMessages(3)
    harness.leadership.isReady = false
    await harness.sendRequest(11, pullHeader('T', { sysFlag: 1 | 2 | 4, commitOffset: 2, queueOffset: 2 }))
    harness.clock.advance(200)
    expect(harness.offsets.get('T', 'CG', 0)).toBeUndefined()
  })

  test('is served during a leadership transfer, although its offset is not committed', async () => {
    const harness = await withMessages(3)
    void harness.deps.declared.transfers.prepareTransfer(200)
    const reply = await harness.sendRequest(
      11,
      pullHeader('T', { sysFlag: 1 | 2 | 4, commitOffset: 2, queueOffset: 2 }),
    )
    expect([reply.code, bodies(reply)]).toEqual([0, ['m2']])
    harness.deps.declared.transfers.transferEnded()
    await harness.sendRequest(11, pullHeader('T', { sysFlag: 1 | 2 | 4, commitOffset: 3, queueOffset: 2 }))
    harness.clock.advance(200)
    expect(harness.offsets.get('T', 'CG', 0)).toBe(3)
  })
})

describe('a pull without available messages', () => {
  test('is held until a message arrives', async () => {
    const harness = await withMessages(1)
    const replies = harness.send(11, pullHeader('T', { queueOffset: 1 }))
    await harness.turn()
    expect(replies).toHaveLength(0)
    await harness.sendRequest(10, sendHeader('T'), 'late')
    expect(bodies(replies[0])).toEqual(['late'])
  })

  test('returns PULL_NOT_FOUND on timeout', async () => {
    const harness = await withMessages(1)
    const replies = harness.send(11, pullHeader('T', { queueOffset: 1, suspendTimeoutMillis: 5_000 }))
    harness.clock.advance(4_900)
    expect(replies).toHaveLength(0)
    harness.clock.advance(500)
    expect(replies[0]).toMatchObject({ code: 19, fields: { nextBeginOffset: 1, maxOffset: 1 } })
    expect(harness.polls.readerCount).toBe(0)
  })

  test('completes before the forwarding timeout if it was forwarded', async () => {
    const harness = await withMessages(1)
    const origin = new FakeOrigin()
    Object.assign(sessionOf(origin), { isForwarded: true })
    const replies = harness.send(11, pullHeader('T', { queueOffset: 1 }), '', { origin })
    harness.clock.advance(2_000)
    expect(replies[0]?.code).toBe(19)
  })

  test('is dropped without counting a delivery if its client disconnects', async () => {
    const harness = await withMessages(1)
    const origin = new FakeOrigin()
    const replies = harness.send(11, pullHeader('T', { queueOffset: 1 }), '', { origin })
    await harness.turn()
    origin.close()
    const { getMessages } = harness.stats.counters
    await harness.sendRequest(10, sendHeader('T'), 'late')
    expect([replies, harness.polls.readerCount, harness.stats.counters.getMessages]).toEqual([[], 0, getMessages])
  })

  test('is not held without the suspend flag', async () => {
    const harness = await withMessages(1)
    expect((await harness.sendRequest(11, pullHeader('T', { queueOffset: 1, sysFlag: 4 }))).code).toBe(19)
  })

  test('returns SYSTEM_BUSY if too many are held, because an empty result would cause a retry loop', async () => {
    const harness = await withMessages(1)
    for (let i = 0; i < 3; i++) harness.send(11, pullHeader('T', { queueOffset: 1 }))
    expect((await harness.sendRequest(11, pullHeader('T', { queueOffset: 1 }))).code).toBe(2)
  })

  test('is not woken by a message in another queue', async () => {
    const harness = await withMessages(1)
    const replies = harness.send(11, pullHeader('T', { queueOffset: 1 }))
    await harness.sendRequest(10, sendHeader('T', { queueId: 1 }), 'elsewhere')
    expect(replies).toHaveLength(0)
  })

  test('sees a message that arrives during a disk read', async () => {
    const harness = await withMessages(1)
    harness.store.isSlow = true
    const replies = harness.send(11, pullHeader('T', { queueOffset: 1 }))
    await harness.sendRequest(10, sendHeader('T'), 'meanwhile')
    harness.store.read()
    await harness.turn()
    harness.store.read()
    await harness.turn()
    expect(bodies(replies[0])).toEqual(['meanwhile'])
  })
})

test('a held pull returns TOPIC_NOT_EXIST when its topic is deleted', async () => {
  const harness = await withMessages(1)
  const replies = harness.send(11, pullHeader('T', { queueOffset: 1 }))
  await harness.sendRequest(215, { topic: 'T' })
  harness.polls.wakeAll('T')
  expect(replies[0]?.code).toBe(17)
})

describe('a pull beyond the committed data of a follower', () => {
  test('is held, then returns PULL_NOT_FOUND with the requested offset instead of PULL_OFFSET_MOVED', async () => {
    const harness = await withMessages(2)
    harness.leadership.isReady = false
    const replies = harness.send(11, pullHeader('T', { queueOffset: 7, suspendTimeoutMillis: 1_000 }))
    await harness.turn()
    expect(replies).toHaveLength(0)
    harness.clock.advance(1_500)
    expect(replies[0]).toMatchObject({ code: 19, fields: { nextBeginOffset: 7, minOffset: 0, maxOffset: 7 } })
  })

  test('stays held while earlier messages arrive', async () => {
    const harness = await withMessages(2)
    harness.leadership.isReady = false
    const replies = harness.send(11, pullHeader('T', { queueOffset: 3 }))
    await harness.sendRequest(10, sendHeader('T'), 'm2')
    expect(replies).toHaveLength(0)
    await harness.sendRequest(10, sendHeader('T'), 'm3')
    expect(bodies(replies[0])).toEqual(['m3'])
  })

  test('returns PULL_NOT_FOUND for a queue that the follower does not have yet', async () => {
    const harness = await withMessages(0)
    harness.leadership.isReady = false
    const reply = await harness.sendRequest(11, pullHeader('T', { queueOffset: 7, sysFlag: 4 }))
    expect(reply).toMatchObject({ code: 19, fields: { nextBeginOffset: 7 } })
  })

  test('is resolved when the node becomes leader', async () => {
    const harness = await withMessages(2)
    harness.leadership.isReady = false
    const replies = harness.send(11, pullHeader('T', { queueOffset: 7 }))
    harness.leadership.isReady = true
    harness.polls.wakeAll()
    expect(replies[0]).toMatchObject({ code: 21, fields: { nextBeginOffset: 2 } })
  })
})

test('a pull at -1, which follows a failed offset query, is redirected to the committed offset', async () => {
  const harness = await withMessages(3)
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 0 })
  harness.offsets.move({ topic: 'T', group: 'CG', queueId: 0 }, 2)
  const reply = await harness.sendRequest(11, pullHeader('T', { queueOffset: -1 }))
  expect([reply.code, reply.fields['nextBeginOffset']]).toEqual([21, 2])
})
