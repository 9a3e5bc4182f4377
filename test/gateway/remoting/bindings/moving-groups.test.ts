import { describe, expect, test } from 'vitest'
import { QueryConsumeQueueResponseBody } from '../../../../src/remoting/bodies/broker.ts'
import { QueryConsumeTimeSpanBody, QueryCorrectionOffsetBody } from '../../../../src/remoting/bodies/queue.ts'
import { parseJson } from '../../../../src/net/json-dialect.ts'
import { subscriptionGroup } from '../../../../src/broker/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/metadata/topics.ts'
import { createHarness, FakeOrigin, type Harness, pullHeader, sendHeader } from './harness.ts'

async function withMessages(count: number, options: Readonly<Record<string, boolean>> = {}): Promise<Harness> {
  const harness = createHarness({ options })
  const row = topicConfig('T', { readQueueNums: 2, writeQueueNums: 2 })
  harness.topics.apply('create', [row], { timestampMs: 1 })
  for (const name of ['CG', 'Other']) harness.groups.apply('create', [subscriptionGroup(name)], { timestampMs: 1 })
  for (let at = 0; at < count; at++) {
    await harness.ask(10, sendHeader('T'), `m${at}`)
    harness.clock.advance(1_000)
  }
  return harness
}

async function consumer(
  harness: Harness,
  consumeType: string | number,
  messageModel: string | number = 'CLUSTERING',
): Promise<FakeOrigin> {
  const origin = new FakeOrigin()
  const subscription = { topic: 'T', subString: '*', tagsSet: [], codeSet: [], subVersion: 0 }
  const group = { groupName: 'CG', consumeType, messageModel, subscriptionDataSet: [subscription] }
  const consumers = [{ ...group, consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET' }]
  const body = { clientID: 'c1', producerDataSet: [], consumerDataSet: consumers }
  await harness.ask(34, {}, JSON.stringify(body), { origin })
  return origin
}

const commit = (harness: Harness, consumerGroup: string, queueId: number, commitOffset: number) =>
  harness.ask(15, { consumerGroup, topic: 'T', queueId, commitOffset }, '', { oneway: false })

const reset = { group: 'CG', topic: 'T', timestamp: -1, isForce: true }

/** As `Clock.advance` of a commit's period. */
async function committed(harness: Harness, asked: Promise<unknown>): Promise<void> {
  for (let turns = 0; turns < 3; turns++) {
    await harness.turn()
    harness.clock.advance(200)
  }
  await asked
}

describe('resetting a group', () => {
  test('sets the committed offsets of all queues with no consumer online, to a time or to the end', async () => {
    const harness = await withMessages(3)
    const reply = await harness.ask(222, reset)
    expect(reply.bytes.toString()).toContain('{"brokerName":"broker-a","queueId":0,"topic":"T"}:3')
    expect([0, 1].map((queueId) => harness.offsets.get('T', 'CG', queueId))).toEqual([3, 0])
    const first = harness.log.messages('T', 0)[1]?.storeTimestampMs ?? 0
    await harness.ask(222, { ...reset, timestamp: first })
    expect(harness.offsets.get('T', 'CG', 0)).toBe(1)
  })

  test('to 30 s ago is not treated as now where a clock was a year ahead', async () => {
    const harness = await withMessages(1)
    const yearMs = 365 * 86_400_000
    harness.clock.advance(60_000)
    await harness.ask(10, sendHeader('T'), 'recent')
    harness.clock.jumpWall(yearMs)
    await harness.ask(10, sendHeader('T'), 'outlier')
    harness.clock.jumpWall(-yearMs)
    await harness.ask(222, { ...reset, timestamp: harness.clock.nowMs() - 30_000 })
    expect(harness.offsets.get('T', 'CG', 0)).toBe(1)
  })

  test('to an offset of one queue leaves the others, and keeps within the queue', async () => {
    const harness = await withMessages(3)
    expect((await harness.ask(222, { ...reset, queueId: 0, offset: 2 })).code).toBe(0)
    expect([0, 1].map((queueId) => harness.offsets.get('T', 'CG', queueId))).toEqual([2, undefined])
    expect(await harness.ask(222, { ...reset, queueId: 0, offset: 5 })).toMatchObject({
      code: 1,
      remark: 'Target offset 5 not in consume queue range [0-3]',
    })
    expect((await harness.ask(222, { ...reset, queueId: 7, offset: 0 })).code).toBe(1)
  })

  test('of a queue that the topic has not is refused, to a time as to an offset', async () => {
    const harness = await withMessages(3)
    expect((await harness.ask(222, { ...reset, queueId: 7 })).code).toBe(1)
    expect(harness.offsets.ofTopic('T', 'CG')).toEqual(new Map())
  })

  test('of one queue leaves what consumers said of the others just before', async () => {
    const harness = await withMessages(3)
    await harness.ask(10, sendHeader('T', { queueId: 1 }), 'other')
    const said = commit(harness, 'CG', 1, 1)
    await harness.ask(222, { ...reset, queueId: 0, offset: 2 })
    await committed(harness, said)
    expect([0, 1].map((queueId) => harness.offsets.get('T', 'CG', queueId))).toEqual([2, 1])
  })

  test('moves a consumer, too, that waits behind messages which its filter does not want', async () => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_PASSIVELY')
    const replies = harness.send(11, pullHeader('T', { queueOffset: 3, subscription: 'B' }))
    await harness.ask(10, sendHeader('T'), 'unwanted')
    expect(replies).toEqual([])
    await harness.ask(222, reset)
    expect(replies[0]).toMatchObject({ code: 21, remark: 'OFFSET_RESET', fields: { nextBeginOffset: 4 } })
  })

  test('of an unknown topic or group is refused', async () => {
    const harness = await withMessages(0)
    expect((await harness.ask(222, { ...reset, topic: 'No' })).code).toBe(17)
    expect((await harness.ask(222, { ...reset, group: 'No' })).code).toBe(26)
  })

  test('is not undone by what a consumer committed just before, or commits until it pulls where it was sent', async () => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_PASSIVELY')
    const say = (commitOffset: number) =>
      harness.ask(15, { consumerGroup: 'CG', topic: 'T', queueId: 0, commitOffset }, '', { oneway: true })
    await say(2)
    const parked = harness.send(11, pullHeader('T', { queueOffset: 3 }))
    await harness.ask(222, { ...reset, timestamp: 0 })
    expect(parked[0]).toMatchObject({ code: 21, remark: 'OFFSET_RESET', fields: { nextBeginOffset: 0 } })
    await say(2)
    await committed(harness, commit(harness, 'CG', 0, 3))
    await harness.ask(11, pullHeader('T', { queueOffset: 0, sysFlag: 3, commitOffset: 2 }))
    await committed(harness, Promise.resolve())
    expect(harness.offsets.get('T', 'CG', 0)).toBe(0)
    await committed(harness, commit(harness, 'CG', 0, 1))
    expect(harness.offsets.get('T', 'CG', 0)).toBe(1)
  })

  test('moves consumers with their next pull; who did not hear is told again, who goes elsewhere since may', async () => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_ACTIVELY')
    const pull = (queueOffset: number) => harness.ask(361, pullHeader('T', { queueOffset }))
    await harness.ask(222, { ...reset, timestamp: 0 })
    for (const _ of ['asked', 'the answer was lost']) {
      expect(await pull(2)).toMatchObject({ code: 21, remark: 'OFFSET_RESET', fields: { nextBeginOffset: 0 } })
    }
    expect((await pull(1)).code).toBe(0)
    expect((await pull(2)).code).toBe(0)
  })

  test.each([
    ['is sent there by the next leader if the last one died before it heard', 'CLUSTERING', false, 21],
    ['stays if it went there and committed since', 'CLUSTERING', true, 0],
    ['stays if each member has a place of its own', 'BROADCASTING', false, 0],
  ])('goes on behind a failover: a consumer %s', async (_what, messageModel, hasCommitted, code) => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_PASSIVELY', messageModel)
    await committed(harness, commit(harness, 'CG', 0, 2))
    await harness.ask(222, { ...reset, timestamp: 0 })
    if (hasCommitted) {
      await harness.ask(11, pullHeader('T', { queueOffset: 0 }))
      await committed(harness, commit(harness, 'CG', 0, 1))
    }
    harness.elected()
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 2 }))).code).toBe(code)
  })

  test('that comes later wins over one that its consumers have not heard of', async () => {
    const harness = await withMessages(3)
    const origin = await consumer(harness, 'CONSUME_PASSIVELY')
    await harness.ask(222, reset)
    origin.close()
    await harness.ask(222, { ...reset, timestamp: 0 })
    await consumer(harness, 'CONSUME_PASSIVELY')
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 0 }))).code).toBe(0)
  })

  test('of a group that pops is not carried out again once it pulls', async () => {
    const harness = await withMessages(3)
    const setMode = (mode: string) =>
      harness.ask(401, {}, JSON.stringify({ topic: 'T', consumerGroup: 'CG', mode, popShareQueueNum: 0 }))
    // A push consumer whose queues the broker assigns says that it pulls.
    await consumer(harness, 'CONSUME_PASSIVELY')
    await harness.ask(222, { ...reset, timestamp: 0 })
    await setMode('POP')
    await harness.ask(222, { ...reset, timestamp: 0 })
    await setMode('PULL')
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 2 }))).code).toBe(0)
  })

  test.each([
    ['moves consumers with their next pull, too, of whom no broker is told, as behind RocketMQ’s proxy', false, 21],
    ['is not carried out by a pull of who popped there since, of whom no broker is told either', true, 0],
  ])('%s', async (_what, hasPopped, code) => {
    const harness = await withMessages(3)
    await harness.ask(222, { ...reset, timestamp: 0 })
    const pop = { consumerGroup: 'CG', topic: 'T', queueId: 0, maxMsgNums: 1, invisibleTime: 10_000, pollTime: 0 }
    if (hasPopped) await harness.ask(200_050, { ...pop, bornTime: 0, initMode: 0 })
    else await committed(harness, commit(harness, 'CG', 0, 2))
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 2 }))).code).toBe(code)
    expect(harness.offsets.get('T', 'CG', 0)).toBe(hasPopped ? 1 : 0)
  })

  test.each([
    ['the end', -1, 210],
    ['the beginning', 0, 0],
  ])('to %s holds for a group that pops in order, whatever it acknowledges then', async (_where, timestamp, code) => {
    const harness = await withMessages(3)
    const ask = { consumerGroup: 'CG', topic: 'T', queueId: 0, maxMsgNums: 1, invisibleTime: 10_000, order: true }
    const pop = () => harness.ask(200_050, { ...ask, pollTime: 0, bornTime: 0, initMode: 0 })
    const inHand = async (): Promise<Record<string, string | number>> => {
      const { popTime } = (await pop()).fields
      const extraInfo = `0 ${String(popTime)} 10000 999 0 broker-a 0 0`
      return { consumerGroup: 'CG', topic: 'T', queueId: 0, offset: 0, extraInfo }
    }
    const receipt = await inHand()
    await harness.ask(222, { ...reset, timestamp })
    await harness.ask(200_051, receipt)
    expect(harness.offsets.get('T', 'CG', 0)).toBe(timestamp === 0 ? 0 : 3)
    expect((await pop()).code).toBe(code)
  })

  test.each([
    ['', 'CONSUME_PASSIVELY', 'BROADCASTING'],
    [' by clients in C++, which say it in numbers,', 1, 0],
  ])('tells all consumers of a broadcast%s at once: each has its own place', async (_by, consumeType, messageModel) => {
    const harness = await withMessages(3)
    const origin = await consumer(harness, consumeType, messageModel)
    const reply = await harness.ask(222, reset)
    expect(origin.received.at(-1)).toMatchObject({ code: 220, header: { topic: 'T', group: 'CG', timestamp: -1 } })
    expect(String(origin.received.at(-1)?.body)).toBe(reply.bytes.toString())
  })

  test('tells consumers that a follower may serve: their pulls may never come here, and what they commit counts', async () => {
    const harness = await withMessages(3, { slaveReadEnable: true })
    const origin = await consumer(harness, 'CONSUME_PASSIVELY')
    await harness.ask(222, { ...reset, timestamp: 0 })
    expect(origin.received.at(-1)).toMatchObject({ code: 220, header: { topic: 'T', group: 'CG' } })
    expect(harness.offsets.get('T', 'CG', 0)).toBe(0)
    await committed(harness, commit(harness, 'CG', 0, 2))
    expect(harness.offsets.get('T', 'CG', 0)).toBe(2)
  })

  test('goes through the online consumers alone where useServerSideResetOffset is off', async () => {
    const harness = await withMessages(3, { useServerSideResetOffset: false })
    const origin = await consumer(harness, 'CONSUME_PASSIVELY')
    expect(await harness.ask(222, reset)).toMatchObject({ code: 1, remark: 'THe consumer group <CG> not exist' })
    for (const queueId of [0, 1]) await committed(harness, commit(harness, 'CG', queueId, queueId === 0 ? 1 : 0))
    expect((await harness.ask(222, { ...reset, isForce: false })).bytes.toString()).toContain('}:1')
    expect(harness.offsets.get('T', 'CG', 0)).toBe(1)
    origin.close()
    expect((await harness.ask(222, reset)).code).toBe(206)
  })
})

/** The topic, which a consumer pulls, is deleted, in so many words, and comes back with the next send. */
async function madeAnew(deletions = 1): Promise<Harness> {
  const harness = await withMessages(3)
  await consumer(harness, 'CONSUME_PASSIVELY')
  for (let said = 0; said < deletions; said++) await harness.ask(215, { topic: 'T' })
  await harness.ask(10, sendHeader('T'), 'by whoever sends on')
  return harness
}

describe('a consumer of a topic that is deleted and made anew', () => {
  test('is sent to its start, and commits nothing of the old one until it goes there', async () => {
    const harness = await madeAnew()
    const pull = (queueOffset: number) => harness.ask(11, pullHeader('T', { queueOffset }))
    expect(await pull(3)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
    await committed(harness, commit(harness, 'CG', 0, 3))
    expect(harness.offsets.get('T', 'CG', 0)).toBeUndefined()
    expect((await pull(0)).code).toBe(0)
    await committed(harness, commit(harness, 'CG', 0, 1))
    expect(harness.offsets.get('T', 'CG', 0)).toBe(1)
  })

  test('is sent there, too, if the deletion came after whoever asked for it had been told that it is undecided', async () => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_PASSIVELY')
    harness.log.apply({ command: harness.topics.commands.delete('T'), drafts: [], timestampMs: 1 })
    await harness.ask(10, sendHeader('T'), 'by whoever sends on')
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 3 }))).fields).toMatchObject({ nextBeginOffset: 0 })
  })

  test('is sent there by the next leader, too, though it looks where its group is before it commits there', async () => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_PASSIVELY')
    await committed(harness, commit(harness, 'CG', 0, 3))
    await harness.ask(215, { topic: 'T' })
    harness.elected()
    await harness.ask(10, sendHeader('T'), 'by whoever sends on')
    const look = { consumerGroup: 'CG', topic: 'T', queueId: 0, setZeroIfNotFound: false }
    expect((await harness.ask(14, look)).code).toBe(22)
    await committed(harness, commit(harness, 'CG', 0, 3))
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 3 }))).fields).toMatchObject({ nextBeginOffset: 0 })
  })

  test('is sent there by the next leader, too, if it had committed nothing yet, and not again once it did', async () => {
    const harness = await madeAnew()
    const pull = (queueOffset: number) => harness.ask(11, pullHeader('T', { queueOffset }))
    harness.elected()
    expect(await pull(3)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
    expect((await pull(0)).code).toBe(0)
    await committed(harness, commit(harness, 'CG', 0, 1))
    await harness.ask(10, sendHeader('T'), 'one more')
    harness.elected()
    expect((await pull(1)).code).toBe(0)
  })
  test.each(['CLUSTERING', 'BROADCASTING'])(
    'is sent there, too, by nodes that were all started since, as it goes on asking: %s',
    async (model) => {
      const harness = await withMessages(3)
      await consumer(harness, 'CONSUME_PASSIVELY', model)
      await harness.ask(215, { topic: 'T' })
      harness.offsets.load(harness.offsets.rows())
      harness.elected()
      const pull = (queueOffset: number) => harness.ask(11, pullHeader('T', { queueOffset }))
      expect((await pull(3)).code).toBe(17)
      await harness.ask(10, sendHeader('T'), 'by whoever sends on')
      expect(await pull(3)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
      expect([(await pull(0)).code, (await pull(3)).code]).toEqual([0, 0])
    },
  )

  test.each([
    ['has a place of its own', 'CONSUME_PASSIVELY', 'BROADCASTING', false, [220]],
    ['may be served by a follower', 'CONSUME_PASSIVELY', 'CLUSTERING', true, [220]],
    ['pulls from the leader', 'CONSUME_PASSIVELY', 'CLUSTERING', false, []],
    ['pops', 'CONSUME_POP', 'CLUSTERING', true, []],
  ])(
    'that %s is told to begin anew where no pull would tell it',
    async (_which, type, model, slaveReadEnable, told) => {
      const harness = await withMessages(3, { slaveReadEnable })
      const origin = await consumer(harness, type, model)
      origin.received.length = 0
      await harness.ask(215, { topic: 'T' })
      expect(origin.received.map(({ code }) => code)).toEqual(told)
      const start = '{"brokerName":"broker-a","queueId":0,"topic":"T"}:0'
      for (const { header, body } of origin.received) {
        expect([header, String(body)]).toMatchObject([{ topic: 'T', group: 'CG' }, expect.stringContaining(start)])
      }
    },
  )

  test('is told by the next leader where the last one died with the deletion', async () => {
    const harness = await withMessages(3)
    const origin = await consumer(harness, 'CONSUME_PASSIVELY', 'BROADCASTING')
    origin.received.length = 0
    const { leadership, log, topics } = harness
    leadership.isReady = false
    log.apply({ command: topics.commands.delete('T'), drafts: [], timestampMs: 1 })
    harness.elected()
    expect(origin.received).toEqual([])
    leadership.isReady = true
    for (let said = 0; said < 2; said++) harness.elected()
    expect(origin.received.map(({ code, header }) => [code, header?.['topic']])).toEqual([[220, 'T']])
  })

  test('is told once, and of no topic that had no messages or is not there: it stands still for ten seconds then', async () => {
    const harness = await withMessages(3, { slaveReadEnable: true })
    const origin = await consumer(harness, 'CONSUME_PASSIVELY')
    harness.topics.apply('create', [topicConfig('E', { readQueueNums: 2, writeQueueNums: 2 })], { timestampMs: 1 })
    const subscriptionDataSet = ['T', 'E'].map((topic) => ({ topic, subString: '*', subVersion: 1 }))
    const group = { groupName: 'CG', consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING', subscriptionDataSet }
    await harness.ask(34, {}, JSON.stringify({ clientID: 'c1', consumerDataSet: [group] }), { origin })
    origin.received.length = 0
    for (const topic of ['E', 'T', 'T']) await harness.ask(215, { topic })
    expect(origin.received.map(({ header }) => header?.['topic'])).toEqual(['T'])
  })

  test('is sent to its start as well where the deletion was said again, as mqadmin tells each node of a group', async () => {
    const harness = await madeAnew(3)
    const pull = pullHeader('T', { queueOffset: 3 })
    expect(await harness.ask(11, pull)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
  })

  test('is sent to its start also where its group was deleted as well, while it ran on', async () => {
    const harness = await madeAnew()
    await harness.ask(207, { groupName: 'CG', cleanOffset: true })
    const pull = pullHeader('T', { queueOffset: 3 })
    expect(await harness.ask(11, pull)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
  })

  test('is sent there by the next leader, too, if its group was deleted as well', async () => {
    const harness = await madeAnew()
    await harness.ask(207, { groupName: 'CG', cleanOffset: true })
    harness.elected()
    const pull = pullHeader('T', { queueOffset: 3 })
    expect(await harness.ask(11, pull)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
  })

  test('is sent to the start also of a queue that a topic between the two had not', async () => {
    const harness = await withMessages(3)
    await consumer(harness, 'CONSUME_PASSIVELY')
    for (const queues of [1, 2]) {
      await harness.ask(215, { topic: 'T' })
      const row = topicConfig('T', { readQueueNums: queues, writeQueueNums: queues })
      harness.topics.apply('create', [row], { timestampMs: 1 })
    }
    await harness.ask(10, sendHeader('T', { queueId: 1 }), 'new')
    const pull = pullHeader('T', { queueId: 1, queueOffset: 3 })
    expect(await harness.ask(11, pull)).toMatchObject({ code: 21, fields: { nextBeginOffset: 0 } })
  })

  test('stays where it begins if it has asked for its place since', async () => {
    const harness = await madeAnew()
    await harness.ask(14, { consumerGroup: 'CG', topic: 'T', queueId: 0 })
    expect((await harness.ask(11, pullHeader('T', { queueOffset: 3 }))).code).toBe(0)
  })
})

test('cloning a group takes over all its offsets, or those of one topic', async () => {
  const harness = await withMessages(3)
  await committed(harness, commit(harness, 'CG', 0, 2))
  const clone = { srcGroup: 'CG', destGroup: 'Other', offline: true }
  expect((await harness.ask(314, clone)).code).toBe(0)
  expect(harness.offsets.get('T', 'Other', 0)).toBe(2)
  await committed(harness, commit(harness, 'CG', 0, 3))
  expect((await harness.ask(314, { ...clone, topic: 'No' })).code).toBe(0)
  expect(harness.offsets.get('T', 'Other', 0)).toBe(2)
  await harness.ask(314, { ...clone, topic: 'T' })
  expect(harness.offsets.get('T', 'Other', 0)).toBe(3)
})

test('cloning makes the other group, if it has a name that groups may have', async () => {
  const harness = await withMessages(3)
  await committed(harness, commit(harness, 'CG', 0, 2))
  const clone = { srcGroup: 'CG', offline: true }
  expect((await harness.ask(314, { ...clone, destGroup: 'New' })).code).toBe(0)
  expect(harness.groups.has('New')).toBe(true)
  expect(harness.offsets.get('T', 'New', 0)).toBe(2)
  expect((await harness.ask(314, { ...clone, destGroup: 'a b' })).code).toBe(26)
  expect(harness.offsets.get('T', 'a b', 0)).toBeUndefined()
})

test('a group says how long its messages wait', async () => {
  const harness = await withMessages(3)
  await committed(harness, commit(harness, 'CG', 0, 2))
  const { consumeTimeSpanSet } = QueryConsumeTimeSpanBody.decode(
    (await harness.ask(303, { topic: 'T', group: 'CG' })).bytes,
  )
  const times = harness.log.messages('T', 0).map(({ storeTimestampMs }) => storeTimestampMs)
  expect(consumeTimeSpanSet[0]).toMatchObject({
    minTimeStamp: times[0],
    maxTimeStamp: times[2],
    consumeTimeStamp: times[1],
    delayTime: harness.clock.nowMs() - (times[2] ?? 0),
  })
  expect(consumeTimeSpanSet[1]).toMatchObject({ minTimeStamp: -1, maxTimeStamp: -1 })
  expect((await harness.ask(303, { topic: 'No', group: 'CG' })).code).toBe(17)
})

test('the lowest offset of all groups is found, and those that are left out keep theirs', async () => {
  const harness = await withMessages(3)
  await committed(harness, commit(harness, 'CG', 0, 2))
  await committed(harness, commit(harness, 'Other', 0, 1))
  const offsetsOf = async (given: Record<string, string>) =>
    QueryCorrectionOffsetBody.decode((await harness.ask(308, { topic: 'T', compareGroup: 'No', ...given })).bytes)
      .correctionOffsets
  expect([...(await offsetsOf({}))]).toEqual([[0, 1]])
  expect([...(await offsetsOf({ filterGroups: 'Other' }))]).toEqual([[0, 2]])
  expect([...(await offsetsOf({ filterGroups: 'Other', compareGroup: 'Other' }))][0]?.[1]).toBeGreaterThan(1e15)
  expect(harness.offsets.get('T', 'Other', 0)).toBe(1)
})

test('the units of a queue are shown from an index on', async () => {
  const harness = await withMessages(3)
  const ask = async (given: Record<string, string | number>) =>
    harness.ask(321, { topic: 'T', queueId: 0, index: 1, count: 5, ...given })
  const body = QueryConsumeQueueResponseBody.decode((await ask({ consumerGroup: 'CG' })).bytes)
  expect(body).toMatchObject({ minQueueIndex: 0, maxQueueIndex: 3, filterData: 'CG@T is not online!' })
  const stored = harness.log.messages('T', 0).slice(1)
  expect(body.queueData.map(({ physicOffset }) => physicOffset)).toEqual(stored.map(({ offset }) => offset))
  expect(await ask({ queueId: 1 })).toMatchObject({ code: 1, remark: '1@T is not exist!' })
  expect((await ask({ index: 9 })).remark).toBe('Index 9 of 0@T is not exist!')
})

test('a topic that is forbidden to a group is not pulled by it until it is allowed again', async () => {
  const harness = await withMessages(1)
  await consumer(harness, 'CONSUME_PASSIVELY')
  const pull = () => harness.ask(11, pullHeader('T', { sysFlag: 0 }))
  const forbid = async (readable?: boolean) =>
    parseJson((await harness.ask(353, { group: 'CG', topic: 'T', readable })).bytes.toString())
  expect(await forbid(false)).toMatchObject({ readable: false })
  expect(await pull()).toMatchObject({ code: 16, remark: 'the consumer group[CG] is forbidden for topic[T]' })
  expect((await harness.ask(201)).bytes.toString()).toContain('"forbiddenTable":{"CG":{"T":4}}')
  expect(await forbid()).toMatchObject({ readable: false })
  expect(await forbid(true)).toMatchObject({ readable: true })
  expect((await pull()).code).toBe(0)
})

test('cleaning is answered, and drops expired segments at any hour', async () => {
  const harness = createHarness()
  expect([(await harness.ask(306)).code, (await harness.ask(316)).code]).toEqual([0, 0])
  expect(harness.dropped).toEqual([])
  expect((await harness.ask(329)).code).toBe(0)
  expect(harness.dropped).toHaveLength(1)
})
