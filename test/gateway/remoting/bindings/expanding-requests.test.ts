/** Requests that expand to far more work than their size suggests. The tests count changes and log entries. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { PopProposer } from '../../../../src/broker/messaging/pop/pop-proposer.ts'
import { popChanges, popCommands } from '../../../../src/broker/messaging/pop/popped-batches.ts'
import { Pops } from '../../../../src/broker/messaging/pop/pops.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { parseJson } from '../../../../src/message/mqtt-names.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { type Harness, sendHeader } from './harness.ts'
import { withTopic } from './topic-harness.ts'

function ackAll({ sendRequest }: Harness, receipts: number, popTimeMs: number) {
  const b = Buffer.alloc(512, 0xff).toString('base64')
  const acks = Array.from({ length: receipts }, () => ({
    c: 'CG',
    t: 'T',
    r: '0',
    so: 0,
    q: 0,
    rq: 999,
    pt: popTimeMs,
    it: 1,
    b,
  }))
  return sendRequest(RequestCode.BATCH_ACK_MESSAGE, {}, JSON.stringify({ brokerName: 'broker-a', acks }))
}

test('ordered receipts become changes only for the messages that were popped', async () => {
  const harness = withTopic(1)
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  for (const body of ['a', 'b']) await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T'), body)
  const pop = { consumerGroup: 'CG', topic: 'T', queueId: 0, maxMsgNums: 32, initMode: 0, order: true }
  const popped = await harness.sendRequest(RequestCode.POP_MESSAGE, {
    invisibleTime: 60_000,
    pollTime: 0,
    bornTime: 0,
    ...pop,
  })
  const command = vi.spyOn(harness.log, 'command')
  expect((await ackAll(harness, 3, 1)).code).toBe(ResponseCode.SUCCESS)
  expect(command).not.toHaveBeenCalled()
  expect((await ackAll(harness, 244, 1)).remark).toContain('at most 131072 messages')
  expect((await ackAll(harness, 1, Number(popped.fields['popTime']))).code).toBe(ResponseCode.SUCCESS)
  expect(command.mock.calls.map(([{ args }]) => args[0])).toMatchObject([{ length: 2 }])
  expect(harness.offsets.get('T', 'CG', 0)).toBe(2)
})

test("one user's pending POP changes leave room for another's, and count by their offsets", async () => {
  const clock = new ManualClock()
  const command = vi.fn<() => Promise<never>>(() => new Promise(() => {}))
  const proposer = new PopProposer(
    fakeDeps({
      proposals: { command },
      clock,
      maxPending: 1_000,
      command: popCommands.apply,
      changesPerEntry: 100,
    }),
  )
  const refused: string[] = []
  const ack = (user: string, messages: number): void => {
    const change = popChanges.ack({ key: 'key', offsets: Array.from({ length: messages }, (_, at) => at) })
    proposer.proposeFor(user, change).catch((error: unknown) => refused.push(`${user} ${errorCode(error)}`))
  }
  for (let n = 0; n < 7; n++) ack('mallory', 4_096)
  ack('alice', 1)
  clock.turn()
  await Promise.resolve()
  expect(refused).toEqual(['mallory BROKER_BUSY'])
  expect(command).toHaveBeenCalledTimes(7)
})

const batchOf = (count: number, properties: string): Buffer =>
  encodeBatch(Array.from({ length: count }, () => ({ flag: 0, body: Buffer.of(1), properties })))

test.each([
  ['many messages with a property of the broker', 'T', batchOf(20_000, 'POP_CK\u0001a\u0002')],
  ['many properties', 'T', batchOf(50, `POP_CK\u0001a\u0002${'a\u0001b\u0002'.repeat(5_000)}`)],
  ['many separators', 'T', batchOf(50, `POP_CK\u0001a${'\u0002'.repeat(16_000)}`)],
  ['many keys', 'T', batchOf(14, `KEYS\u0001${'a '.repeat(16_000)}\u0002`)],
  ['many messages for a deduplication window', 'D', batchOf(20_000, '')],
  ['many MQTT messages', 'MQTT', batchOf(2_000, '')],
])('refuses a batch with %s before it examines them', async (_name, topic, batch) => {
  const harness = withTopic(1)
  const attributes = { 'deduplication.window.ms': '1000' }
  harness.topics.apply('create', [topicConfig('D', { attributes }), topicConfig('MQTT', {})], { timestampMs: 1 })
  const reply = await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader(topic, { batch: true }), batch)
  expect(reply.remark).toContain('too many messages and properties')
})

const MANY_PROPERTIES = 'a\u0001v\u0002'.repeat(7_900)

/** The event loop turns until `isDone`. The manual clock renews the pacing budget once in each. */
async function turnsUntil(harness: Harness, isDone: () => boolean): Promise<number> {
  let turns = 0
  for (; turns < 100 && !isDone(); turns++) await harness.turn()
  expect(isDone()).toBe(true)
  return turns
}

test.each([
  [1, 'SCHEDULE_TOPIC_XXXX'],
  [-1, '%DLQ%new'],
])('paces the send-backs with delay level %d of a message with many properties', async (delayLevel, topic) => {
  const harness = withTopic(1)
  await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { properties: MANY_PROPERTIES }), 'x')
  const { offset = -1 } = harness.log.messages('T', 0)[0] ?? {}
  for (let n = 0; n < 20; n++) harness.send(RequestCode.CONSUMER_SEND_MSG_BACK, { group: 'new', offset, delayLevel })
  await new Promise((resolve) => setImmediate(resolve))
  expect(harness.log.messages(topic, 0).length).toBeLessThan(4)
  await turnsUntil(harness, () => harness.log.messages(topic, 0).length === 20)
})

test('paces the redelivery of popped messages with many properties', async () => {
  const harness = withTopic(1)
  const groups = ['A', 'B', 'C']
  for (const group of groups) harness.groups.apply('create', [subscriptionGroup(group)], { timestampMs: 1 })
  for (let n = 0; n < 8; n++) {
    await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { properties: MANY_PROPERTIES }), 'x')
  }
  const pop = { topic: 'T', queueId: 0, maxMsgNums: 8, initMode: 0, pollTime: 0, bornTime: 0, invisibleTime: 5_000 }
  for (const consumerGroup of groups) await harness.sendRequest(RequestCode.POP_MESSAGE, { ...pop, consumerGroup })
  const redelivered = (): number => groups.flatMap((group) => harness.log.messages(`%RETRY%${group}_T`, 0)).length
  for (let n = 0; n < 24; n++) {
    harness.clock.advance(200)
    await harness.turn()
  }
  harness.clock.advance(600)
  expect(await turnsUntil(harness, () => redelivered() === 24)).toBeGreaterThan(5)
})

test('refuses a large zlib stream that it would have to decompress on the event loop', async () => {
  const harness = withTopic(1)
  harness.topics.apply('create', [topicConfig('MQTT', {})], { timestampMs: 1 })
  const send = (topic: string) =>
    harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader(topic, { sysFlag: 0x301 }), Buffer.alloc(2 ** 20 + 1))
  expect((await send('MQTT')).remark).toContain('compressed with zlib')
  expect((await send('T')).code).toBe(ResponseCode.SUCCESS)
})

test('counts the values of the JSON in an MQTT message before it parses them', () => {
  expect(parseJson('{"a":"[,{\\",,,","b":"\\\\"}', 2)).toEqual({ a: '[,{",,,', b: '\\' })
  expect(parseJson('{"a":"\\\\","b":"","c":""}', 2)).toBeUndefined()
})

test('pops of a topic with many queues take turns, even if the queues are empty', async () => {
  const harness = withTopic(2_048)
  const visits = vi.spyOn(Pops.prototype, 'pop')
  onTestFinished(() => visits.mockRestore())
  const pop = {
    consumerGroup: 'CG',
    topic: 'T',
    queueId: -1,
    maxMsgNums: 1,
    initMode: 0,
    invisibleTime: 60_000,
    pollTime: 0,
    bornTime: 0,
  }
  for (let n = 0; n < 8; n++) harness.send(RequestCode.POP_MESSAGE, pop)
  await new Promise((resolve) => setImmediate(resolve))
  expect(visits.mock.calls.length).toBe(1)
  await turnsUntil(harness, () => visits.mock.calls.length === 8)
})
