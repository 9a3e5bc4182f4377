import { describe, expect, test } from 'vitest'
import { parseProperties } from '../../../../src/message/properties.ts'
import { RemotingCommand } from '../../../../src/remoting/command.ts'
import { noFields } from '../../../../src/remoting/fields.ts'
import { createHarness, FakeOrigin, type Harness, sendHeader, type TestReply } from './harness.ts'

const REPLY_TOPIC = 'DefaultCluster_REPLY_TOPIC'

/** A producer that waits for replies and responds to pushes with `code`. */
async function requester(harness: Harness, clientID: string, code = 0): Promise<FakeOrigin> {
  const origin = new FakeOrigin()
  origin.response = new RemotingCommand({
    form: 0,
    code,
    language: 0,
    version: 479,
    opaque: 1,
    flag: 1,
    remark: undefined,
    fields: noFields,
    body: Buffer.alloc(0),
  })
  const body = { clientID, producerDataSet: [{ groupName: 'PG' }], consumerDataSet: [] }
  await harness.sendRequest(34, {}, JSON.stringify(body), { origin })
  return origin
}

function reply(harness: Harness, properties: Readonly<Record<string, string>>, overrides = {}): Promise<TestReply> {
  const text = Object.entries(properties)
    .map(([name, value]) => `${name}\u0001${value}\u0002`)
    .join('')
  return harness.sendRequest(324, sendHeader(REPLY_TOPIC, { properties: text, ...overrides }), 'the reply')
}

describe('a reply', () => {
  test('is pushed unchanged to the requester and stored', async () => {
    const harness = createHarness()
    const origin = await requester(harness, 'requester')
    const response = await reply(
      harness,
      { REPLY_TO_CLIENT: 'requester', CORRELATION_ID: 'c1', TTL: '3000' },
      { flag: 7 },
    )
    expect(response).toMatchObject({ code: 0, fields: { queueId: 0, queueOffset: 0, MSG_REGION: 'DefaultRegion' } })
    const [pushed] = origin.received
    expect(pushed).toMatchObject({ code: 326, header: { topic: REPLY_TOPIC, flag: 7, bornHost: '10.0.0.7:40001' } })
    const properties = parseProperties(String(pushed?.header?.['properties']))
    expect(Object.fromEntries(properties)).toMatchObject({ CORRELATION_ID: 'c1', TTL: '3000' })
    expect(properties.has('PUSH_REPLY_TIME')).toBe(true)
    expect(String(pushed?.body)).toBe('the reply')
    expect(harness.log.messages(REPLY_TOPIC, 0).map(({ body }) => body.toString())).toEqual(['the reply'])
  })

  test('is pushed but not stored if storeReplyMessageEnable is off', async () => {
    const harness = createHarness({ options: { storeReplyMessageEnable: false } })
    await requester(harness, 'requester')
    expect(await reply(harness, { REPLY_TO_CLIENT: 'requester' })).toMatchObject({ code: 0, fields: { msgId: '0' } })
    expect(harness.log.messages(REPLY_TOPIC, 0)).toEqual([])
  })

  test('succeeds if it is pushed but cannot be stored', async () => {
    const harness = createHarness()
    await requester(harness, 'requester')
    harness.log.failure = new Error('no quorum')
    expect(await reply(harness, { REPLY_TO_CLIENT: 'requester' })).toMatchObject({ code: 0, fields: { msgId: '0' } })
  })

  test.each([
    ['without a recipient', {}, 'reply message properties[REPLY_TO_CLIENT] is null'],
    ['for a disconnected client', { REPLY_TO_CLIENT: 'gone' }, 'channel of <gone> not found'],
    ['that the client rejects', { REPLY_TO_CLIENT: 'rejecter' }, 'push reply message to rejecterfail.'],
  ])('%s returns SYSTEM_ERROR and is not stored', async (_what, properties, remark) => {
    const harness = createHarness()
    await requester(harness, 'rejecter', 1)
    expect(await reply(harness, properties)).toMatchObject({ code: 1, remark: expect.stringContaining(remark) })
    expect(harness.log.messages(REPLY_TOPIC, 0)).toHaveLength(0)
  })

  test.each([4, 8, 12])(
    'with sysFlag %i is stored without transaction flags, which would break its queue',
    async (sysFlag) => {
      const harness = createHarness()
      await requester(harness, 'requester')
      expect((await reply(harness, { REPLY_TO_CLIENT: 'requester' }, { sysFlag })).code).toBe(0)
      expect(harness.log.messages(REPLY_TOPIC, 0).map((message) => message.sysFlag)).toEqual([0])
    },
  )

  test('to a slow client does not block sends', async () => {
    const harness = createHarness({ maxSends: 1 })
    const origin = await requester(harness, 'requester')
    origin.invoke = () => new Promise(() => undefined)
    const properties = 'REPLY_TO_CLIENT\u0001requester\u0002'
    expect(harness.send(324, sendHeader(REPLY_TOPIC, { properties }), 'the reply')).toEqual([])
    await harness.turn()
    expect((await harness.sendRequest(10, sendHeader('T'), 'x')).code).toBe(0)
  })

  test('uses a remaining connection after another connection of the client closes', async () => {
    const harness = createHarness()
    const first = await requester(harness, 'requester')
    const second = await requester(harness, 'requester')
    second.close()
    expect((await reply(harness, { REPLY_TO_CLIENT: 'requester' })).code).toBe(0)
    expect(first.received).toHaveLength(1)
    first.close()
    expect((await reply(harness, { REPLY_TO_CLIENT: 'requester' })).code).toBe(1)
  })

  test.each([
    ['that is too large', {}, 'x'.repeat(4_194_305), 13],
    ['for a nonexistent queue', { queueId: 9 }, 'x', 29],
    ['for an illegal topic name', { topic: 'a b' }, 'x', 29],
    ['for a forbidden topic', { topic: 'SCHEDULE_TOPIC_XXXX' }, 'x', 16],
  ])('%s is rejected and not pushed', async (_what, overrides, body, code) => {
    const harness = createHarness()
    const origin = await requester(harness, 'requester')
    const header = sendHeader(REPLY_TOPIC, { properties: 'REPLY_TO_CLIENT\u0001requester\u0002', ...overrides })
    expect((await harness.sendRequest(324, header, body)).code).toBe(code)
    expect(origin.received).toEqual([])
    expect(harness.admission.count).toBe(0)
  })
})
