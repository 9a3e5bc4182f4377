/**
 * How a gateway keeps the messages of a push consumer invisible, and what it reports about those that block a FIFO
 * queue.
 */
import { expect, test } from 'vitest'
import { grpcOptions } from '../../../src/broker/foundation/config/options-grpc.ts'
import { consumeHandlers } from '../../../src/gateway/grpc/consume.ts'
import { receiveHandlers } from '../../../src/gateway/grpc/receive.ts'
import { Renewals } from '../../../src/gateway/grpc/renewals.ts'
import { brokerError } from '../../../src/broker/foundation/common/errors.ts'
import { recordLength, writeRecord } from '../../../src/message/record-writer.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { standaloneBudgets } from '../../../src/broker/foundation/limits/registries.ts'
import { Recipients } from '../../../src/gateway/grpc/recipients.ts'
import type { CallContext } from '../../../src/gateway/grpc/context.ts'
import type { PopRecipient } from '../../../src/broker/foundation/api/shapes.ts'

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fakes have only what a receive uses
const fake = (value: object): never => value as never

function record(): Buffer {
  const host = { ip: Buffer.alloc(4), port: 1 }
  const head = { topic: 'T', queueId: 0, flag: 0, sysFlag: 0, bornTimestampMs: 1, bornHost: host, storeHost: host }
  const rest = { reconsumeTimes: 0, preparedTransactionOffset: 0, body: Buffer.from('x'), properties: Buffer.alloc(0) }
  const bytes = Buffer.alloc(recordLength({ ...head, ...rest }))
  writeRecord({ ...head, ...rest }, bytes, 0, { queueOffset: 0, offset: 0, storeTimestampMs: 1 })
  return bytes
}

/** Receives one message. `calls` lists the broker operations and their invisible durations. */
async function received({
  ordered = true,
  autoRenew = true,
  failedReports = 0,
  registration = {},
  members = ['other'],
  batchSize = 1,
} = {}) {
  const clock = new ManualClock()
  const calls: string[] = []
  let holder: PopRecipient | undefined
  /** The latest report. */
  const report: string[] = []
  const named = (id: string): string => (id === holder?.response ? 'response' : 'consumer')
  let waitMs: number | undefined
  let pop: object | undefined
  const call = (
    { name }: { name: string },
    _context: unknown,
    request: { invisibleMs?: number; waitMs?: number; holder?: PopRecipient; alive?: string[]; received?: string[] },
    done: (...outcome: unknown[]) => void,
  ) => {
    if (request.alive !== undefined) {
      report.splice(
        0,
        Infinity,
        ...request.alive.map(named),
        ...(request.received ?? []).map((id) => `received ${named(id)}`),
      )
      return done(failedReports-- > 0 ? brokerError('BROKER_NOT_LEADER', 'no leader') : undefined)
    }
    if (name === 'listConsumerIds') return done(undefined, members)
    calls.push(`${name} ${request.invisibleMs ?? ''}`.trim())
    waitMs ??= request.waitMs
    pop ??= request
    holder ??= request.holder
    const queues = [{ topic: 'T', queueId: 0, start: 0, offsets: [0] }]
    done(undefined, name === 'pop' ? { outcome: 'found', popTimeMs: clock.nowMs(), queues, slices: [record()] } : {})
  }
  const options = Object.fromEntries(Object.entries(grpcOptions).map(([name, spec]) => [name, spec.default]))
  const deps = {
    budgets: standaloneBudgets(),
    clock,
    options,
    cluster: { broker: () => ({ call }), cachedRoute: () => undefined },
  }
  const renewals = opened(new Renewals(fake(deps)))
  const metadata = {
    route: () => ({ brokerDatas: [{ brokerName: 'b' }], queueDatas: [{ brokerName: 'b', perm: 6, readQueueNums: 1 }] }),
    group: () => ({ consumeEnable: true, consumeMessageOrderly: ordered, retryMaxTimes: 16, attributes: {} }),
    checkBroker: () => {},
  }
  const recipients = opened(new Recipients(fake(deps)))
  const client = { closed: false, isConnected: true, hasStopped: false }
  const arrival = Promise.withResolvers<boolean>()
  const clients = { touch: () => client, find: () => ({ registration }), learnConsumer: () => {} }
  const shared = { ...deps, renewals, recipients, metadata, clients }
  const handlers = { ...receiveHandlers(fake(shared)), ...consumeHandlers(fake(shared)) }
  const rpc = { remainingMs: 30_000, headers: {}, onClose: () => {}, onSent() {}, isReceived: () => arrival.promise }
  const context: CallContext = fake({
    call: rpc,
    clientId: 'own',
    session: { remoteHost: '127.0.0.1' },
    principal: { username: '' },
    deadlineMs: Infinity,
  })
  const subscription = { topic: { name: 'T' }, group: { name: 'G' } }
  const request = {
    ...subscription,
    messageQueue: subscription,
    autoRenew,
    batchSize,
    invisibleDuration: { seconds: 30, nanos: 0 },
  }
  const [, receiptHandle = ''] =
    /"receiptHandle":"(.*?)"/.exec(JSON.stringify(await handlers.ReceiveMessage(fake(request), context))) ?? []
  return {
    calls,
    waitMs,
    pop,
    report,
    client,
    arrival,
    ack: () => handlers.AckMessage(fake({ ...subscription, entries: [{ receiptHandle }] }), context),
    advance: async (ms: number) => {
      clock.advance(ms)
      await new Promise(setImmediate)
    },
  }
}

test.each([
  [{ ordered: false, batchSize: 1_000 }, 32, 256],
  [{ ordered: false, batchSize: 10 }, 10, 10],
  [{ ordered: false, batchSize: 100, autoRenew: false }, 32, undefined],
  [{ ordered: true, batchSize: 100 }, 32, undefined],
])(
  'prefetches only for an unordered push consumer, within its count: %j',
  async (options, maxCount, prefetchMaxCount) => {
    expect((await received(options)).pop).toMatchObject({ maxCount, prefetchMaxCount })
  },
)

test('reports a response until it has arrived, confirms that through an election, and reports the consumer until it closes', async () => {
  const { calls, report, client, arrival, advance } = await received({ failedReports: 3 })
  await advance(200)
  expect(report).toEqual(['consumer', 'response'])
  arrival.resolve(true)
  for (const ms of [0, 200, 200]) await advance(ms)
  expect(report).toEqual(['consumer', 'received response'])
  await advance(50_000)
  expect([report.splice(0), calls]).toEqual([['consumer'], ['pop 60000', 'changeInvisibility 60000']])
  client.closed = true
  await advance(200)
  expect(report).toEqual([])
})

test('stops reporting and renewing a response that may be lost, once its connection has closed', async () => {
  const { calls, report, arrival, advance } = await received()
  for (const ms of [20, 10_000]) await advance(ms)
  expect(report).toEqual(['consumer', 'response'])
  arrival.resolve(false)
  for (const ms of [0, 60_000]) await advance(ms)
  expect([report, calls]).toEqual([['consumer'], ['pop 60000']])
})

test('a prompt acknowledgement needs neither a confirmation nor a renewal', async () => {
  const { calls, report, arrival, ack, advance } = await received()
  arrival.resolve(true)
  await ack()
  for (const ms of [20, 60_000]) await advance(ms)
  expect([report, calls]).toEqual([['consumer'], ['pop 60000', 'ackBatch']])
})

test('neither reports nor renews for a FIFO consumer without a connection', async () => {
  const { calls, report, client, arrival, advance } = await received()
  arrival.resolve(true)
  client.isConnected = false
  for (const ms of [20, 0]) await advance(ms)
  report.length = 0
  await advance(60_000)
  expect([report, calls]).toEqual([[], ['pop 60000']])
})

const RELEASED = ['changeInvisibility 1000']

test.each([
  ['releases unordered messages if it has left its group', { ordered: false }, false, RELEASED],
  ['keeps unordered messages if another gateway serves it', { ordered: false, members: ['own'] }, false, []],
  ['keeps FIFO messages, whose handler may still run', {}, false, []],
  ['releases FIFO messages if it has stopped', { members: ['own'] }, true, RELEASED],
])('for a consumer that has gone, the gateway %s', async (_title, settings, hasStopped, expected) => {
  const { calls, client, advance } = await received(settings)
  Object.assign(client, { closed: true, hasStopped })
  for (const ms of [1_000, 60_000]) await advance(ms)
  expect(calls).toEqual(['pop 60000', ...expected])
})

test.each([
  [{ ordered: false }, 'pop 60000'],
  [{ autoRenew: false }, 'pop 30000'],
])('a receive with %o has no holder', async (settings, expected) => {
  const { calls, report, advance } = await received(settings)
  await advance(2_000)
  expect([calls, report]).toEqual([[expected], []])
})

test.each([
  [24_000, 18_000],
  [58_000, 5_000],
  [3_000, 20_000],
])(
  'without a polling time, a request timeout of %i ms leaves %i of 30,000 ms to poll',
  async (requestTimeoutMs, ms) => {
    expect((await received({ registration: { requestTimeoutMs } })).waitMs).toBe(ms)
  },
)
