/** Which consumer gets which message. The consumers behave like links of the AMQP gateway. */
import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { destinationCommands } from '../../../../src/broker/extensions/jms/destinations-table.ts'
import type { Outcome } from '../../../../src/broker/extensions/jms/shapes.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { decodeRecord } from '../../../../src/message/record.ts'
import { callAsync, type OperationName, type RequestOf } from '../../../../testkit/operations.ts'
import { createHarness } from '../../../gateway/remoting/bindings/harness.ts'
import { wait } from '../../../gateway/remoting/bindings/topic-harness.ts'

const topic = 'jobs'
const group = 'JMS_Q_jobs'
const lease = 'l'.repeat(16)
const context = {
  principal: { username: '' },
  session: Object.assign(new ForwardedSession('127.0.0.1', 1), { isForwarded: false }),
}
const numbers = (count: number, from = 0): number[] => Array.from({ length: count }, (_, at) => from + at)
const inGroup = (id: number | string): string => `JMSXGroupID\u0001${id}\u0002`
const coloured = (isRed: boolean): string => `colour\u0001${isRed ? 'red' : 'blue'}\u0002`

async function setUp() {
  const harness = createHarness()
  const call = <Name extends OperationName>(name: Name, request: RequestOf<Name>) =>
    callAsync(harness.broker, name, context, request)
  await call('openDestination', { topic, toSend: true })
  await call('openLease', { lease, clientId: '', replaces: false, durationMs: 600_000, waitedMs: 0 })
  let opened = 0
  let sent = 0

  /** The body of each message is its queueOffset. */
  async function send(count: number, propertiesOf: (offset: number) => string = () => ''): Promise<void> {
    const first = sent
    sent += count
    const messages = numbers(count, first).map((at) => ({
      flag: 0,
      body: Buffer.from(`${at}`),
      properties: propertiesOf(at),
    }))
    await call('send', { topic, queueId: 0, body: encodeBatch(messages), isBatch: true, bornMs: 0 })
  }

  async function open({ selector = '', credit = 1_000, isRunning = true } = {}) {
    const consumer = `consumer-${++opened}`.padEnd(16, '_')
    const definition = {
      kind: 'queue',
      topic,
      address: topic,
      name: '',
      isShared: true,
      selector,
      excludedOrigin: '',
    } as const
    await call('openConsumer', { lease, consumer, definition, waitedMs: 0 })
    const attempts = new Map<number, number>()
    let attempt = 0
    let received = 0
    const take = async (isDraining = false) => {
      const maxCount = Math.min(credit, 256)
      const { messages, hasMore } = await call('takeDeliveries', {
        consumer,
        topic,
        attempt: ++attempt,
        received,
        maxCount,
        isDraining,
      })
      if (messages.length > 0) received = attempt
      credit -= messages.length
      for (const { record } of messages) attempts.set(Number(String(decodeRecord(record, 0).body)), attempt)
      return hasMore
    }
    const awaitTurn = () => call('awaitDeliveries', { consumer, topic, received, waitMs: 10_000 })
    const run = async (): Promise<void> => {
      for (;;) {
        if (credit === 0) return
        if (!(await take())) while (!(await awaitTurn()));
      }
    }
    // It ends with an error when the consumer is closed.
    if (isRunning) run().catch(() => undefined)
    await harness.turn(5)
    const settle = (offsets: readonly number[], outcome: Outcome) =>
      call('settleDeliveries', {
        settlements: offsets.map((queueOffset) => ({
          consumer,
          topic,
          queueId: 0,
          queueOffset,
          attempt: attempts.get(queueOffset) ?? 0,
          outcome,
        })),
      })
    return {
      consumer,
      take,
      awaitTurn,
      settle,
      got: () => [...attempts.keys()],
      close: () => call('closeConsumer', { consumer }),
    }
  }

  async function openAll(count: number, options?: Parameters<typeof open>[0]) {
    const all = []
    for (let at = 0; at < count; at++) all.push(await open(options))
    return all
  }

  return { harness, send, open, openAll, settled: () => harness.turn(200) }
}

const counts = (consumers: readonly { got(): number[] }[]): number[] => consumers.map((one) => one.got().length)

test.each([
  ['at once', [200]],
  ['in uneven batches', [1, 7, 130, 2, 60]],
  ['one by one', Array.from({ length: 200 }, () => 1)],
])('four idle consumers each get 50 of 200 messages that arrive %s', async (_name, batches) => {
  const { harness, send, openAll, settled } = await setUp()
  const consumers = await openAll(4)
  for (const count of batches) {
    await send(count)
    await harness.turn(count === 1 ? 20 : 1)
  }
  await settled()
  expect(counts(consumers)).toEqual([50, 50, 50, 50])
  for (const { got } of consumers) expect(got()).toEqual(got().toSorted((a, b) => a - b))
})

test('a consumer that has worked off a backlog alone still gets its share of the next burst', async () => {
  const { send, open, settled } = await setUp()
  await send(600)
  const first = await open()
  await settled()
  const second = await open()
  await send(100)
  await settled()
  expect(counts([first, second])).toEqual([650, 50])
})

test('consumers with the same selector share its matches, and little credit holds up nobody', async () => {
  const { send, open, openAll, settled } = await setUp()
  const selector = "colour = 'red'"
  const consumers = [await open({ selector, credit: 2 }), ...(await openAll(2, { selector }))]
  await send(400, (at) => coloured(at < 62))
  await settled()
  expect(counts(consumers)).toEqual([2, 30, 30])
})

test('the share of a consumer that never takes goes to the others, at once if they drain', async () => {
  const { harness, send, open, settled } = await setUp()
  const absent = await open({ isRunning: false })
  void absent.awaitTurn()
  const active = await open()
  await send(10)
  await settled()
  expect(counts([active])).toEqual([5])
  const polling = await open({ isRunning: false, credit: 1 })
  await polling.take(true)
  await wait(harness, 600)
  expect(counts([active, polling])).toEqual([9, 1])
})

test('spreads message groups over the consumers, and keeps each with one of them, in order', async () => {
  const { send, openAll, settled } = await setUp()
  const consumers = await openAll(4)
  for (const count of [400, 3, 397]) {
    await send(count, (at) => inGroup(at % 8))
    await settled()
    for (const { got, settle } of consumers) await settle(got(), 'accept')
  }
  for (const { got } of consumers) {
    const groups = new Set(got().map((at) => at % 8))
    expect([groups.size, got()]).toEqual([2, numbers(800).filter((at) => groups.has(at % 8))])
  }
})

test('a message group waits for its owner, also after a snapshot, and moves in order when the owner closes', async () => {
  const { harness, send, open, settled } = await setUp()
  const owner = await open({ credit: 2, isRunning: false })
  await send(5, () => inGroup('a'))
  await owner.take()
  await owner.settle([0], 'accept')
  harness.jmsTable.load(structuredClone([...harness.jmsTable.rows()]))
  const other = await open()
  await send(2, (at) => inGroup(at === 5 ? 'b' : 'a'))
  await settled()
  expect(other.got()).toEqual([5])
  await owner.close()
  await settled()
  expect(other.got()).toEqual([5, 1, 2, 3, 4, 6])
  await other.close()
  expect(harness.jmsTable.messageGroups.rows.size).toBe(0)
})

test("a message that its group's owner refuses goes to another consumer", async () => {
  const { send, open, settled } = await setUp()
  const owner = await open()
  await send(1, () => inGroup('a'))
  await settled()
  const other = await open()
  await owner.settle([0], 'refuse')
  await send(1, () => inGroup('a'))
  await settled()
  expect([owner.got(), other.got()]).toEqual([[0, 1], [0]])
})

test('forgets the oldest message groups, but none with an unacknowledged message', async () => {
  const { harness, send, open, settled } = await setUp()
  const owner = await open({ credit: 6_000, isRunning: false })
  for (let from = 0; from < 6_000; from += 250) {
    await send(250, inGroup)
    await owner.take()
    await owner.settle(numbers(250, from).filter(Boolean), 'accept')
  }
  expect(harness.jmsTable.messageGroups.rows.get(group)?.owners.size).toBeLessThan(5_120)
  const other = await open()
  await send(3, (at) => inGroup([0, 5_999, 1][at - 6_000] ?? ''))
  await settled()
  expect(other.got()).toEqual([6_002])
})

test('a selector gets its message after passing over 150,000 others, which remain available', async () => {
  const { harness, send, open, settled } = await setUp()
  const red = await open({ selector: "colour = 'red'", isRunning: false })
  await send(1, () => coloured(false))
  // Stands for the messages that the harness could not store quickly.
  const stored = harness.log.queues.get(`${topic}@0`) ?? []
  while (stored.length < 150_000) stored.push(...stored.slice(0, Math.min(10_000, 150_000 - stored.length)))
  const queues = [{ topic, queueId: 0, from: -1, next: 150_000, taken: [], passed: numbers(150_000), dropped: [] }]
  await harness.proposals.command(destinationCommands.take({ consumer: red.consumer, attempt: 0, received: 0, queues }))
  const { backlogs } = harness.jmsTable
  backlogs.get({ topic, group, queueId: 0 })?.scanned.set(red.consumer, 150_000)
  await send(1, () => coloured(true))
  await red.take()
  const any = await open({ credit: 1 })
  await settled()
  expect([red.got(), any.got(), backlogs.full()]).toEqual([[1], [0], []])
  expect(backlogs.rows.bytesAt(`${topic}@${group}@0`)).toBeLessThan(150_000)
})
