/**
 * What a user can make the broker believe, and what it can read through the topics that hold the messages of others.
 */
import { describe, expect, test } from 'vitest'
import { aclCommands } from '../../../../src/broker/foundation/auth/acls.ts'
import { userCommands } from '../../../../src/broker/foundation/auth/users.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { MqttRecord } from '../../../../src/broker/extensions/mqtt/records.ts'
import { composite, described, encode, symbolMap, types } from '../../../../src/gateway/amqp/codec.ts'
import { Sections, toStored } from '../../../../src/gateway/amqp/messages.ts'
import { sessionOf } from '../../../../src/gateway/remoting/bindings/session.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { deadlineMsOf } from '../../../../src/message/jms-properties.ts'
import { decodeProperties, propertyText } from '../../../../src/message/properties.ts'
import { draftFrom } from '../../../../src/message/real-destination.ts'
import { PROPERTIES_BYTES_MAX } from '../../../../src/message/record.ts'
import { SysFlag } from '../../../../src/message/sys-flag.ts'
import { SystemTopic } from '../../../../src/message/topic-name.ts'
import { propertiesFrom, type Source } from '../../../../src/message/trust.ts'
import { callAsync, type OperationName, operations, type RequestOf } from '../../../../testkit/operations.ts'
import { createHarness, FakeOrigin } from '../../../gateway/remoting/bindings/harness.ts'
import { wait } from '../../../gateway/remoting/bindings/topic-harness.ts'

type Fields = Readonly<Record<string, string>>

/** `!` denies a resource, and `=` names the actions. */
const ACLS = {
  shop: ['Topic:orders', 'Topic:%DLQ%shop', 'Topic:%LMQ%shop', 'Group:shop*'],
  reader: ['Topic:payments=Sub', 'Group:reader'],
  anyGroup: ['Topic:orders', 'Group:*'],
  wide: ['Topic:*', 'Group:*', '!Topic:payments', '!Topic:MQTT/secret*'],
  everything: ['Topic:*', 'Group:*'],
  monitor: ['!Topic:*', 'Topic:%DLQ%bank', `Topic:${SystemTopic.trace}`, 'Group:monitor'],
}

const contextOf = (username: string) => ({ principal: { username }, session: sessionOf(new FakeOrigin()) })

async function setUp() {
  const harness = createHarness({ options: { authenticationEnabled: true, authorizationEnabled: true } })
  const { log, topics } = harness
  const create = (username: string, userType: 'Super' | 'Normal') =>
    log.command(
      userCommands.create({ user: { username, password: 'p', userType, userStatus: 'enable' }, isBySuper: true }),
    )
  await create('root', 'Super')
  for (const [username, rules] of Object.entries(ACLS)) {
    await create(username, 'Normal')
    const entries = rules.map((rule) => {
      const [resource = '', action] = rule.replace('!', '').split('=')
      const decision = rule.startsWith('!') ? 'Deny' : 'Allow'
      return { resource, actions: [action === undefined ? 'All' : 'Sub'], sourceIps: [], decision } as const
    })
    await log.command(aclCommands.update({ username, policies: [{ policyType: 'Custom', entries }] }))
  }
  for (const name of ['orders', 'payments', 'MQTT', SystemTopic.trace]) {
    await log.command(topics.commands.create(topicConfig(name, { readQueueNums: 1, writeQueueNums: 1 })))
  }
  async function call<Name extends OperationName>(user: string, name: Name, request: RequestOf<Name>) {
    const outcome = callAsync(harness.broker, name, contextOf(user), request).then(() => 'ok', errorCode)
    await harness.turn(8)
    return outcome
  }
  const send = (user: string, topic: string, fields: Fields = {}, more: Partial<RequestOf<'send'>> = {}) => {
    const properties = propertyText(Object.entries(fields))
    return call(user, 'send', { topic, queueId: 0, body: Buffer.from('x'), bornMs: 0, properties, ...more })
  }
  const last = (topic: string) => {
    const message = log.messages(topic, 0).at(-1)
    if (message === undefined) throw new Error(`${topic} is empty`)
    return { ...message, fields: Object.fromEntries(decodeProperties(message.properties)) }
  }
  /** The outcomes of every way of reading the last message of `topic`. */
  const reads = async (user: string, topic: string, group = user): Promise<unknown[]> => {
    const { offset, queueOffset, fields } = last(topic)
    const queue = { topic, group, queueId: 0, maxCount: 32 }
    const key = fields['UNIQ_KEY'] ?? ''
    const outcomes = [
      await call(user, 'pull', { ...queue, queueOffset, filter: { expression: '*' } }),
      await call(user, 'peek', queue),
      await call(user, 'pop', { ...queue, invisibleMs: 60_000 }),
      await call(user, 'queryMessages', { topic, by: 'key', key, maxCount: 1, beginMs: 0, endMs: 2 ** 50 }),
      await call(user, 'sendBack', { group, offset, delayLevel: -1 }),
    ]
    return [...new Set(outcomes)]
  }
  return { harness, create, contextOf, call, send, last, reads }
}

const DENIED = 'BROKER_NO_PERMISSION'
const forged = (...sources: Source[]): Fields =>
  Object.fromEntries(propertiesFrom(...sources).flatMap((name) => (name === 'INNER_NUM' ? [] : [[name, 'forged']])))

const names = (lists: string) => ({ INNER_MULTI_DISPATCH: lists, DLQ_ORIGIN_TOPIC: 'payments' })

describe('MQTT and AMQP', () => {
  const INJECTION = 'a\u001b[2J\u0002INJECTED\u0001forged\u0002DELAY\u00011\u0002'
  const RESERVED = propertiesFrom('broker', 'returned', 'mqtt')
  const hostilePairs = [
    ...RESERVED.map((name) => [name, 'forged'] as const),
    [INJECTION, 'v'],
    ['k', INJECTION],
    ['plain', 'kept'],
  ] as const
  const forgedIn = (fields: Fields): string[] =>
    [...RESERVED, 'INJECTED'].filter((name) => fields[name]?.startsWith('forged') === true)

  test.each([
    ['user properties', 'client', {}],
    ['the client id', INJECTION, {}],
    ['the topic', 'client', { topic: INJECTION }],
    ['the content type', 'client', { contentType: INJECTION }],
    ['the response topic', 'client', { responseTopic: INJECTION }],
  ])('separators in %s of an MQTT message reach subscribers, and set no property', async (_field, clientId, more) => {
    const { harness, call, last } = await setUp()
    const connection = { gateway: 'gateway', token: 1 }
    await call('everything', 'mqttConnect', { ...connection, clientId, isClean: true, expirySeconds: 0 })
    const content = {
      topic: 'a/b',
      payload: Buffer.from('x'),
      qos: 1,
      retain: true,
      userProperties: hostilePairs,
    } as const
    const message = { ...content, ...more }
    await call('everything', 'mqttUpdate', {
      ...connection,
      sequence: 1,
      actions: [{ kind: 'publish', packetId: 1, message }],
    })
    expect(forgedIn(last('MQTT').fields)).toEqual([])
    const records = harness.log.queues.get('MQTT@0')?.map((record) => new MqttRecord(record))
    expect(records).toMatchObject([{ clientId, username: 'everything' }])
    expect(records?.[0]?.message(1_024)).toMatchObject(message)
  })

  test('no section of an AMQP message sets a property of the broker', async () => {
    const { send, last } = await setUp()
    const entries = hostilePairs.map(([name, value]) => [name, types.wrap(value)] as const)
    const texts = [INJECTION, undefined, INJECTION, INJECTION, INJECTION, INJECTION]
    const bytes = encode(
      described('delivery-annotations', symbolMap(entries)),
      described('message-annotations', symbolMap(entries)),
      composite('properties', ...texts, undefined, undefined, undefined, undefined, INJECTION),
      described('application-properties', types.Map32(entries.flatMap(([name, value]) => [types.wrap(name), value]))),
      described('amqp-value', 'x'),
      described('footer', symbolMap(entries)),
    )
    expect(await send('shop', 'orders', Object.fromEntries(toStored(new Sections(bytes), 0).properties))).toBe('ok')
    const { fields } = last('orders')
    expect([forgedIn(fields), fields['plain']]).toEqual([[], 'kept'])
  })
})

describe('the write path', () => {
  test.each(Object.keys(forged('broker', 'returned', 'mqtt')))(
    'removes %s from a message and a batch',
    async (name) => {
      const { send, last } = await setUp()
      const properties = `A\u00011\u0002${name}\u0001forged\u0002${name}\u0001forged`
      const body = encodeBatch(['', properties].map((text) => ({ flag: 0, body: Buffer.from('x'), properties: text })))
      for (const more of [{ properties }, { isBatch: true, body }]) {
        expect(await send('shop', 'orders', {}, more)).toBe('ok')
        expect(last('orders').fields).toMatchObject({ A: '1' })
        expect(last('orders').properties.toString()).not.toContain('forged')
      }
    },
  )

  test("removes the broker's properties and flags from half, timer and returned messages", async () => {
    const { send, last } = await setUp()
    const { TIMER_OUT_MS: _out, TIMER_DEL_UNIQKEY: _key, ...others } = forged('broker')
    await send('shop', 'orders', { ...others, TRAN_MSG: 'true' })
    await send('shop', 'orders', { ...others, TIMER_DELAY_SEC: '9' })
    await send('shop', '%RETRY%shop', others, {
      sysFlag: SysFlag.listed | SysFlag.fromMqtt | SysFlag.transactionCommit,
    })
    for (const topic of [SystemTopic.transactionHalf, SystemTopic.timer, '%RETRY%shop']) {
      expect(last(topic).properties.toString()).not.toContain('forged')
      expect(last(topic).sysFlag).toBe(0)
    }
  })

  test('does not delay a delivered timer message again when a consumer passes it on', async () => {
    const { send, last } = await setUp()
    await send('shop', 'orders', { KEYS: 'passed on', TIMER_DELAY_SEC: '9', TIMER_OUT_MS: '1' })
    expect(last('orders').fields['KEYS']).toBe('passed on')
  })

  test("counts a time to live by the broker's clock", async () => {
    const { harness, send, last } = await setUp()
    await send('shop', 'orders', { JMSExpiration: '5000', JMS_TTL_MS: '5000', JMS_EXPIRES_MS: '1' })
    const properties = decodeProperties(last('orders').properties)
    expect(deadlineMsOf(properties)).toBe(harness.clock.nowMs() + 5_000)
  })

  test('keeps only the origins that a consumer may use, and marks what it may not publish', async () => {
    const { send, last } = await setUp()
    const exhausted = { reconsumeTimes: 99 }
    await send('shop', '%RETRY%shop', { RETRY_TOPIC: 'orders', ...names('%LMQ%bank,%LMQ%shop') }, exhausted)
    expect(last('%DLQ%shop').fields).toMatchObject({ RETRY_TOPIC: 'orders', INNER_MULTI_DISPATCH: '%LMQ%shop' })
    expect(last('%DLQ%shop').fields).not.toHaveProperty('__RETURNED_BY')
    for (const origin of ['payments', '%RETRY%shop_payments', '%RETRY%shop+payments']) {
      for (const topic of ['%RETRY%shop', '%DLQ%shop']) {
        await send('shop', topic, { RETRY_TOPIC: origin, ...names('%LMQ%bank') }, exhausted)
        expect(last('%DLQ%shop').properties.toString()).not.toMatch(/payments|bank/)
      }
    }
    await send('reader', '%RETRY%reader', { RETRY_TOPIC: 'payments' }, exhausted)
    expect(last('%DLQ%reader').fields).toMatchObject({ RETRY_TOPIC: 'payments', __RETURNED_BY: '"reader"' })
  })

  test.each([
    ['%RETRY%shop-g_payments', {}],
    ['%RETRY%shop-h', { RETRY_TOPIC: '%RETRY%shop-g_payments' }],
  ])('marks a copy in %s whose origin depends on the group that returns it', async (topic, fields) => {
    const { call, send, last } = await setUp()
    await send('shop', topic, fields)
    await call('root', 'sendBack', { group: 'shop-g', offset: last(topic).offset, delayLevel: -1 })
    expect(last('%DLQ%shop-g').fields['__RETURNED_BY']).toBe('"shop"')
  })
})

describe('a topic that holds the messages of others', () => {
  test.each([
    [SystemTopic.timer, 'payments', { TIMER_DELAY_SEC: '9' }],
    [SystemTopic.schedule, 'payments', { DELAY: '1' }],
    [SystemTopic.transactionHalf, 'payments', { TRAN_MSG: 'true' }],
    [SystemTopic.trace, SystemTopic.trace, {}],
    ['MQTT', 'MQTT', { MQTT_TOPIC: 'secret/a' }],
  ])('%s cannot be read around a Deny', async (holder, topic, fields) => {
    const { call, send, last, reads } = await setUp()
    await send('root', topic, fields)
    expect(await reads('wide', holder)).toEqual([DENIED])
    expect(await call('wide', 'viewMessage', { offset: last(holder).offset })).toBe(DENIED)
    expect(await reads('everything', holder)).not.toContain(DENIED)
  })

  test('MQTT cannot be written around a Deny', async () => {
    const { send } = await setUp()
    expect([await send('wide', 'MQTT'), await send('everything', 'MQTT')]).toEqual([DENIED, 'ok'])
  })

  test('returns a retry only to those who may read its topic, and a dead letter not to those who are denied it', async () => {
    const { call, send, last, reads } = await setUp()
    await send('root', 'payments')
    for (const delayLevel of [-1, 1]) {
      await call('root', 'sendBack', { group: 'bank', offset: last('payments').offset, delayLevel })
    }
    await send('root', '%RETRY%bank', { RETRY_TOPIC: 'payments' })
    expect(await reads('wide', '%DLQ%bank')).toEqual([DENIED])
    for (const user of ['wide', 'anyGroup']) {
      expect(await reads(user, '%RETRY%bank')).toEqual([DENIED])
      expect(await call(user, 'viewMessage', { offset: last(SystemTopic.schedule).offset })).toBe(DENIED)
    }
    expect(await reads('everything', '%RETRY%bank')).toEqual(['ok'])
    expect(await reads('monitor', '%DLQ%bank')).toEqual(['ok'])
    // Its own retry of the dead letter must not need the permission on payments.
    expect(last('%DLQ%monitor').fields['RETRY_TOPIC']).toBe('%DLQ%bank')
  })

  test('a message with full properties is retried, revived and dead-lettered with its origin', async () => {
    const { harness, call, send, last, reads } = await setUp()
    await send('root', 'payments', { z: 'z' })
    // No send can fill them, but a migration can.
    const sent = last('payments')
    const z = 'z'.repeat(PROPERTIES_BYTES_MAX + 1 - sent.properties.length)
    const properties = Buffer.from(propertyText(Object.entries({ ...sent.fields, z })))
    await new Promise((resolve) => harness.log.records([draftFrom(sent, { properties })], resolve, 'applied'))
    for (const topic of ['payments', '%RETRY%bank']) {
      const request = { group: 'bank', offset: last(topic).offset, delayLevel: 0, maxReconsumeTimes: 1 }
      expect(await call('root', 'sendBack', request)).toBe('ok')
      if (topic === 'payments') expect(last('%RETRY%bank').reconsumeTimes).toBe(1)
    }
    expect(last('%DLQ%bank').fields).toMatchObject({ RETRY_TOPIC: 'payments', z })
    expect(await reads('wide', '%DLQ%bank')).toEqual([DENIED])

    const group = 'g'.repeat(100)
    await call('root', 'pop', { topic: 'payments', group, queueId: 0, maxCount: 32, invisibleMs: 1_000 })
    await wait(harness, 3_000)
    const revived = { RETRY_TOPIC: 'payments', ORIGIN_GROUP: group, __PROPERTIES_DROPPED: 'true' }
    expect(last(`%RETRY%${group}_payments`).fields).toMatchObject(revived)
  })

  test('a light message queue does not return the messages of a denied parent topic', async () => {
    const { harness, contextOf, send } = await setUp()
    await send('root', 'payments')
    const check = (user: string) => () => {
      const container = harness.authorizer.containerOf(operations.peek, { topic: '%LMQ%shop', group: 'shop' })
      const result = { slices: harness.log.queues.get('payments@0') ?? [], remaining: 0, timestampMs: 0 }
      if (container !== undefined) harness.authorizer.checkResult(operations.peek, contextOf(user), container, result)
    }
    expect(check('wide')).toThrow('Topic:payments')
    expect(check('shop')).not.toThrow()
  })

  test("a deleted group's retries do not reach the group whose POP retry topic has the same name", async () => {
    const { harness, contextOf, call, send } = await setUp()
    await call('root', 'getGroup', { group: 'bank' })
    await send('anyGroup', '%RETRY%bank_payments', { RETRY_TOPIC: 'payments', '1ST_POP_TIME': '1' })
    await call('anyGroup', 'deleteGroup', { group: 'bank_payments' })
    const request = { topic: 'payments', group: 'bank', queueId: -1, maxCount: 32, invisibleMs: 1_000 }
    const popped = callAsync(harness.broker, 'pop', contextOf('root'), request)
    await harness.turn(8)
    expect(await popped).toMatchObject({ outcome: 'empty' })
  })
})

describe('the last enabled super user', () => {
  test('cannot be deleted, demoted or disabled', async () => {
    const { create, call } = await setUp()
    await create('spare', 'Super')
    expect(await call('root', 'updateUser', { username: 'spare', userStatus: 'disable' })).toBe('ok')
    for (const change of [{ userType: 'normal' }, { userStatus: 'disable' }]) {
      expect(await call('root', 'updateUser', { username: 'root', ...change })).toBe('BROKER_ACCESS_INVALID')
    }
    expect(await call('root', 'deleteUser', { username: 'root' })).toBe('BROKER_ACCESS_INVALID')
    expect(await call('root', 'updateUser', { username: 'spare', userStatus: 'enable' })).toBe('ok')
    expect(await call('root', 'deleteUser', { username: 'root' })).toBe('ok')
  })

  test('remains when two delete each other at once', async () => {
    const { harness, create, call } = await setUp()
    await create('spare', 'Super')
    harness.log.isHolding = true
    const both = [call('root', 'deleteUser', { username: 'spare' }), call('spare', 'deleteUser', { username: 'root' })]
    for (let round = 0; round < 5; round++) {
      await harness.turn(5)
      harness.log.release()
    }
    expect(await Promise.all(both)).toEqual(['ok', 'BROKER_ACCESS_INVALID'])
  })
})
