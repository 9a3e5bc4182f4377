import { describe, expect, test } from 'vitest'
import type { RequestContext } from '../../../../src/broker/foundation/api/context.ts'
import {
  callAsync,
  isOperationName,
  type OperationName,
  operations,
  type RequestOf,
} from '../../../../testkit/operations.ts'
import { BudgetedMap } from '../../../../src/broker/foundation/limits/budgeted-map.ts'
import { standaloneBudgets } from '../../../../src/broker/foundation/limits/registries.ts'
import { aclCommands } from '../../../../src/broker/foundation/auth/acls.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { userCommands } from '../../../../src/broker/foundation/auth/users.ts'
import { sendIdOf } from '../../../../src/broker/messaging/produce/send.ts'
import { sessionOf } from '../../../../src/gateway/remoting/bindings/session.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { type Description, describe as describeGuard } from '../../../../src/lib/guards.ts'
import { encodeOffsetMessageId } from '../../../../src/message/message-id.ts'
import { findProperty } from '../../../../src/message/properties.ts'
import { createHarness, FakeOrigin, identity } from '../../../gateway/remoting/bindings/harness.ts'
import { checksOf } from '../../messaging/transaction/transaction-fixture.ts'

/** Each tenant may use the topics and groups that start with its name. `nobody` has no ACL. */
async function setUp(options = {}) {
  const harness = createHarness({ options: { authenticationEnabled: true, authorizationEnabled: true, ...options } })
  const { log, topics, groups } = harness
  for (const username of ['bank', 'shop', 'nobody']) {
    await log.command(
      userCommands.create({
        user: { username, password: 'p', userType: 'Normal', userStatus: 'enable' },
        isBySuper: true,
      }),
    )
    if (username === 'nobody') continue
    const entries = [`Topic:${username}*`, `Group:${username}*`].map(
      (resource) => ({ resource, actions: ['All'], sourceIps: [], decision: 'Allow' }) as const,
    )
    await log.command(aclCommands.update({ username, policies: [{ policyType: 'Custom', entries }] }))
    await log.command(topics.commands.create(topicConfig(username)))
  }
  const connect = (username: string) => {
    const origin = new FakeOrigin()
    origin.invoke = (request) => (origin.received.push(request), Promise.reject(new Error('no response')))
    const context: RequestContext = { principal: { username }, session: sessionOf(origin) }
    const call = <Name extends OperationName>(name: Name, request: RequestOf<Name>) =>
      callAsync(harness.broker, name, context, request).then(() => 'ok', errorCode)
    const register = (clientId: string) => {
      const client = { clientId, language: 0, version: 0, address: '', withoutSubscriptions: false }
      return call('heartbeat', { ...client, producerGroups: ['PG'], consumers: [] })
    }
    return { origin, context, call, register }
  }
  const message = (topic: string, properties = ''): RequestOf<'send'> => {
    const template = { defaultTopic: 'TBW102', defaultTopicQueueNums: 1 }
    return { topic, queueId: 0, body: Buffer.from('x'), bornMs: harness.clock.nowMs(), properties, ...template }
  }
  const names = () => [
    ...[...topics.all()].map((row) => row.topicName),
    ...[...groups.all()].map((row) => row.groupName),
  ]
  return { harness, connect, message, names, bank: connect('bank'), shop: connect('shop'), nobody: connect('nobody') }
}

/** Omits every optional field, and leaves strings and lists empty. */
function emptiest(description: Description): unknown {
  if (description.kind === 'struct') {
    return Object.fromEntries(Object.entries(description.fields).map(([name, field]) => [name, emptiest(field)]))
  }
  if (description.kind === 'literal') return description.choices[0]
  const values: Record<string, unknown> = {
    string: '',
    bytes: Buffer.alloc(0),
    list: [],
    record: {},
    number: 0,
    boolean: false,
  }
  return values[description.kind]
}

const HALF = 'TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002'

test('a user without an ACL is denied every operation that is not explicitly exempt', async () => {
  const { harness, nobody } = await setUp()
  const allowed = Object.keys(operations)
    .filter(isOperationName)
    .filter((name) => operations[name].isInternal !== true)
    .filter((name) => {
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- built from the operation's own description
      const request = emptiest(describeGuard(operations[name].request)) as never
      return harness.authorizer.denial<unknown, unknown>(operations[name], nobody.context, () => request) === undefined
    })
  expect(
    allowed.filter((name) => (operations[name].anyUser ?? operations[name].checkedByHandler) === undefined),
  ).toEqual([])
  expect(await nobody.register('c')).toBe('BROKER_NO_PERMISSION')
  expect(harness.clients.producerGroups()).toEqual([])
})

test('a transaction is checked with, and resumed by, only those who may use its topic', async () => {
  const { harness, bank, shop, nobody, message } = await setUp({ transactionCheckMax: 1 })
  const checks = checksOf(harness)
  await shop.register('intruder')
  await bank.call('send', message('bank', HALF))
  harness.clock.advance(10_000)
  await checks.check()
  await bank.register('owner')
  for (let pass = 0; pass < 2; pass++) await checks.check()
  checks.close()
  expect([shop.origin.received.length, bank.origin.received.length]).toEqual([0, 1])

  const [discarded] = harness.log.messages('TRANS_CHECK_MAX_TIME_TOPIC', 0)
  const messageId = encodeOffsetMessageId(identity.storeHost, discarded?.offset ?? -1)
  for (const user of [nobody, shop]) {
    expect(await user.call('resumeTransactionCheck', { messageId })).toBe('BROKER_NO_PERMISSION')
  }
  expect(await shop.call('resumeTransactionCheck', { messageId, topic: 'shop' })).toBe('BROKER_REJECTED')
  expect(await bank.call('resumeTransactionCheck', { messageId })).toBe('ok')
})

test("a user cannot unregister another's client or receive its replies", async () => {
  const { harness, bank, shop, connect, message } = await setUp()
  await bank.register('c1')
  await shop.call('unregisterClient', { clientId: 'c1', producerGroup: 'PG' })
  expect(harness.clients.producers('PG')).toHaveLength(1)

  await shop.register('c1')
  await bank.call('send', message('bank', 'REPLY_TO_CLIENT\u0001c1\u0002'))
  const address = findProperty(harness.log.messages('bank', 0)[0]?.properties ?? Buffer.alloc(0), 'REPLY_TO_CLIENT')
  await connect('bank').call(
    'sendReply',
    message(`${identity.clusterName}_REPLY_TOPIC`, `REPLY_TO_CLIENT\u0001${address}\u0002`),
  )
  expect([shop.origin.received.length, bank.origin.received.length]).toEqual([0, 1])
})

test('the same send id belongs to a different producer for each user', async () => {
  const { bank, shop, connect } = await setUp()
  const [first, other, again] = [bank, shop, connect('bank')].map(({ context }) =>
    sendIdOf({ sendId: 'p:0:0' }, context),
  )
  expect(again).toEqual(first)
  expect(other?.producerId).not.toBe(first?.producerId)
})

test('offsets are cloned and shown only with permissions on their group and topics', async () => {
  const { harness, shop } = await setUp()
  expect(await shop.call('cloneOffsets', { fromGroup: 'bank-g', group: 'shop-g' })).toBe('BROKER_NO_PERMISSION')
  await shop.call('getGroup', { group: 'shop-g' })
  harness.commits.commit({ topic: 'bank', group: 'shop-g', queueId: 0, queueOffset: 1 })
  await harness.turn(3)
  expect(await shop.call('cloneOffsets', { fromGroup: 'shop-g', group: 'shop-h' })).toBe('BROKER_NO_PERMISSION')
  expect(await shop.call('getGroupProgress', { group: 'shop-g', topics: [] })).toBe('BROKER_NO_PERMISSION')
})

describe('one owner cannot use up', () => {
  test('the client registry, and gets its room back when it disconnects', async () => {
    const { harness, bank, shop } = await setUp()
    const client = { clientId: 'x'.repeat(1_024), language: 0, version: 0, address: '', withoutSubscriptions: false }
    let outcome: unknown = 'ok'
    for (let round = 0; outcome === 'ok' && round < 20; round++) {
      const producerGroups = Array.from({ length: 4_096 }, (_, at) => `${round}-${at}`)
      outcome = await shop.call('heartbeat', { ...client, producerGroups, consumers: [] })
    }
    expect(outcome).toBe('BROKER_LIMIT_EXCEEDED')
    const subscription = { topic: 'bank', expressionType: 'TAG', subString: 'a||b', classFilterMode: false }
    for (const subVersion of [2, 1, 3]) {
      const subscriptionDataSet = [{ ...subscription, subVersion, tagsSet: [], codeSet: [] }]
      const consumer = { groupName: 'bank-g', consumeType: '', messageModel: '', unitMode: false, subscriptionDataSet }
      expect(await bank.call('heartbeat', { ...client, producerGroups: ['PG'], consumers: [consumer] })).toBe('ok')
    }
    for (const { origin } of [shop, bank]) origin.close()
    expect(harness.budgets.clients.usage(1)).toMatchObject({ bytes: 0, rows: 0, ownerCount: 0 })
  })

  test('the long polls', async () => {
    const { harness, bank, shop } = await setUp({ maxHeldPulls: 100 })
    const filter = { expression: 'x'.repeat(100_000) }
    const request = { queueId: 0, queueOffset: 0, maxCount: 1, invisibleMs: 1, waitMs: 1_000, filter }
    const pulls = Array.from({ length: 4 }, () => shop.call('pull', { ...request, topic: 'shop', group: 'shop-g' }))
    expect(await pulls.at(-1)).toBe('BROKER_BUSY')
    const pop = bank.call('pop', { ...request, topic: 'bank', group: 'bank-g' })
    await harness.turn(5)
    const owners = harness.budgets.longPolls.usage(2).owners.map(({ owner, rows }) => [owner, rows])
    expect(owners).toEqual([
      ['shop', 3],
      ['bank', 1],
    ])
    harness.clock.advance(2_000)
    await Promise.all([...pulls, pop])
    expect(harness.budgets.longPolls.usage(1).bytes).toBe(0)
  })

  test('a map of state that may be lost', () => {
    const budget = standaloneBudgets(12_000).offsetResets
    const map = new BudgetedMap<number>(budget)
    map.set('honest', 0, 'bank', 100)
    for (let at = 0; at < 100; at++) map.set(String(at), at, 'shop', 100)
    expect(Array.from(map, ([key]) => key)).toEqual(['honest', '95', '96', '97', '98', '99'])
    map.clear()
    expect(budget.usage(1).bytes).toBe(0)
  })
})

describe('a failed request creates no topic or group', () => {
  type Fixture = Awaited<ReturnType<typeof setUp>>
  const replyTopic = `ns%${identity.clusterName}_REPLY_TOPIC`
  const queue = { group: 'shop-new', topic: 'shop', queueId: 0, maxCount: 1 }
  const filter = { type: 'SQL92', expression: '(' }
  const cases: Record<string, (fixture: Fixture) => Promise<unknown>> = {
    'a reply without permissions': ({ nobody, message }) => nobody.call('sendReply', message(replyTopic)),
    'an undelivered reply': ({ shop, message }) => shop.call('sendReply', message('shop-new')),
    'a send to an invalid queue': ({ shop, message }) => shop.call('send', { ...message('shop-new'), queueId: 9 }),
    'a malformed batch': ({ shop, message }) => shop.call('send', { ...message('shop-new'), isBatch: true }),
    'an illegal retry': ({ shop, message }) => shop.call('send', message('%RETRY%shop-new', 'INNER_NUM\u00011\u0002')),
    'a send-back of a missing message': ({ shop }) => shop.call('sendBack', { ...queue, offset: 7, delayLevel: 0 }),
    'a pull with an invalid filter': ({ shop }) => shop.call('pull', { ...queue, queueOffset: 0, filter }),
    'a pop with an invalid filter': ({ shop }) => shop.call('pop', { ...queue, invisibleMs: 1, filter }),
  }
  test.each(Object.entries(cases))('%s', async (_name, request) => {
    const fixture = await setUp()
    const before = fixture.names()
    await request(fixture)
    await fixture.harness.turn(3)
    expect(fixture.names()).toEqual(before)
  })
})
