/** Consuming lite topics through the broker's operations, in a group of three. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import {
  type SubscriptionGroup,
  subscriptionGroup,
} from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { present } from '../../../../src/lib/assert.ts'
import { type Clock, systemClock } from '../../../../src/lib/clock.ts'
import { ClusterSecret } from '../../../../src/domain/cluster-secret.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { startBroker } from '../../../../src/server/main.ts'
import type { RunningBroker } from '../../../../src/server/running-broker.ts'
import { callAsync, type OperationName, type RequestOf } from '../../../../testkit/operations.ts'
import { freePorts } from '../../../../testkit/ports.ts'
import { until } from '../../../support/until.ts'
import { nodeConfiguration } from '../../../support/cluster.ts'

const HOUR_MS = 3_600_000
const IDS = [0, 1, 2]
const ledgers: { discrepancies(): string[] }[] = []
let nodes: RunningBroker[] = []
let directory = ''
let port = 0
let skewMs = 0
let names = 0

const clock: Clock = { ...systemClock, nowMs: () => systemClock.nowMs() + skewMs }
const poll = <Value>(probe: () => Promise<Value>) => expect.poll(probe, { timeout: 45_000, interval: 50 })
const leader = () => until('a leader', () => nodes.find(({ status }) => status.role === 'leader' && status.isReady))

function start(id: number): Promise<RunningBroker> {
  const properties = {
    brokerName: 'broker-a',
    enableDLegerCommitLog: true,
    dLegerGroup: 'broker-a',
    dLegerSelfId: `n${id}`,
    dLegerPeers: IDS.map((peer) => `n${peer}-127.0.0.1:${port + 3 + peer}`).join(';'),
    storePathRootDir: join(directory, String(id)),
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort: port + id,
    vipChannel: false,
    enableScriptFilter: true,
    scriptFilterTimeoutMs: 5_000,
    liteTtlCheckInterval: 1_000,
  }
  return startBroker(nodeConfiguration(properties), {
    log: silentLog,
    clock,
    random: systemRandom,
    pid: process.pid,
    clusterSecret: new ClusterSecret('0123456789abcdef0123456789abcdef', 'the test'),
    onOwners: (owners) => {
      ledgers[id] = owners
    },
  })
}

const context = {
  principal: { username: '' },
  session: Object.assign(new ForwardedSession('127.0.0.1', 1), { isForwarded: false }),
}
const call = async <Name extends OperationName>(operation: Name, request: RequestOf<Name>) =>
  callAsync((await leader()).api, operation, context, request)

async function createParent(attributes = {}, topic = `parent-${++names}`) {
  const config = { readQueueNums: 4, writeQueueNums: 4, attributes: { '+message.type': 'LITE', ...attributes } }
  await call('updateTopics', { topics: [topicConfig(topic, config)] })
  /** The key of a body is what precedes its dot. */
  async function send(bodies: readonly string[], queueId = 0): Promise<void> {
    const members = bodies.map((body) => ({
      flag: 0,
      body: Buffer.from(body),
      properties: `__LITE_TOPIC\u0001${body.split('.')[0]}\u0002`,
    }))
    const { queueOffset } = await call('send', { topic, queueId, body: encodeBatch(members), isBatch: true, bornMs: 0 })
    // A send is acknowledged at its commit. A pop that does not wait sees it only once it is applied.
    await poll(async () => (await call('getQueueBounds', { topic, queueId })).max).toBeGreaterThan(queueOffset)
  }
  return { topic, send }
}

async function createGroup(
  topic: string,
  attributes: object = WILDCARD,
  config: Partial<SubscriptionGroup> = {},
  group = `group-${++names}`,
) {
  await call('updateGroups', {
    groups: [subscriptionGroup(group, { ...config, attributes: { '+lite.bind.topic': topic, ...attributes } })],
  })
  const binding = { topic, group }
  async function pop(more: Partial<RequestOf<'popLite'>> = {}) {
    const result = await call('popLite', { ...binding, clientId: 'one', maxCount: 32, invisibleMs: HOUR_MS, ...more })
    const bodies = decodeRecords(Buffer.concat(result.slices)).map(({ body }) => body.toString())
    const receipts = result.deliveries.map((delivery) => ({ ...delivery, ...binding, popTimeMs: result.popTimeMs }))
    return {
      ...result,
      bodies,
      receipts,
      first: () => present(receipts[0], 'a message'),
      ack: () => call('ackLite', { ...binding, acks: receipts }),
    }
  }
  return {
    ...binding,
    pop,
    /** Pops and acknowledges until nothing is left. */
    async consume(more: Partial<RequestOf<'popLite'>> = {}): Promise<string[]> {
      const bodies: string[] = []
      for (let popped = await pop(more); popped.bodies.length > 0; popped = await pop(more)) {
        bodies.push(...popped.bodies)
        await popped.ack()
      }
      return bodies
    },
    sync: (
      action: RequestOf<'syncLiteSubscription'>['action'],
      liteTopics: string[],
      more: Partial<RequestOf<'syncLiteSubscription'>> = {},
    ) => call('syncLiteSubscription', { ...binding, clientId: 'one', action, liteTopics, ...more }),
    offset: (queueId = 0) => call('getConsumerOffset', { ...binding, queueId, committedOnly: true }),
  }
}

const WILDCARD = { '+lite.sub.wildcard': 'true' }
const numbered = (key: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${key}.${at}`)
const rowsOf = async (budget: string, name: string): Promise<string[]> =>
  (await call('listRows', { budget })).rows.map(({ key }) => key).filter((key) => key.split(/[@$]/).includes(name))

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'raftmq-lite-'))
  port = await freePorts(6)
  nodes = await Promise.all(IDS.map(start))
})

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close()))
  rmSync(directory, { recursive: true, force: true })
})

test('delivers a key in the order of the log, whatever queues it uses, and blocks only that key', async () => {
  const { topic, send } = await createParent()
  for (const [at, body] of numbered('a', 8).entries()) await send([body], 3 - (at % 4))
  await send(['b.0', 'b.1'])
  const group = await createGroup(topic)
  const held = await group.pop({ maxCount: 1 })
  expect(held.bodies).toEqual(['a.0'])
  expect(await group.consume()).toEqual(['b.0', 'b.1'])
  expect(await call('getLiteGroupInfo', group)).toMatchObject({
    lag: 8,
    byLag: [{ liteTopic: 'a', lag: 8, inFlight: 1 }],
  })
  expect(await call('getLiteGroupInfo', { ...group, liteTopic: 'b' })).toMatchObject({
    lag: 0,
    offsets: { consumerOffset: 2 },
  })
  await held.ack()
  expect(await group.consume({ maxPerKey: 3 })).toEqual(numbered('a', 8).slice(1))
  expect(await rowsOf('liteKeys', topic)).toEqual([])
  await poll(() => group.offset()).toBe(4)
})

test('serves a key that follows a large backlog of another within a few pops', async () => {
  const { topic, send } = await createParent()
  for (let batch = 0; batch < 10; batch++) await send(numbered('large', 1_000))
  await send(['small.0'])
  const group = await createGroup(topic)
  let pops = 0
  for (let bodies: string[] = []; !bodies.includes('small.0'); pops++) {
    const popped = await group.pop({ maxCount: 1 })
    await popped.ack()
    ;({ bodies } = popped)
  }
  expect(pops).toBeLessThan(1_000)
})

test('wakes a waiting pop for a new message, an acknowledgement and a timeout', async () => {
  const { topic, send } = await createParent()
  for (const attributes of [WILDCARD, {}]) {
    const key = `k${++names}`
    const group = await createGroup(topic, attributes)
    await group.sync('replace', [key])
    await group.consume()
    const first = group.pop({ waitMs: 30_000 })
    await send(numbered(key, 2))
    expect((await first).bodies).toEqual([`${key}.0`])
    const second = group.pop({ waitMs: 30_000, invisibleMs: 50 })
    await (await first).ack()
    expect((await second).bodies).toEqual([`${key}.1`])
    expect(await group.pop({ waitMs: 30_000 })).toMatchObject({
      bodies: [`${key}.1`],
      deliveries: [{ reconsumeTimes: 1 }],
    })
  }
})

test('retries the first message alone, and then makes it a dead letter', async () => {
  const { topic, send } = await createParent()
  await send(numbered('a', 3))
  const group = await createGroup(topic, WILDCARD, { retryMaxTimes: 1, consumeMessageOrderly: true })
  const fail = async (bodies: string[], reconsumeTimes: number, isUncounted = false) => {
    const popped = await group.pop()
    expect([popped.bodies, popped.first().reconsumeTimes]).toEqual([bodies, reconsumeTimes])
    await call('changeLiteInvisibility', { ...popped.first(), invisibleMs: 0, includesLater: true, isUncounted })
    skewMs++
    return popped
  }
  const stale = await fail(numbered('a', 3), 0, true)
  await fail(numbered('a', 3), 0)
  await stale.ack()
  await fail(['a.0'], 1)
  const rest = await group.pop()
  expect([rest.bodies, rest.first().reconsumeTimes]).toEqual([['a.1', 'a.2'], 0])
  await call('deadLetterLite', rest.first())
  await call('deadLetterLite', rest.first())
  const { slices } = await call('pull', {
    group: 'readers',
    topic: `%DLQ%${group.group}`,
    queueId: 0,
    queueOffset: 0,
    maxCount: 32,
    filter: {},
  })
  expect(decodeRecords(Buffer.concat(slices)).map(({ body }) => body.toString())).toEqual(['a.0', 'a.1'])
})

test('delivers only subscribed keys, from the requested start, within the quota', async () => {
  const { topic, send } = await createParent()
  await send([...numbered('a', 4), 'b.0'])
  const group = await createGroup(topic, { '+lite.sub.client.quota': '2' })
  expect(await group.consume()).toEqual([])
  await group.sync('add', ['a'], { start: { from: 'offset', value: 1 } })
  expect(await group.consume()).toEqual(['a.1', 'a.2', 'a.3'])
  await group.sync('add', ['a'], { start: { from: 'tail', value: 2 } })
  expect(await group.consume()).toEqual(['a.2', 'a.3'])
  await group.sync('add', ['a'], { start: { from: 'min' } })
  await group.sync('add', ['b'], { start: { from: 'max' } })
  expect(await group.consume()).toEqual(numbered('a', 4))
  await expect(group.sync('add', ['c'])).rejects.toMatchObject({ code: 'BROKER_LIMIT_EXCEEDED' })
  await expect(group.sync('replace', ['c@d'])).rejects.toMatchObject({ code: 'BROKER_INVALID_PARAMETER' })
  await group.sync('replace', ['b', 'c'])
  await send(['a.4', 'c.0'])
  expect(await group.consume()).toEqual(['c.0'])
  expect(await call('getLiteGroupInfo', group)).toMatchObject({ lag: 1, byAge: [{ liteTopic: 'a' }] })
  expect(await call('getLiteTopicInfo', { topic, liteTopic: 'c' })).toMatchObject({
    maxQueueOffset: 1,
    subscribers: [{ clientId: 'one' }],
  })
  await poll(() => group.offset()).toBe(5)
  await expect(group.pop({ topic: (await createParent()).topic })).rejects.toThrow('bind topic not match')
})

test('moves an exclusive key to its new subscriber, after the messages in flight', async () => {
  const { topic, send } = await createParent()
  await send(numbered('a', 2))
  const group = await createGroup(topic, { '+lite.sub.model': 'Exclusive' })
  await group.sync('add', ['a'])
  const held = await group.pop()
  const waiting = group.pop({ waitMs: 30_000 })
  await group.sync('add', ['a'], { clientId: 'two' })
  expect(await waiting).toMatchObject({ bodies: [], unsubscribed: ['a'] })
  // A client that has missed the notification does not take the key back.
  await group.sync('replace', ['a'])
  expect(await group.consume({ clientId: 'two' })).toEqual([])
  await held.ack()
  expect(await group.pop()).toMatchObject({ bodies: [], unsubscribed: ['a'] })
  expect(await group.consume({ clientId: 'two' })).toEqual(['a.1'])
})

test('keeps blocked keys, receipts, attempts and subscriptions through a failover and a restart', async () => {
  const { topic, send } = await createParent()
  await send(numbered('a', 2))
  const groups = [await createGroup(topic), await createGroup(topic, {})]
  await groups[1]?.sync('add', ['a', 'b'])
  const held = await Promise.all(groups.map((group) => group.pop({ attemptId: 'first' })))
  const old = nodes.indexOf(await leader())
  nodes[old]?.kill()
  nodes = nodes.toSpliced(old, 1)
  await send(['b.0'])
  for (const group of groups) expect(await group.consume()).toEqual(['b.0'])
  await Promise.all(nodes.map((node) => node.close()))
  nodes = await Promise.all(IDS.map(start))
  for (const [at, group] of groups.entries()) {
    expect(await group.consume()).toEqual([])
    expect((await group.pop({ attemptId: 'first' })).receipts).toEqual(held[at]?.receipts)
    await held[at]?.ack()
    expect((await group.pop({ attemptId: 'first' })).bodies).toEqual([])
    expect(await group.consume()).toEqual(['a.1'])
  }
  expect(ledgers.flatMap((ledger) => ledger.discrepancies())).toEqual([])
})

test('gives the same keys to two concurrent requests of one attempt', async () => {
  const { topic, send } = await createParent()
  await send(['a.0', 'b.0', 'c.0'])
  const group = await createGroup(topic)
  await group.pop({ maxCount: 1 })
  const [first, second] = await Promise.all([1, 2].map(() => group.pop({ attemptId: 'twice', maxCount: 1 })))
  expect([first?.bodies.length, second?.receipts]).toEqual([1, first?.receipts])
})

test('resets the offset of one key, unless the group has none', async () => {
  const { topic, send } = await createParent()
  await send(['a.0', 'a.1', 'b.0'])
  const keyed = await createGroup(topic, {})
  await keyed.sync('add', ['a', 'b'])
  await keyed.consume()
  const reset = { group: keyed.group, topic: `%LMQ%$${topic}$a`, timestampMs: 0 }
  await call('resetOffsets', reset)
  expect(await keyed.consume()).toEqual(['a.0', 'a.1'])
  await call('resetOffsets', { ...reset, queueId: 0, queueOffset: 1 })
  expect(await keyed.consume()).toEqual(['a.1'])
  await expect(call('resetOffsets', { ...reset, group: (await createGroup(topic)).group })).rejects.toThrow('wildcard')
  await expect(call('resetOffsets', { ...reset, topic: `${reset.topic}@b` })).rejects.toThrow('must have')
  await expect(call('resetOffsets', { ...reset, topic: '%LMQ%$missing$a' })).rejects.toThrow('not exist')
})

test('counts only the unconsumed messages of a purge, and follows a reset and a recreated topic', async () => {
  const { topic, send } = await createParent()
  await send(['a.0', ...numbered('b', 5)])
  const group = await createGroup(topic)
  const subscribed = await createGroup(topic, {})
  await subscribed.sync('add', ['b'])
  await subscribed.consume()
  await group.pop({ maxCount: 1 })
  await group.consume()
  await call('resetOffsets', { ...group, timestampMs: 0, queueId: 0, queueOffset: 0 })
  await group.pop({ maxCount: 1 })
  expect(await group.consume()).toEqual(numbered('b', 5))
  // The offset of the second group is held by the first key, to which nobody in it has subscribed.
  await call('purgeTopic', { topic })
  const [storage] = await call('getTopicStorage', { topics: [topic] })
  expect(storage?.deleted).toMatchObject([{ messages: 1 }, { messages: 1 }])

  await call('deleteTopic', { topic })
  for (const budget of ['liteKeys', 'liteCursors', 'liteSubscriptions', 'offsets']) {
    expect(await rowsOf(budget, topic)).toEqual([])
  }
  await createParent({}, topic)
  await send(['b.new'])
  await subscribed.sync('add', ['b'])
  expect([await group.consume(), await subscribed.consume()]).toEqual([['b.new'], ['b.new']])
})

test.each([
  ['wildcard', WILDCARD],
  ['shared', {}],
])('waiting members of a %s group share a burst', async (_mode, attributes) => {
  const { topic, send } = await createParent()
  const group = await createGroup(topic, attributes)
  const clientIds = ['a', 'b', 'c', 'd']
  const keys = Array.from({ length: 20 }, (_, at) => `k${at}`)
  for (const clientId of clientIds) await group.sync('replace', keys, { clientId })
  await group.consume()
  const pops = clientIds.map((clientId) => group.pop({ clientId, waitMs: 30_000 }))
  await send(keys)
  expect((await Promise.all(pops)).map(({ bodies }) => bodies.length)).toEqual([5, 5, 5, 5])
})

test('applies the script filter of a group', async () => {
  const { topic, send } = await createParent()
  await send(numbered('a', 6))
  const group = await createGroup(topic)
  await call('setScriptFilter', {
    group: group.group,
    source: '(message) => message.body.endsWith("1") || message.body.endsWith("4")',
  })
  expect(await group.consume()).toEqual(['a.1', 'a.4'])
  expect(await rowsOf('liteKeys', topic)).toEqual([])
})

test('expires an idle key only when every group has consumed it', async () => {
  const { topic, send } = await createParent({ '+lite.topic.expiration': '1' })
  await send(['held.0', 'done.0', 'wanted.0'])
  const group = await createGroup(topic)
  const subscribed = await createGroup(topic, {})
  const held = await group.pop({ maxCount: 1, invisibleMs: 2 * HOUR_MS })
  await group.consume()
  await subscribed.sync('add', ['done'])
  await subscribed.consume()
  await subscribed.sync('add', ['wanted'])
  const count = async (): Promise<number> => (await call('getParentTopicInfo', { topic })).liteTopicCount
  skewMs += HOUR_MS
  await poll(count).toBe(2)
  await poll(() => rowsOf('offsets', 'done')).toEqual([])
  await held.ack()
  await poll(count).toBe(1)
  await send(['done.1'])
  expect((await subscribed.consume()).sort()).toEqual(['done.1', 'wanted.0'])
  expect(await group.consume()).toEqual(['done.1'])
})
