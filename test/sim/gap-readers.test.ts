/** The features that read a queue, across the gap of a recovery and from the start of a recreated topic. */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DiskView } from '../../sim/node/disk-view.ts'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import { SimulatedStore } from '../../sim/tier/store.ts'
import { Verdict } from '../../src/filter/script/sandbox.ts'
import { present } from '../../src/lib/assert.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { decodeRecord, decodeRecords, type StoredMessage } from '../../src/message/record.ts'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { RaftmqCode, RequestCode } from '../../src/remoting/codes.ts'
import type { OperationName, RequestOf } from '../../testkit/operations.ts'
import { YEAR } from '../../testkit/tier.ts'
import { from, gappedGroup, NEW, numbered, OLD, topic } from './gapped-group.ts'
import { bodiesOf } from './scripted-requests.ts'

type Group = Awaited<ReturnType<typeof gappedGroup>>

const storageOf = async ({ run, host }: Group) => present((await run(host.admin.topicStorage(topic)))[0], 'a report')
const callOf =
  ({ run, host, leader }: Group) =>
  <Name extends OperationName>(operation: Name, request: RequestOf<Name>) =>
    run(callAsGateway(host, leader(), operation, request))

/** Sends `OLD` and `NEW`, with a gap between them. Resolves with the end of the gap. */
async function fill({ put, recover }: Group, properties?: Record<string, string>): Promise<number> {
  await put(OLD, properties)
  await recover()
  const base = await put(NEW, properties)
  expect(base).toBeGreaterThan(2 ** 47)
  return base
}

async function commit({ run, host, request }: Group, commitOffset: number, group = 'G'): Promise<void> {
  await run(host.admin.createGroup(group))
  await request(RequestCode.UPDATE_CONSUMER_OFFSET, { consumerGroup: group, commitOffset })
}

const tiered = () => gappedGroup({ reservedHours: 0 }, (cluster) => void new SimulatedStore(cluster, seededRandom(1)))

const unconsumed = (messages: number) => [{ group: 'G', messages }]

const pop = ({ request, host }: Group, fields = {}) => {
  const header = { maxMsgNums: 3, invisibleTime: 60_000, pollTime: 0, bornTime: Math.floor(host.nowMs), initMode: 0 }
  return request(RequestCode.POP_MESSAGE, { ...header, ...fields })
}

const subscribe = (filter: string) =>
  ({ kind: 'subscribe', subscription: { filter, qos: 1, noLocal: false, retainAsPublished: false, id: 0 } }) as const

describe('tiered storage', () => {
  test('serves, counts and limits the messages around a gap, also on a node that never had them', async () => {
    const group = await tiered()
    const { cluster, operator, host, run, wait, define, read, turnOver } = group
    await define(YEAR)
    const base = await fill(group)
    const { bytes } = await storageOf(group)
    await turnOver()
    await run(operator.addVoter())
    const added = present(cluster.machines[1], 'the new member')
    operator.transferLeader(added.id)
    await wait(5_000)
    expect(cluster.leader).toBe(added)
    expect(await read()).toEqual([...from(0, OLD), ...from(base, NEW)])
    expect(await read(OLD.length + 5)).toEqual(from(base, NEW))
    expect(await storageOf(group)).toMatchObject({ messages: 10, bytes, olderBytes: bytes })
    expect((await group.request(RaftmqCode.OPEN_BACKUP, {})).fields.get('externalMessages')).toBe('10')
    await run(host.admin.createTopic({ topic, queues: 1, limits: { maxBytes: Math.ceil(0.75 * bytes) } }))
    await wait(3_000)
    expect(await read()).toEqual([[3, 'old3'], ...from(base, NEW)])
  })

  test('keeps a recreated topic', async () => {
    const group = await tiered()
    const { host, run, wait, define, put, read, turnOver } = group
    await define(YEAR)
    await put(OLD)
    await run(host.admin.deleteTopic(topic))
    await define(YEAR)
    await wait(3_000)
    await put(NEW)
    const { bytes } = await storageOf(group)
    await turnOver()
    expect(await read()).toEqual(from(OLD.length, NEW))
    expect(await storageOf(group)).toMatchObject({ messages: NEW.length, olderBytes: bytes })
  })
})

describe('retention', () => {
  test.each([2, OLD.length])('carries the messages of a group at %d, and frees their segments', async (position) => {
    const group = await gappedGroup({}, (cluster) => {
      cluster.propertiesOf = () => ({ fileReservedTime: 1 })
    })
    await group.define()
    const base = await fill(group)
    await commit(group, position)
    const spy = vi.spyOn(DiskView.prototype, 'space').mockResolvedValue({ totalBytes: 1e10, freeBytes: 12e8 })
    onTestFinished(() => spy.mockRestore())
    expect(await group.turnOver()).toBeGreaterThan(0)
    expect(await group.read(position)).toEqual([...from(position, OLD.slice(position)), ...from(base, NEW)])
    expect(await storageOf(group)).toMatchObject({ messages: 10 - position, deleted: [] })
  })
})

describe('compaction', () => {
  test('removes a key that a message after the gap supersedes', async () => {
    const group = await gappedGroup({ reservedHours: 0 })
    const { define, put, ask, read, wait, turnOver } = group
    await define({ 'cleanup.policy': 'COMPACTION' })
    const base = await fill(group)
    await put(['again'], { KEYS: 'old1' })
    await ask('compactTopic', { topic })
    await wait(3_000)
    expect(await turnOver()).toBeGreaterThan(0)
    expect(await read()).toEqual([...from(0, OLD).toSpliced(1, 1), ...from(base, [...NEW, 'again'])])
    expect(await ask('compactTopic', { topic })).toMatchObject({ messages: 10 })
    expect(await storageOf(group)).toMatchObject({ messages: 10 })
  })
})

describe('topic limits', () => {
  test('a purge counts messages, and its floor may lie in a gap', async () => {
    const group = await gappedGroup()
    const { define, ask, read, request } = group
    await define()
    const base = await fill(group)
    await commit(group, 1)
    expect(await ask('purgeTopic', { topic, isDryRun: true })).toMatchObject({
      messages: 10,
      unconsumed: unconsumed(9),
    })
    const purged = await ask('purgeTopic', { topic, queueId: 0, queueOffset: 50 })
    expect(purged).toMatchObject({ messages: 4, unconsumed: unconsumed(3) })
    expect((await request(RequestCode.GET_MIN_OFFSET, {})).fields.get('offset')).toBe(String(base))
    expect(await read(OLD.length)).toEqual(from(base, NEW))
    expect(await ask('purgeTopic', { topic })).toMatchObject({ messages: 6, unconsumed: unconsumed(6) })
    expect((await storageOf(group)).deleted).toMatchObject([{ messages: 9 }])
  })

  test('a backlog limit admits as many messages as without the gap', async () => {
    const group = await gappedGroup()
    await group.run(group.host.admin.createTopic({ topic, queues: 1, limits: { backlogMessages: 10 } }))
    await commit(group, 0)
    await fill(group)
    expect((await group.trySend('more')).remark).toContain('backlog limit of 10')
  })

  test('a size limit removes only the oldest messages', async () => {
    const group = await gappedGroup()
    await group.define()
    const base = await fill(group)
    const maxBytes = Math.ceil(0.55 * (await storageOf(group)).bytes)
    await group.run(group.host.admin.createTopic({ topic, queues: 1, limits: { maxBytes } }))
    await group.wait(3_000)
    expect(await group.read()).toEqual(from(base + 1, NEW.slice(1)))
  })
})

describe('POP', () => {
  test('reports the messages that remain, and redelivers those on both sides', async () => {
    const group = await gappedGroup()
    await group.define()
    await fill(group)
    const rests: string[] = []
    for (let at = 0; at < 4; at++) rests.push((await pop(group, { invisibleTime: 5_000 })).fields.get('restNum') ?? '')
    expect(rests).toEqual(['7', '6', '3', '0'])
    await group.wait(8_000)
    expect(bodiesOf(await pop(group, { maxMsgNums: 32 }))).toEqual([...OLD, ...NEW])
  })

  test('an ordered group continues after the gap', async () => {
    const group = await gappedGroup()
    await group.define()
    await fill(group)
    const received: string[] = []
    for (let at = 0; at < 4; at++) {
      const { body, fields } = await pop(group, { order: true })
      const receipt = { start: 0, popTimeMs: Number(fields.get('popTime')), ordered: true }
      for (const { queueOffset, body: text } of decodeRecords(body)) {
        received.push(String(text))
        await callOf(group)('ack', { topic, group: 'G', queueId: 0, queueOffset, receipt })
      }
    }
    expect(received).toEqual([...OLD, ...NEW])
  })

  test('a new group that starts at the end gets no old messages', async () => {
    const group = await gappedGroup()
    await group.define()
    const base = await fill(group)
    await group.ask('purgeTopic', { topic, queueId: 0, queueOffset: 1 })
    // As in RocketMQ, the end is the last message.
    expect(decodeRecords((await pop(group, { initMode: 1 })).body)).toMatchObject([{ queueOffset: base + 5 }])
  })

  test('a script filter sees the messages on both sides', async () => {
    const group = await gappedGroup({}, (cluster) => {
      cluster.propertiesOf = () => ({ enableScriptFilter: 'true' })
    })
    await group.define()
    // The simulated script takes the tag as its verdict.
    await group.put(['passed'], { TAGS: String(Verdict.accepted) })
    const base = await fill(group, { TAGS: String(Verdict.rejected) })
    await group.put(['last'], { TAGS: String(Verdict.accepted) })
    await group.run(group.host.admin.createGroup('G'))
    await callOf(group)('setScriptFilter', { group: 'G', source: '() => true' })
    expect(await group.read()).toEqual([
      [0, 'passed'],
      [base + NEW.length, 'last'],
    ])
  })
})

test('a JMS consumer gets the messages on both sides, and those that it returns', async () => {
  const group = await gappedGroup()
  const call = callOf(group)
  await group.define()
  await fill(group)
  const consumer = 'connection'.padEnd(24, '_')
  await call('openLease', { lease: consumer, clientId: 'c', replaces: true, durationMs: 60_000, waitedMs: 0 })
  const queue = { kind: 'queue', name: '', isShared: true, selector: '', excludedOrigin: '' } as const
  await call('openConsumer', {
    lease: consumer,
    consumer,
    definition: { topic, address: topic, ...queue },
    waitedMs: 0,
  })
  for (const [received, outcome] of (['release', 'accept'] as const).entries()) {
    const attempt = received + 1
    const { messages } = await call('takeDeliveries', { consumer, topic, attempt, received, maxCount: 20 })
    const stored: StoredMessage[] = messages.map(({ record }) => decodeRecord(record, 0))
    expect(stored.map(({ body }) => String(body))).toEqual([...OLD, ...NEW])
    const settlements = stored.map(({ queueOffset }) => ({
      consumer,
      topic,
      queueId: 0,
      queueOffset,
      attempt,
      outcome,
    }))
    await call('settleDeliveries', { settlements })
  }
  expect(await call('takeDeliveries', { consumer, topic, attempt: 3, received: 2, maxCount: 20 })).toMatchObject({
    messages: [],
  })
})

test('a wildcard group of a lite topic gets the messages on both sides, and its lag counts them', async () => {
  const group = await gappedGroup()
  const { define, request } = group
  const call = callOf(group)
  await define({ 'message.type': 'LITE' })
  await fill(group, { __LITE_TOPIC: 'key' })
  const attributes = { '+lite.bind.topic': topic, '+lite.sub.wildcard': 'true' }
  const body = Buffer.from(JSON.stringify({ groupName: 'G', attributes }))
  await request(RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, undefined, body)
  await request(RequestCode.UPDATE_CONSUMER_OFFSET, { commitOffset: 0 })
  expect(await call('getLiteGroupInfo', { group: 'G', topK: 1 })).toMatchObject({ lag: 10 })
  const popped = await call('popLite', {
    topic,
    group: 'G',
    clientId: 'c',
    maxCount: 32,
    maxPerKey: 32,
    invisibleMs: 9_000,
    waitMs: 1_000,
  })
  expect(popped.slices.flatMap((slice) => decodeRecords(slice)).map(({ body: text }) => String(text))).toEqual([
    ...OLD,
    ...NEW,
  ])
})

test('a light message queue skips ahead, so its consumer misses nothing, and its lag counts messages', async () => {
  const name = '%LMQ%device'
  const group = await gappedGroup()
  const { define, put, recover, read, request, wait } = group
  const listed = { INNER_MULTI_DISPATCH: name }
  await define()
  await put(OLD, listed)
  await recover(() => put(numbered('lost', 3), listed))
  expect(await read(7, { topic: name })).toEqual([])
  const base = await put(NEW, listed)
  await wait(10_000)
  await recover()
  expect(await read(7, { topic: name })).toEqual(from(base, NEW))
  expect(await read(0, { topic: name })).toEqual([...from(0, OLD), ...from(base, NEW)])
  const header = { topic: name, maxMsgNums: 1, invisibleTime: 60_000, pollTime: 0, initMode: 0 }
  const popped = await request(RequestCode.POP_MESSAGE, { ...header, bornTime: Math.floor(group.host.nowMs) })
  expect(popped.fields.get('restNum')).toBe('9')
})

test('the topic MQTT skips ahead, with its sessions, shared subscriptions and retained messages', async () => {
  const group = await gappedGroup()
  const call = callOf(group)
  let token = 0
  const connect = async (clientId: string) => {
    const connection = { gateway: 'sim', token: ++token }
    return {
      connection,
      ...(await call('mqttConnect', { ...connection, clientId, isClean: false, expirySeconds: 600 })),
    }
  }
  const publish = async (bodies: readonly string[]): Promise<number> => {
    const actions = bodies.map((body) => {
      const message = { topic: `t/${body}`, payload: Buffer.from(body), qos: 1, retain: true } as const
      return { kind: 'publish', packetId: 0, message } as const
    })
    return (await call('mqttUpdate', { ...(await connect('publisher')).connection, sequence: 1, actions })).end
  }
  const first = (await connect('device')).connection
  await call('mqttUpdate', { ...first, sequence: 1, actions: [subscribe('t/#'), subscribe('$share/s/t/new1')] })
  await publish(OLD)
  await group.recover()
  const base = (await publish(NEW)) - NEW.length
  expect(base).toBeGreaterThan(2 ** 47)
  expect(await group.read(7, { topic: MQTT_TOPIC })).toEqual(from(base, NEW))
  const { slices } = await call('mqttRead', { queueOffset: OLD.length, filters: ['t/new2'] })
  expect(slices.flatMap((slice) => decodeRecords(slice))).toMatchObject([{ queueOffset: base + 2 }])
  const retained = await call('mqttListRetained', { filter: 't/#', from: 3, to: base + 2 })
  expect(retained.queueOffsets).toEqual([3, base, base + 1])

  const { connection } = await connect('device')
  // A gateway that has never polled loses its sessions.
  await call('mqttPoll', { gateway: 'sim', waitMs: 0 })
  await group.wait(2_000)
  const { assignments } = await call('mqttPoll', { gateway: 'sim', waitMs: 0 })
  expect(assignments).toMatchObject([[connection.token, [{ queueOffset: base + 1 }]]])
  await call('mqttDisconnect', { ...connection, cursors: [base + 3] })
  expect(await connect('device')).toMatchObject({ cursor: base + 3 })
})
