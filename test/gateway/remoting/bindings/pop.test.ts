import { describe, expect, test } from 'vitest'
import { findProperty } from '../../../../src/message/properties.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { EXTRA_POP_QUEUE_IDS } from '../../../../src/message/pop-limits.ts'
import { QueryAssignmentResponseBody } from '../../../../src/remoting/bodies/queue.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { PoppedBatches } from '../../../../src/broker/messaging/pop/popped-batches.ts'
import { digestRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { createHarness, FakeOrigin, type Harness, sendHeader, type TestReply } from './harness.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const RETRY = '%RETRY%CG_T'

type Options = Readonly<Record<string, boolean | number | string>>

async function withMessages(count: number, queues = 1, options: Options = {}): Promise<Harness> {
  const harness = createHarness({ options })
  const row = topicConfig('T', { readQueueNums: queues, writeQueueNums: queues })
  harness.topics.apply('create', [row], { timestampMs: 1 })
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  for (let at = 0; at < count; at++) await send(harness, `m${at}`, at % queues)
  return harness
}

const send = (harness: Harness, body: string, queueId = 0, tag = 'A') =>
  harness.sendRequest(10, sendHeader('T', { queueId, properties: `TAGS\u0001${tag}\u0002` }), body)

const popHeader = (overrides: Readonly<Record<string, string | number | boolean>> = {}) => ({
  consumerGroup: 'CG',
  topic: 'T',
  queueId: -1,
  maxMsgNums: 32,
  invisibleTime: 10_000,
  pollTime: 0,
  bornTime: 0,
  initMode: 0,
  ...overrides,
})

const pop = (harness: Harness, overrides: Readonly<Record<string, string | number | boolean>> = {}) =>
  harness.sendRequest(200_050, popHeader(overrides))

const bodies = (reply: TestReply | undefined): string[] =>
  decodeRecords(reply?.bytes ?? Buffer.alloc(0)).map(({ body }) => body.toString())

interface Receipt {
  readonly consumerGroup: string
  readonly topic: string
  readonly queueId: number
  readonly offset: number
  readonly extraInfo: string
}

/** Builds receipts as the Java client does (MQClientAPIImpl.processPopResponse). */
function receiptsOf(reply: TestReply): Receipt[] {
  const { popTime, invisibleTime, reviveQid, startOffsetInfo, msgOffsetInfo } = reply.fields
  const starts = new Map(
    String(startOffsetInfo)
      .split(';')
      .map((part) => part.split(' '))
      .map(([flag, queueId, start]) => [`${flag}@${queueId}`, start]),
  )
  return String(msgOffsetInfo)
    .split(';')
    .flatMap((part) => {
      const [flag = '', queueId = '', list = ''] = part.split(' ')
      const topic = flag === '0' ? 'T' : RETRY
      const head = `${starts.get(`${flag}@${queueId}`)} ${String(popTime)} ${String(invisibleTime)} ${String(reviveQid)}`
      return list.split(',').map((offset) => ({
        consumerGroup: 'CG',
        topic,
        queueId: Number(queueId),
        offset: Number(offset),
        extraInfo: `${head} ${flag} broker-a ${queueId} ${offset}`,
      }))
    })
}

const ack = (harness: Harness, receipt: Receipt | undefined) => harness.sendRequest(200_051, { ...receipt })

/** Advances the clock and lets due messages be redelivered. */
async function advance(harness: Harness, ms: number): Promise<void> {
  harness.clock.advance(ms)
  await harness.turn(10)
  harness.clock.advance(200)
  await harness.turn(10)
}

async function withConsumers(count: number, options: Options = {}): Promise<Harness> {
  const harness = await withMessages(0, 4, options)
  for (let at = 0; at < count; at++) {
    const group = { groupName: 'CG', consumeType: 'CONSUME_POP', messageModel: 'CLUSTERING' }
    const consumers = [{ ...group, consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET', subscriptionDataSet: [] }]
    const body = JSON.stringify({ clientID: `c${at}`, producerDataSet: [], consumerDataSet: consumers })
    await harness.sendRequest(34, {}, body, { origin: new FakeOrigin(`10.0.0.${at}`) })
  }
  return harness
}
const assigned = async (harness: Harness, clientId: string, strategyName = 'AVG', topic = 'T') => {
  const body = { topic, consumerGroup: 'CG', clientId, strategyName, messageModel: 'CLUSTERING' }
  const reply = await harness.sendRequest(400, {}, JSON.stringify(body))
  const { messageQueueAssignments = [] } = QueryAssignmentResponseBody.decode(reply.bytes)
  return messageQueueAssignments.map(({ mode, messageQueue }) => `${mode} ${messageQueue?.queueId}`)
}
const setMode = (harness: Harness, popShareQueueNum: number, overrides: Record<string, string> = {}) =>
  harness.sendRequest(
    401,
    {},
    JSON.stringify({ topic: 'T', consumerGroup: 'CG', mode: 'POP', popShareQueueNum, ...overrides }),
  )

describe('a pop', () => {
  test('returns each message of all queues once and tracks it until it is acknowledged', async () => {
    const harness = await withMessages(6, 3)
    const first = await pop(harness, { maxMsgNums: 4 })
    const second = await pop(harness)
    expect([...bodies(first), ...bodies(second)].sort()).toEqual(['m0', 'm1', 'm2', 'm3', 'm4', 'm5'])
    expect(first).toMatchObject({ code: 0, remark: 'FOUND', fields: { restNum: 2, invisibleTime: 10_000 } })
    expect((await pop(harness)).code).toBe(210)
    for (const receipt of [...receiptsOf(first), ...receiptsOf(second)]) {
      expect((await ack(harness, receipt)).code).toBe(0)
    }
    expect([...harness.poppedBatches.all()]).toEqual([])
    await advance(harness, 60_000)
    expect((await pop(harness)).code).toBe(210)
  })

  test('with a queue id reads only that queue', async () => {
    const harness = await withMessages(6, 3)
    const reply = await pop(harness, { queueId: 1 })
    expect(bodies(reply)).toEqual(['m1', 'm4'])
    expect(reply.fields).toMatchObject({ startOffsetInfo: '0 1 0', msgOffsetInfo: '0 1 0,1' })
  })

  test('skips filtered messages permanently', async () => {
    const harness = await withMessages(0)
    for (const tag of ['A', 'B', 'A']) await send(harness, tag, 0, tag)
    expect(bodies(await pop(harness, { exp: 'B', expType: 'TAG' }))).toEqual(['B'])
    expect((await pop(harness, { exp: 'B', expType: 'TAG' })).code).toBe(210)
    expect(harness.offsets.get('T', 'CG', 0)).toBe(3)
    await send(harness, 'C', 0, 'C')
    expect(bodies(await pop(harness, { exp: "TAGS = 'C'", expType: 'SQL92' }))).toEqual(['C'])
  })

  test('waits for a message until pollTime expires', async () => {
    const harness = await withMessages(0)
    const replies = harness.send(200_050, popHeader({ pollTime: 15_000 }))
    await advance(harness, 0)
    expect((await harness.sendRequest(200_055, { topic: 'T', consumerGroup: 'CG', queueId: -1 })).fields).toEqual({
      pollingNum: 1,
    })
    expect((await harness.sendRequest(200_055, { topic: 'No', consumerGroup: 'CG', queueId: -1 })).code).toBe(17)
    expect((await harness.sendRequest(200_055, { topic: 'T', consumerGroup: 'CG', queueId: 9 })).code).toBe(29)
    await send(harness, 'late')
    await harness.turn(5)
    expect(bodies(replies[0])).toEqual(['late'])
    const timedOut = harness.send(200_050, popHeader({ pollTime: 15_000 }))
    await advance(harness, 15_000)
    expect(timedOut[0]?.code).toBe(210)
  })

  test('from a disconnected client yields to the next held pop', async () => {
    const harness = await withMessages(0)
    const gone = new FakeOrigin('10.0.0.1')
    const lost = harness.send(200_050, popHeader({ pollTime: 15_000 }), undefined, { origin: gone })
    const replies = harness.send(200_050, popHeader({ pollTime: 15_000 }))
    await harness.turn()
    gone.close()
    await send(harness, 'late')
    await harness.turn(5)
    expect([bodies(replies[0]), lost]).toEqual([['late'], []])
  })

  test.each([1, 2, -1])(
    'by a new group starts at the last message of an old queue with initMode %i',
    async (initMode) => {
      const harness = await withMessages(4)
      harness.store.isOld = true
      expect(bodies(await pop(harness, { initMode }))).toEqual(['m3'])
    },
  )

  test('stops at the in-flight limit of the group', async () => {
    const harness = await withMessages(15)
    expect(bodies(await pop(harness, { maxMsgNums: 10 }))).toHaveLength(10)
    expect((await pop(harness)).code).toBe(210)
  })

  test('discards its result if the group offset moved concurrently', async () => {
    const harness = await withMessages(3)
    harness.log.isHolding = true
    const replies = harness.send(200_050, popHeader())
    await harness.turn(3)
    harness.offsets.move({ topic: 'T', group: 'CG', queueId: 0 }, 2)
    harness.log.isHolding = false
    harness.log.release()
    await harness.turn(10)
    expect(bodies(replies[0])).toEqual(['m2'])
  })

  test.each([
    ['for an unknown topic', { topic: 'No' }, 17],
    ['for a nonexistent queue', { queueId: 9 }, 29],
    ['for too many messages', { maxMsgNums: 33 }, 29],
    ['with a negative invisibleTime', { invisibleTime: -5 }, 29],
    ['with an invalid filter', { exp: 'a >', expType: 'SQL92' }, 23],
    ['with an illegal group name', { consumerGroup: 'a b' }, 26],
  ])('%s is rejected', async (_what, overrides, code) => {
    expect((await pop(await withMessages(1), overrides)).code).toBe(code)
  })
})

describe('a popped message', () => {
  test('is redelivered once from the retry topic if not acknowledged in time', async () => {
    const harness = await withMessages(2)
    const [first] = receiptsOf(await pop(harness))
    await ack(harness, first)
    await advance(harness, 10_000)
    const redelivered = await pop(harness)
    expect(bodies(redelivered)).toEqual(['m1'])
    expect(redelivered.fields['startOffsetInfo']).toBe('1 0 0')
    const [message] = decodeRecords(redelivered.bytes)
    expect(message).toMatchObject({ topic: RETRY, reconsumeTimes: 1 })
    expect(findProperty(message?.properties ?? Buffer.alloc(0), '1ST_POP_TIME')).toBeDefined()
    expect(findProperty(message?.properties ?? Buffer.alloc(0), 'ORIGIN_GROUP')).toBe('CG')
    expect((await ack(harness, receiptsOf(redelivered)[0])).code).toBe(0)
    await advance(harness, 60_000)
    expect((await pop(harness)).code).toBe(210)
    expect(harness.log.messages(RETRY, 0)).toHaveLength(1)
  })

  test('increments reconsumeTimes on every redelivery', async () => {
    const harness = await withMessages(1)
    for (let times = 0; times < 3; times++) {
      expect(decodeRecords((await pop(harness)).bytes)[0]?.reconsumeTimes).toBe(times)
      await advance(harness, 10_000)
    }
  })

  test('wakes a held pop when it is redelivered', async () => {
    const harness = await withMessages(1)
    await pop(harness)
    const replies = harness.send(200_050, popHeader({ pollTime: 30_000 }))
    await advance(harness, 10_000)
    expect(bodies(replies[0])).toEqual(['m0'])
  })

  test('stays invisible after an extension and is acknowledged with the new receipt', async () => {
    const harness = await withMessages(2)
    const [one, two] = receiptsOf(await pop(harness))
    if (one === undefined) throw new Error('expected two popped messages')
    const changed = await harness.sendRequest(200_053, { ...one, invisibleTime: 60_000 })
    expect(changed).toMatchObject({ code: 0, fields: { invisibleTime: 60_000, reviveQid: 0 } })
    await ack(harness, two)
    await advance(harness, 30_000)
    expect((await pop(harness)).code).toBe(210)
    const { popTime } = changed.fields
    await ack(harness, { ...one, extraInfo: `${one.offset} ${String(popTime)} 60000 0 0 broker-a 0 0` })
    await advance(harness, 60_000)
    expect((await pop(harness)).code).toBe(210)
  })

  test('can be acknowledged after an invisibility change is retried with the same receipt', async () => {
    const harness = await withMessages(1)
    const [receipt] = receiptsOf(await pop(harness))
    harness.clock.advance(1000)
    const change = () => harness.sendRequest(200_053, { ...receipt, invisibleTime: 60_000 })
    const first = await change()
    harness.clock.advance(1000)
    const second = await change()
    expect(second.fields).toEqual(first.fields)
    const { popTime, invisibleTime } = second.fields
    const extraInfo = `0 ${String(popTime)} ${String(invisibleTime)} 0 0 broker-a 0 0`
    expect((await ack(harness, receipt && { ...receipt, extraInfo })).code).toBe(0)
    expect([...harness.poppedBatches.all()]).toEqual([])
  })

  test('is redelivered sooner if its invisibility is shortened', async () => {
    const harness = await withMessages(1)
    const [one] = receiptsOf(await pop(harness))
    await harness.sendRequest(200_053, { ...one, invisibleTime: 0 })
    await advance(harness, 0)
    expect(bodies(await pop(harness))).toEqual(['m0'])
  })

  test('is not redelivered while its acknowledgement is in flight', async () => {
    const harness = await withMessages(1)
    harness.topics.apply('create', [topicConfig(RETRY)], { timestampMs: 1 })
    const [one] = receiptsOf(await pop(harness))
    harness.log.isHolding = true
    const replies = harness.send(200_051, { ...one })
    await advance(harness, 10_000)
    harness.log.isHolding = false
    harness.log.release()
    await advance(harness, 10_000)
    expect(replies[0]?.code).toBe(0)
    expect(harness.log.messages(RETRY, 0)).toEqual([])
  })

  test('with an unknown receipt is acknowledged or extended only after leadership is confirmed', async () => {
    const harness = await withMessages(1)
    const receipt = receiptsOf(await pop(harness))[0]
    const unknown = receipt && { ...receipt, extraInfo: receipt.extraInfo.replace(/^\d+ \d+/, '0 1') }
    harness.leadership.readBarrier = () =>
      Promise.reject(brokerError('BROKER_NOT_LEADER', 'another node is the leader'))
    expect((await ack(harness, unknown)).code).not.toBe(0)
    expect((await harness.sendRequest(200_053, { ...unknown, invisibleTime: 60_000 })).code).not.toBe(0)
    expect((await ack(harness, receipt)).code).toBe(0)
    harness.leadership.readBarrier = () => Promise.resolve()
    expect((await ack(harness, unknown)).code).toBe(0)
  })

  test('can be acknowledged with a batch bit set', async () => {
    const harness = await withMessages(10)
    const reply = await pop(harness)
    const batch = { c: 'CG', t: 'T', r: '0', so: 0, q: 0, rq: 0, pt: reply.fields['popTime'], it: 10_000 }
    const b = Buffer.of(0b1111_1011, 0b11).toString('base64')
    const body = JSON.stringify({ brokerName: 'broker-a', acks: [{ ...batch, b }] })
    expect((await harness.sendRequest(200_151, {}, body)).code).toBe(0)
    await advance(harness, 10_000)
    expect(bodies(await pop(harness))).toEqual(['m2'])
    expect((await harness.sendRequest(200_151)).code).toBe(208)
  })
})

describe('an invalid receipt', () => {
  test.each([
    ['that is malformed', { extraInfo: 'nonsense' }, 1],
    ['with too few parts', { extraInfo: '0 1 2' }, 1],
    ['with malformed numbers', { extraInfo: '0 1e9 2 3 0 broker-a 0 0' }, 1],
    ['for an unknown topic', { topic: 'No' }, 17],
    ['for a nonexistent queue', { queueId: 7 }, 13],
    ['for an out-of-range offset', { offset: 99 }, 208],
    ['from another pop', { extraInfo: '0 1 2 3 0 broker-a 0 0' }, 0],
    ['for a message that was not popped', { offset: 1 }, 0],
    ['wrongly marked as ordered', { extraInfo: '0 1 2 999 0 broker-a 0 0' }, 0],
  ])('%s gets the RocketMQ response code and changes nothing', async (_what, overrides, code) => {
    const harness = await withMessages(2)
    const [one] = receiptsOf(await pop(harness, { maxMsgNums: 1 }))
    const before = digestRows(harness.poppedBatches.rows())
    expect((await harness.sendRequest(200_051, { ...one, ...overrides })).code).toBe(code)
    expect((await harness.sendRequest(200_053, { ...one, ...overrides, invisibleTime: 5 })).code).toBe(code)
    expect(digestRows(harness.poppedBatches.rows())).toBe(before)
  })
})

test('the offset after the last message can be acknowledged, but its invisibility cannot be changed', async () => {
  const harness = await withMessages(2)
  const [one] = receiptsOf(await pop(harness))
  expect((await harness.sendRequest(200_051, { ...one, offset: 2 })).code).toBe(0)
  expect((await harness.sendRequest(200_053, { ...one, offset: 2, invisibleTime: 5 })).code).toBe(208)
})

test('a batch acknowledgement with an empty bit set is rejected entirely', async () => {
  const harness = await withMessages(2)
  const [one] = receiptsOf(await pop(harness))
  const [so, pt, it] = one?.extraInfo.split(' ').map(Number) ?? []
  const ack = { c: 'CG', t: 'T', r: '0', so, q: 0, rq: 0, pt, it, b: 'Aw==' }
  const request = (...acks: readonly object[]) =>
    harness.sendRequest(200_151, {}, JSON.stringify({ brokerName: 'broker-a', acks }))
  expect((await request(ack, { ...ack, b: '' })).code).toBe(1)
  expect([...harness.poppedBatches.all()]).toHaveLength(1)
  expect((await request(ack)).code).toBe(0)
  expect([...harness.poppedBatches.all()]).toEqual([])
})

test('a notification request with an invalid expression is rejected', async () => {
  const harness = await withMessages(1)
  const header = { consumerGroup: 'CG', topic: 'T', queueId: 0, pollTime: 0, bornTime: 0, expType: 'SQL92' }
  expect((await harness.sendRequest(200_054, { ...header, exp: 'a >' })).code).toBe(23)
  expect((await harness.sendRequest(200_054, { ...header, exp: 'a > 1' })).code).toBe(0)
})

describe('an ordered pop', () => {
  const ordered = { order: true, queueId: 0, maxMsgNums: 2 }
  const attempt = (attemptId: string) => ({ ...ordered, queueId: -1, pollTime: 9_000, attemptId })

  test('blocks the queue until the delivered messages are acknowledged', async () => {
    const harness = await withMessages(4)
    const first = await pop(harness, ordered)
    expect(bodies(first)).toEqual(['m0', 'm1'])
    expect(first.fields['reviveQid']).toBe(999)
    expect((await pop(harness, ordered)).code).toBe(210)
    const waiting = harness.send(200_050, popHeader({ ...ordered, pollTime: 9_000 }))
    await harness.turn()
    for (const receipt of receiptsOf(first)) await ack(harness, receipt)
    await harness.turn(5)
    expect(bodies(waiting[0])).toEqual(['m2', 'm3'])
  })

  test('redelivers from the first unacknowledged message and counts the attempt', async () => {
    const harness = await withMessages(4)
    const [one] = receiptsOf(await pop(harness, ordered))
    await ack(harness, one)
    expect(harness.offsets.get('T', 'CG', 0)).toBe(1)
    await advance(harness, 10_000)
    const redelivered = await pop(harness, ordered)
    expect(bodies(redelivered)).toEqual(['m1', 'm2'])
    expect(redelivered.fields['orderCountInfo']).toBe('0 qo0%1 1')
  })

  test('gives new messages to the current attempt, not to a stale poll of one that was served', async () => {
    const harness = await withMessages(4)
    for (const receipt of receiptsOf(await pop(harness, attempt('x')))) await ack(harness, receipt)
    const stale = harness.send(200_050, popHeader(attempt('x')))
    await harness.turn(10)
    expect(stale.map(({ code }) => code)).toEqual([210])
    expect(bodies(await pop(harness, attempt('y')))).toEqual(['m2', 'm3'])
  })

  test('keeps the receipts of a consumer that is acknowledging, if a late copy of its request arrives', async () => {
    const harness = await withMessages(4)
    const [first, second] = receiptsOf(await pop(harness, attempt('x')))
    await ack(harness, first)
    await advance(harness, 100)
    const late = harness.send(200_050, popHeader(attempt('x')))
    await harness.turn(10)
    await ack(harness, second)
    expect([late.map(({ code }) => code), harness.offsets.get('T', 'CG', 0)]).toEqual([[210], 2])
    expect(bodies(await pop(harness, attempt('y')))).toEqual(['m2', 'm3'])
  })

  test('returns the same messages for the same attemptId', async () => {
    const harness = await withMessages(4)
    await pop(harness, { ...ordered, attemptId: 'x' })
    const same = await pop(harness, { ...ordered, attemptId: 'x' })
    expect([bodies(same), same.fields['orderCountInfo']]).toEqual([['m0', 'm1'], undefined])
    expect((await pop(harness, { ...ordered, attemptId: 'y' })).code).toBe(210)
  })

  test('can have its invisibility shortened', async () => {
    const harness = await withMessages(2)
    for (const receipt of receiptsOf(await pop(harness, ordered))) {
      expect((await harness.sendRequest(200_053, { ...receipt, invisibleTime: 100 })).code).toBe(0)
    }
    harness.clock.advance(200)
    expect(bodies(await pop(harness, ordered))).toEqual(['m0', 'm1'])
  })
})

test('a notification reports available messages immediately or when they arrive', async () => {
  const harness = await withMessages(1)
  const request = { consumerGroup: 'CG', topic: 'T', queueId: -1, pollTime: 10_000, bornTime: 0 }
  expect((await harness.sendRequest(200_054, request)).fields).toMatchObject({ hasMsg: true })
  await pop(harness)
  const replies = harness.send(200_054, request)
  await send(harness, 'new')
  expect(replies[0]?.fields).toMatchObject({ hasMsg: true })
  await pop(harness)
  const timedOut = harness.send(200_054, request)
  harness.clock.advance(10_250)
  expect(timedOut[0]?.fields).toMatchObject({ hasMsg: false })
})

test('a peek includes retried messages and the remaining count', async () => {
  const harness = await withMessages(2)
  await pop(harness, { invisibleTime: 1_000 })
  const peek = (maxMsgNums: number) =>
    harness.sendRequest(200_052, { topic: 'T', consumerGroup: 'CG', queueId: 0, maxMsgNums })
  expect(await peek(8)).toMatchObject({ code: 19, fields: { restNum: 0 } })
  await advance(harness, 2_000)
  expect(bodies(await peek(8))).toEqual(['m0', 'm1'])
  expect(await peek(1)).toMatchObject({ code: 0, fields: { restNum: 2 } })
  expect((await peek(0)).code).toBe(19)
})

test('a peek does not consume messages', async () => {
  const harness = await withMessages(2)
  const peek = { topic: 'T', consumerGroup: 'CG', queueId: 0, maxMsgNums: 1 }
  expect(bodies(await harness.sendRequest(200_052, peek))).toEqual(['m0'])
  expect(bodies(await harness.sendRequest(200_052, peek))).toEqual(['m0'])
  expect((await harness.sendRequest(200_056)).code).toBe(0)
})

test('the popped batch table survives a snapshot and is cleared when its group is deleted', async () => {
  const harness = await withMessages(8, 2)
  const [one] = receiptsOf(await pop(harness, { maxMsgNums: 3 }))
  await ack(harness, one)
  await pop(harness, { queueId: 1, order: true })
  const copy = new PoppedBatches({
    clock: new ManualClock(),
    isPopClosed: () => false,
    offsetGrowth: () => 0,
    offsetOf: () => 0,
    commit: () => undefined,
  })
  copy.load(structuredClone([...harness.poppedBatches.rows()]))
  expect(digestRows(copy.rows())).toBe(digestRows(harness.poppedBatches.rows()))
  expect(copy.inFlight({ topic: 'T', group: 'CG', queueId: one?.queueId ?? 0 })).toBe(
    harness.poppedBatches.inFlight({ topic: 'T', group: 'CG', queueId: one?.queueId ?? 0 }),
  )
  copy.forgetGroup('CG', true)
  expect([...copy.rows()]).toEqual([])
})

describe('queue assignment', () => {
  const allQueues = [-1, ...EXTRA_POP_QUEUE_IDS].map((queueId) => `POP ${queueId}`)

  test('divides queues in pull mode and assigns queue -1 and the extra pops in POP mode', async () => {
    const harness = await withConsumers(2)
    expect(await assigned(harness, 'c0')).toEqual(['PULL 0', 'PULL 1'])
    expect(await assigned(harness, 'c1', 'AVG_BY_CIRCLE')).toEqual(['PULL 1', 'PULL 3'])
    expect(await assigned(harness, 'stranger')).toEqual([])
    expect((await setMode(harness, 0)).code).toBe(0)
    expect(await assigned(harness, 'c0')).toEqual(allQueues)
    expect((await harness.sendRequest(402)).bytes.toString()).toContain('"mode":"POP"')
  })

  test('shares queues according to popShareQueueNum', async () => {
    const harness = await withConsumers(4)
    await setMode(harness, 1)
    expect(await assigned(harness, 'c3')).toEqual(['POP 3', 'POP 0'])
  })

  test('uses defaultMessageRequestMode, except for the retry topic', async () => {
    const harness = await withConsumers(2, { defaultMessageRequestMode: 'POP' })
    harness.topics.apply('create', [topicConfig('%RETRY%CG', { readQueueNums: 1 })], { timestampMs: 1 })
    expect(await assigned(harness, 'c0')).toEqual(allQueues)
    expect(await assigned(harness, 'c0', 'AVG', '%RETRY%CG')).toEqual(['PULL 0'])
    expect((await setMode(harness, 0, { mode: 'PULL' })).code).toBe(0)
    expect(await assigned(harness, 'c0')).toEqual(['PULL 0', 'PULL 1'])
  })

  test('returns all queues if serverLoadBalancerEnable is off', async () => {
    const harness = await withConsumers(2, { serverLoadBalancerEnable: false })
    expect(await assigned(harness, 'stranger')).toEqual(['PULL 0', 'PULL 1', 'PULL 2', 'PULL 3'])
  })

  test('rejects a request mode with an invalid topic, group or mode', async () => {
    const harness = await withConsumers(0)
    expect((await setMode(harness, 0, { topic: 'No' })).code).toBe(17)
    expect((await setMode(harness, 0, { topic: RETRY })).code).toBe(16)
    expect((await setMode(harness, 0, { consumerGroup: 'a b' })).code).toBe(26)
    expect(harness.requestModes.all()).toEqual([])
    // The group is auto-created, as for any consumer request.
    expect((await setMode(harness, 0, { consumerGroup: 'New' })).code).toBe(0)
    expect(harness.groups.has('New')).toBe(true)
    expect((await setMode(harness, 0, { mode: 'PUSH' })).code).toBe(29)
  })
})

test('logs the acknowledgements of a popped batch that arrive together as one change, and answers them once it commits', async () => {
  const harness = await withMessages(6, 2)
  const receipts = receiptsOf(await pop(harness))
  harness.log.isHolding = true
  const replies = receipts.map((receipt) => harness.send(200_051, { ...receipt }))
  await harness.turn(10)
  expect(replies.flat()).toEqual([])
  harness.log.release()
  await harness.turn(10)
  expect(replies.flat().map(({ code }) => code)).toEqual([0, 0, 0, 0, 0, 0])
  const change = ['ack', expect.any(String), [0, 1, 2]]
  expect(harness.log.commands.at(-1)?.args).toEqual([[change, change]])
})
