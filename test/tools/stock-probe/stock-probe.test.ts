/** The probe on a manual clock. `test/interop/scenarios/stock-probe.ts` checks it against the real Java client. */
import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { resolveAdminOptions } from '../../../src/client/core/options.ts'
import { present } from '../../../src/lib/assert.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { type StockGaps, StockProbe } from '../../../src/tools/stock-probe/probe.ts'
import { StockConsumer, StockProducer } from '../../../src/tools/stock-probe/stock-clients.ts'
import { stockCell, stockText } from '../../../src/tools/stock-probe/text.ts'
import { FakeCluster, type Fault } from '../../support/fake-broker.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'

const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
const { signal } = new AbortController()

async function setUp() {
  const fake = opened(await FakeCluster.start({ nodes: 2 }))
  fake.createTopic('T', 1)
  const clock = new ManualClock()
  const options = resolveAdminOptions({ namesrv: fake.namesrv, clock })
  const count = (code: number): number => fake.requests.filter((each) => each === code).length
  /** Runs the callbacks that deliver responses, but no timer. */
  const turns = setInterval(() => clock.turn(), 1)
  onTestFinished(() => clearInterval(turns))
  return { fake, clock, count, client: { options, topic: 'T', group: 'g', tag: 'probe' } }
}

const only =
  (code: number, outcome: ReturnType<Fault>): Fault =>
  (call) =>
    call.code === code ? outcome : undefined

async function startProducer() {
  const parts = await setUp()
  const producer = new StockProducer(parts.client)
  await opened(producer.instance).restartTimers()
  const send = (): Promise<boolean> => producer.send('broker-a').then(Boolean, () => false)
  expect(await send()).toBe(true)
  return { ...parts, send }
}

describe('the producer', () => {
  test('keeps sending to a dead leader until its route refresh after 30 s', async () => {
    const { fake, clock, send } = await startProducer()
    await fake.kill(present(fake.leader, 'a leader'))
    fake.leader = fake.nodes[1]
    clock.advance(29_999)
    expect([await send(), await send()]).toEqual([false, false])
    clock.advance(1)
    await until('a send succeeds', send)
  })

  test.each([
    ['SYSTEM_BUSY', 3],
    ['MESSAGE_ILLEGAL', 1],
    ['GO_AWAY', 6],
  ] as const)('after %s, makes %i requests in all', async (name, requests) => {
    const { fake, count, send } = await startProducer()
    fake.fault = only(RequestCode.SEND_MESSAGE_V2, { code: ResponseCode[name] })
    expect(await send()).toBe(false)
    expect(count(RequestCode.SEND_MESSAGE_V2)).toBe(1 + requests)
  })

  test('spends its whole timeout on a silent node, and then closes the connection', async () => {
    const { fake, clock, count, send } = await startProducer()
    fake.fault = only(RequestCode.SEND_MESSAGE_V2, 'silence')
    const sent = send()
    await until('the send arrives', () => count(RequestCode.SEND_MESSAGE_V2) === 2)
    clock.advance(3_200)
    expect(await sent).toBe(false)
    await until('the connection is closed', () => fake.connections().length === 0)
    expect(count(RequestCode.SEND_MESSAGE_V2)).toBe(2)
  })
})

test('the consumer waits 30 s for a silent node and a second after a failure, and commits nothing', async () => {
  const { fake, clock, count, client } = await setUp()
  const errorsMs: number[] = []
  let deliveries = 0
  const consumer = new StockConsumer({
    ...client,
    queues: [queue],
    onDelivery: () => deliveries++,
    onError: () => errorsMs.push(clock.monotonicMs()),
  })
  const end = new AbortController()
  onTestFinished(() => end.abort())
  await opened(consumer.instance).refreshRoute()
  fake.fault = only(RequestCode.PULL_MESSAGE, 'silence')
  void consumer.consume(queue, end.signal)
  await until('a pull arrives', () => count(RequestCode.PULL_MESSAGE) === 1)
  fake.fault = undefined
  fake.put('T', 0, 'waiting')
  const quiet = async (ms: number): Promise<void> => {
    clock.advance(ms)
    await delay(20)
    expect(deliveries).toBe(0)
  }
  await quiet(29_900)
  expect(errorsMs).toEqual([])
  clock.advance(300)
  await until('the pull times out', () => errorsMs.length === 1)
  await quiet(999)
  clock.advance(1)
  await until('the message is delivered', () => deliveries === 1)
  expect(fake.offsets.size).toBe(0)
})

async function startProbe(fault?: Fault) {
  const { fake, clock, count } = await setUp()
  fake.fault = fault
  const access = { namesrv: fake.namesrv }
  const probe = new StockProbe({
    clock,
    access,
    topic: 'T',
    queues: [queue],
    broker: 'broker-a',
    group: 'g',
    run: 'r',
  })
  onTestFinished(() => void probe.stop())
  const advanceUntil = async (isDone: () => boolean): Promise<void> => {
    for (; !isDone(); await delay(2)) clock.advance(25)
  }
  /** Resolves with the time for which the probe prolongs a fault. */
  const heldMs = async (): Promise<number> => {
    const startMs = clock.monotonicMs()
    let isDone = false
    void probe.beforeHealing(signal).then(() => {
      isDone = true
    })
    await advanceUntil(() => isDone)
    return clock.monotonicMs() - startMs
  }
  await advanceUntil(() => (fault === undefined ? probe.hasWorked : count(RequestCode.SEND_MESSAGE_V2) > 5))
  await probe.beforeFault()
  return { fake, probe, heldMs }
}

describe('the probe', () => {
  test('prolongs a fault by 10 s at most, and marks the gap of a client that is still out', async () => {
    const { fake, probe, heldMs } = await startProbe()
    fake.fault = only(RequestCode.SEND_MESSAGE_V2, { code: ResponseCode.SYSTEM_BUSY })
    const held = (await heldMs()) + (await heldMs())
    expect(held).toBeGreaterThan(10_000)
    expect(held).toBeLessThan(20_500)
    const [gaps] = probe.stop().periods
    expect(gaps).toMatchObject({ isLowerBound: true, needsRouteRefresh: false })
    expect(gaps?.sendGapMs).toBeGreaterThan(10_000)
    expect(gaps?.failedSends).toBeGreaterThan(0)
  })

  test('reports why it never worked, and then prolongs nothing', async () => {
    const refusal = { code: ResponseCode.NO_PERMISSION, remark: 'denied' }
    const { probe, heldMs } = await startProbe(only(RequestCode.SEND_MESSAGE_V2, refusal))
    expect(await heldMs()).toBeLessThan(100)
    const report = probe.stop()
    expect(report.periods).toEqual([null])
    expect(stockText(report)).toContain('not measured')
  })
})

test('a gap that a short fault has cut short is never stated as the outage', () => {
  const gaps: StockGaps = {
    sendGapMs: 3_100,
    deliveryGapMs: 4_000,
    failedSends: 60,
    isLowerBound: true,
    needsRouteRefresh: true,
  }
  const behindBalancer = { ...gaps, needsRouteRefresh: false }
  expect([gaps, behindBalancer, { ...behindBalancer, isLowerBound: false }, null].map(stockCell)).toEqual([
    '≥ 3.1 s / 4.0 s, up to 30 s',
    '≥ 3.1 s / 4.0 s',
    '3.1 s / 4.0 s',
    '–',
  ])
  expect(stockText({ periods: [gaps], error: null })).toMatch(/out for up to 30 s .*stableAddress/)
  expect(stockText({ periods: [behindBalancer], error: null })).toContain('can be longer')
})
