/** Quotas on a single node with a manual clock. */
import { describe, expect, test } from 'vitest'
import type { RequestContext } from '../../../../src/broker/foundation/api/context.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { DeliveryThrottle } from '../../../../src/broker/foundation/quotas/delivery-throttle.ts'
import { Meters } from '../../../../src/broker/foundation/quotas/meters.ts'
import { QuotaTable } from '../../../../src/broker/foundation/quotas/quota-table.ts'
import { WAITING_BYTES_MAX } from '../../../../src/broker/foundation/quotas/write-throttle.ts'
import type { QuotaChange } from '../../../../src/domain/contracts/quotas.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { operations } from '../../../../testkit/operations.ts'
import { TestSession } from '../../../gateway/contract/drivers.ts'
import { createHarness, pullHeader, sendHeader, type TestReply } from '../../../gateway/remoting/bindings/harness.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

function clientAt(remoteHost: string, remotePort = 1): RequestContext & { readonly session: TestSession } {
  const session = Object.assign(new TestSession(), {
    remoteHost,
    remotePort,
    remoteAddress: `${remoteHost}:${remotePort}`,
  })
  return { principal: { username: '' }, session }
}

async function setUp(...quotas: readonly QuotaChange[]) {
  const harness = createHarness({ options: { maxHeldPulls: 100, popInflightMessageThreshold: 10_000 } })
  for (const topic of ['T', 'U']) {
    harness.topics.apply('create', [topicConfig(topic, { readQueueNums: 2, writeQueueNums: 2 })], { timestampMs: 1 })
  }
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  const setQuota = (quota: QuotaChange) => harness.sendRequest(RaftmqCode.SET_QUOTA, quota)
  for (const quota of quotas) expect((await setQuota(quota)).code).toBe(ResponseCode.SUCCESS)
  /** The queue offset or the error code of each send, in the order of the calls. */
  const outcomes: (number | string | undefined)[] = []
  const first: RequestContext = clientAt('10.0.0.1')
  return {
    harness,
    outcomes,
    setQuota,
    stored: () => outcomes.filter((outcome) => typeof outcome === 'number'),
    send(this: void, count: number, { topic = 'T', bytes = 1, queueId = 0, context = first } = {}): void {
      for (let left = count; left > 0; left--) {
        const at = outcomes.push(undefined) - 1
        harness.broker.call(
          operations.send,
          context,
          { topic, queueId, body: Buffer.alloc(bytes), bornMs: 1 },
          (...outcome) => {
            outcomes[at] = outcome[0] === undefined ? outcome[1].queueOffset : errorCode(outcome[0])
          },
        )
      }
    },
    async pass(this: void, ms: number, each = (): void => {}): Promise<void> {
      await harness.turn()
      for (let passed = 0; passed < ms; passed += 50) {
        each()
        harness.clock.advance(50)
        await harness.turn()
      }
    },
  }
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at)

describe('the quota table', () => {
  test('falls back to the default for each limit, and keeps the limits that a change omits', () => {
    const table = new QuotaTable()
    table.apply('set', [{ type: 'user', name: '*', messagesPerSecond: 10, connections: 3 }])
    table.apply('set', [{ type: 'user', name: 'a', messagesPerSecond: 'unlimited' }])
    table.apply('set', [{ type: 'user', name: 'a', bytesPerSecond: 7 }])
    const copy = new QuotaTable()
    copy.load(table.rows())
    const limits = (['messagesPerSecond', 'bytesPerSecond', 'connections'] as const).map((limit) =>
      copy.limitOf('user', 'a', limit),
    )
    expect(limits).toEqual([Infinity, 7, 3])
    copy.apply('set', [{ type: 'user', name: 'a', messagesPerSecond: 'default', bytesPerSecond: 'default' }])
    expect([copy.limitOf('user', 'a', 'messagesPerSecond'), copy.limitOf('topic', 'a', 'connections')]).toEqual([
      10,
      Infinity,
    ])
    expect(copy.page('', 10).quotas).toHaveLength(1)
  })

  test('lists every quota once, although quotas are deleted between pages', () => {
    const table = new QuotaTable()
    for (const name of ['d', 'a', 'c', 'b', 'e']) table.apply('set', [{ type: 'topic', name, connections: 1 }])
    const { next = '' } = table.page('', 2)
    table.apply('delete', [{ type: 'topic', name: 'b' }])
    expect(table.page(next, 3)).toMatchObject({
      quotas: [{ name: 'c' }, { name: 'd' }, { name: 'e' }],
      next: undefined,
    })
  })

  test.each([
    { type: 'user', name: 'a' },
    { type: 'user', name: '', connections: 1 },
    { type: 'user', name: 'a', connections: 0 },
    { type: 'topic', name: 'a b', connections: 1 },
    { type: 'group', name: 'a', connections: 1 },
    { type: 'cluster', name: 'a', connections: 1 },
  ])('rejects %j', async (fields) => {
    const { code } = await createHarness().sendRequest(RaftmqCode.SET_QUOTA, fields)
    expect(code).not.toBe(ResponseCode.SUCCESS)
  })
})

describe('sends', () => {
  test.each(['user', 'topic'] as const)('above a %s quota are delayed in order, and then rejected', async (type) => {
    const { send, pass, outcomes, stored, harness } = await setUp({ type, name: '*', messagesPerSecond: 10 })
    send(25)
    await pass(0)
    expect([stored().length, outcomes.slice(21)]).toEqual([10, Array(4).fill('BROKER_BUSY')])
    await pass(500)
    expect(stored()).toEqual(upTo(15))
    await pass(500)
    expect(stored()).toEqual(upTo(21))
    expect(harness.meters.throttled()).toMatchObject([{ type, delays: 11, rejections: 4 }])
  })

  test('of a flood are stored at the rate of the quota, and other users and topics do not wait', async () => {
    const { send, pass, outcomes, stored } = await setUp({ type: 'user', name: '10.0.0.1', messagesPerSecond: 100 })
    await pass(5_000, () => send(20))
    expect(stored().length).toBeGreaterThan(580)
    expect(stored().length).toBeLessThan(605)
    send(1, { topic: 'U', context: clientAt('10.0.0.2') })
    await pass(0)
    expect(outcomes.at(-1)).toBe(0)
  })

  test('to another topic do not wait behind those of the same connection', async () => {
    const { send, pass, outcomes } = await setUp({ type: 'topic', name: 'T', messagesPerSecond: 1 })
    send(5)
    send(1, { topic: 'U' })
    await pass(0)
    expect(outcomes.at(-1)).toBe(0)
  })

  test('larger than a second of quota are stored, and paid off afterwards', async () => {
    const { send, pass, outcomes } = await setUp({ type: 'topic', name: 'T', bytesPerSecond: 1_000 })
    send(1, { bytes: 5_000 })
    await pass(1_000)
    send(1)
    await pass(3_500)
    send(1)
    await pass(0)
    expect(outcomes).toEqual([0, 'BROKER_BUSY', 1])
  })

  test('do not overtake waiting or rejected ones when the quota is raised', async () => {
    const { send, pass, outcomes, setQuota } = await setUp({ type: 'topic', name: 'T', messagesPerSecond: 1 })
    send(2)
    await setQuota({ type: 'topic', name: 'T', messagesPerSecond: 'default' })
    send(1)
    await pass(1_000)
    expect(outcomes).toEqual([0, 1, 2])
    await setQuota({ type: 'topic', name: 'T', messagesPerSecond: 1 })
    send(4)
    await setQuota({ type: 'topic', name: 'T', messagesPerSecond: 'default' })
    send(1)
    expect(outcomes.slice(-2)).toEqual(['BROKER_BUSY', 'BROKER_BUSY'])
  })

  test('that are one-way wait for as long as it takes', async () => {
    const { harness, pass } = await setUp({ type: 'topic', name: 'T', messagesPerSecond: 10 })
    for (const at of upTo(60)) harness.send(RequestCode.SEND_MESSAGE, sendHeader('T'), String(at), { oneway: true })
    await pass(3_000)
    expect(harness.store.queueBounds('T', 0)?.max).toBeLessThanOrEqual(41)
    await pass(2_500)
    const pulls = [0, 32].map((queueOffset) =>
      harness.sendRequest(RequestCode.PULL_MESSAGE, pullHeader('T', { queueOffset })),
    )
    const records = (await Promise.all(pulls)).flatMap(({ bytes }) => decodeRecords(bytes))
    expect(records.map(({ body }) => Number(body.toString()))).toEqual(upTo(60))
  })

  test('wait for at most half of the time that their caller has', async () => {
    const { send, pass, outcomes, harness } = await setUp({ type: 'topic', name: 'T', messagesPerSecond: 1 })
    send(3, { context: { ...clientAt('10.0.0.1'), deadlineMs: harness.clock.monotonicMs() + 200 } })
    await pass(100)
    expect(outcomes).toEqual([0, 1, 'BROKER_BUSY'])
  })

  test('that wait take bounded memory, and leave some to other users', async () => {
    const { send, outcomes } = await setUp({ type: 'user', name: '*', messagesPerSecond: 20 })
    send(40, { bytes: 2 ** 20 })
    const waiting = outcomes.slice(20).filter((outcome) => outcome === undefined).length
    expect(waiting * 2 ** 20).toBeLessThan(WAITING_BYTES_MAX)
    send(22, { context: clientAt('10.0.0.2') })
    expect(outcomes.at(-1)).toBeUndefined()
  })

  test('are not stored in a topic that was deleted while they waited', async () => {
    const { send, pass, outcomes, harness } = await setUp({ type: 'topic', name: 'T', messagesPerSecond: 1 })
    send(2)
    await harness.sendRequest(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: 'T' })
    await pass(1_000)
    expect(outcomes).toEqual([0, 'BROKER_BUSY'])
  })

  test('from more connections than a topic allows are rejected until one closes or is idle', async () => {
    const { send, pass, outcomes } = await setUp({ type: 'topic', name: 'T', connections: 2 })
    const a = clientAt('10.0.0.1', 1)
    const b = clientAt('10.0.0.1', 2)
    const c = clientAt('10.0.0.2', 1)
    for (const context of [a, b, c, a]) send(1, { context })
    a.session.close()
    await pass(100)
    for (const context of [c, clientAt('10.0.0.3')]) send(1, { context })
    await pass(10_000)
    send(1, { context: clientAt('10.0.0.3') })
    await pass(0)
    expect(outcomes).toEqual([0, 1, 'BROKER_BUSY', 2, 3, 'BROKER_BUSY', 4])
  })
})

describe('deliveries', () => {
  const POP = { consumerGroup: 'CG', topic: 'T', queueId: -1, maxMsgNums: 32, invisibleTime: 600_000, initMode: 0 }

  test.each([
    ['pull', { messagesPerSecond: 10 }],
    ['pull', { bytesPerSecond: 10_000 }],
    ['pop', { messagesPerSecond: 10 }],
    ['pop', { bytesPerSecond: 10_000 }],
  ])('by %s follow a quota of %j, without empty responses or a starved queue', async (kind, limits) => {
    const { harness, send, pass } = await setUp({ type: 'group', name: 'CG', ...limits })
    for (const queueId of [0, 1]) send(100, { queueId, bytes: 900 })
    await pass(0)
    const consumers = [0, 1].map((queueId) => ({ queueId, count: 0, replies: undefined as TestReply[] | undefined }))
    await pass(5_000, () => {
      for (const consumer of consumers) {
        const { queueId, replies } = consumer
        if (replies?.length === 0) continue
        expect(replies?.[0]?.code ?? ResponseCode.SUCCESS).toBe(ResponseCode.SUCCESS)
        consumer.count += decodeRecords(replies?.[0]?.bytes ?? Buffer.alloc(0)).length
        consumer.replies =
          kind === 'pull'
            ? harness.send(RequestCode.PULL_MESSAGE, pullHeader('T', { queueId, queueOffset: consumer.count }))
            : harness.send(RequestCode.POP_MESSAGE, {
                ...POP,
                queueId,
                pollTime: 15_000,
                bornTime: harness.clock.nowMs(),
              })
      }
    })
    const [first = 0, second = 0] = consumers.map(({ count }) => count)
    expect(first + second).toBeGreaterThan(45)
    expect(first + second).toBeLessThan(65)
    expect(Math.min(first, second)).toBeGreaterThan(10)
  })

  test('a throttled pull without long polling is busy, not at the end of its queue', async () => {
    const { harness, send, pass } = await setUp({ type: 'group', name: '*', bytesPerSecond: 100 })
    send(2, { bytes: 1_000 })
    await pass(0)
    const pull = (queueOffset: number) =>
      harness.send(RequestCode.PULL_MESSAGE, pullHeader('T', { queueOffset, sysFlag: 4 }))
    const replies = [pull(0), pull(1), pull(2)]
    await pass(1_250)
    const { SUCCESS, SYSTEM_BUSY, PULL_NOT_FOUND } = ResponseCode
    expect(replies.map(([reply]) => reply?.code)).toEqual([SUCCESS, SYSTEM_BUSY, PULL_NOT_FOUND])
  })

  test('a group that reads from three nodes gets its rate once', () => {
    const clock = new ManualClock()
    const table = new QuotaTable()
    table.apply('set', [{ type: 'group', name: 'g', messagesPerSecond: 100 }])
    const handlers = new Map<string, (from: string, meta: unknown) => unknown>()
    const ids = ['a', 'b', 'c']
    const nodes = ids.map(
      (id) =>
        new DeliveryThrottle(
          fakeDeps({
            clock,
            meters: new Meters(table),
            peers: {
              ids: ids.filter((other) => other !== id),
              handle: (_method, handler) =>
                handlers.set(id, (from, meta) => handler(from, meta, Buffer.alloc(0), { isClosed: false })),
              sendRequest(to, { meta }) {
                handlers.get(to)?.(id, meta)
                return Promise.resolve({ meta: null, payload: Buffer.alloc(0) })
              },
            },
          }),
        ),
    )
    let delivered = 0
    for (let ms = 0; ms < 20_000; ms += 10) {
      for (const grant of nodes.map((node) => node.grant('g', 32))) {
        delivered += grant?.messages ?? 0
        grant?.settle({ count: grant.messages, bytes: 1 })
      }
      clock.advance(10)
    }
    expect(delivered).toBeGreaterThan(1_950)
    expect(delivered).toBeLessThan(2_300)
  })
})
