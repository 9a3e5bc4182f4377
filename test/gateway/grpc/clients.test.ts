/** What a gateway learns about a client from its calls, and how long it keeps the client. */
import { expect, test } from 'vitest'
import type { ClientSession } from '../../../src/broker/foundation/api/context.ts'
import type { Heartbeat } from '../../../src/broker/foundation/api/shapes.ts'
import { standaloneBudgets } from '../../../src/broker/foundation/limits/registries.ts'
import { Clients } from '../../../src/gateway/grpc/clients.ts'
import { consumeHandlers } from '../../../src/gateway/grpc/consume.ts'
import type { CallContext } from '../../../src/gateway/grpc/context.ts'
import { Session } from '../../../src/gateway/routing/session.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fakes have only what `Clients` uses
const fake = (value: object): never => value as never

const FIFO = { group: 'G', isPush: true, isLite: false, isOrdered: true }
const to = (topic: string, expression = '*', type = 'TAG') => ({ ...FIFO, subscription: { topic, type, expression } })
const route = async () => ({ queueDatas: [{ brokerName: 'b' }] })
const connection = (): Session => new Session({ remoteHost: '192.0.2.1', remotePort: 1 })

function caller(clientId = 'own', session = connection(), username = '') {
  const call = Object.assign(connection(), { headers: {} })
  const context: CallContext = fake({ clientId, session, call, principal: { username } })
  return { context, session, call }
}

function gateway() {
  const clock = new ManualClock()
  const heartbeats: (Heartbeat & { readonly session: ClientSession })[] = []
  const operations: string[] = []
  const reported: string[] = []
  const call = ({ name }: { name: string }, { session }: CallContext, request: Heartbeat, done: () => void) => {
    if (name === 'heartbeat') heartbeats.push({ session, ...request })
    else operations.push(name)
    done()
  }
  const deps = {
    clock,
    budgets: standaloneBudgets(),
    options: { defaultInvisibleTimeMills: 60_000 },
    cluster: { route, cachedRoute: () => undefined, broker: () => ({ call }) },
    recipients: { add: ({ clientId }: CallContext) => reported.push(clientId) },
  }
  const clients = opened(new Clients(fake(deps)))
  const handlers = consumeHandlers(fake({ ...deps, clients, renewals: { take() {} }, metadata: { checkBroker() {} } }))
  return {
    clients,
    heartbeats,
    operations,
    reported,
    ack: (context: CallContext, invisibleMs: number) => {
      const receiptHandle = `0 ${Math.floor(clock.nowMs())} ${invisibleMs} 999 0 b 0 0 0`
      return handlers.AckMessage(
        fake({ topic: { name: 'T' }, group: { name: 'G' }, entries: [{ receiptHandle }] }),
        context,
      )
    },
    advance: async (ms: number) => {
      for (let passedMs = 0; passedMs < ms; passedMs += 1_000) clock.advance(1_000)
      await new Promise(setImmediate)
    },
  }
}

test('announces a consumer when a call shows something new, and leaves out an invalid filter', async () => {
  const { clients, heartbeats, advance } = gateway()
  const { context } = caller()
  for (const facts of [FIFO, to('T'), to('T'), to('U', 'a'), to('U', 'b'), to('V', '(', 'SQL92'), FIFO]) {
    clients.learnConsumer(context, facts)
    await advance(0)
  }
  const announced = heartbeats.map(({ consumers, withoutSubscriptions }) =>
    withoutSubscriptions
      ? 'unchanged'
      : consumers[0]?.subscriptionDataSet.map((one) => one.topic + one.subString).join(),
  )
  expect(announced).toEqual(['unchanged', 'T*', 'T*,Ua', 'T*,Ub'])
})

test.each([
  ['a push consumer', 60_000, ['changeInvisibility', 'ack'], ['own']],
  ['a simple consumer', 30_000, ['ack'], []],
])('an acknowledgement as the first call of %s', async (_title, invisibleMs, expected, holders) => {
  const { ack, operations, reported, advance } = gateway()
  await ack(caller().context, invisibleMs)
  await advance(0)
  expect([operations, reported]).toEqual([expected, holders])
})

test('keeps a client without a stream while it has a connection, and for 10 s longer', async () => {
  const { clients, advance } = gateway()
  const first = caller()
  const second = caller()
  clients.learnConsumer(first.context, FIFO)
  clients.heardFrom(second.context)
  second.session.close()
  await advance(100_000)
  first.session.close()
  await advance(10_000)
  expect(clients.size).toBe(1)
  await advance(2_000)
  expect(clients.size).toBe(0)
})

test('a producer is a member only while it has a stream, and keeps its topics without one', async () => {
  const { clients, heartbeats, advance } = gateway()
  const members = () => heartbeats.filter(({ session }) => !session.closed).flatMap((one) => one.producerGroups)
  const first = caller()
  const second = caller()
  clients.learnProducer(first.context, 'T')
  await advance(0)
  expect(members()).toEqual([])
  for (const { context, call } of [first, second]) {
    clients.attach(context)
    await advance(0)
    expect(members()).toEqual(['T'])
    call.close()
    expect(members()).toEqual([])
  }
})

test('another user that claims the id of a producer gets neither its stream nor its topics', async () => {
  const { clients, heartbeats, advance } = gateway()
  const honest = caller('own', connection(), 'alice')
  clients.learnProducer(honest.context, 'T')
  const { telemetry } = clients.attach(honest.context)
  const hostile = caller('own', connection(), 'mallory')
  clients.learnProducer(hostile.context)
  clients.attach(hostile.context)
  await advance(0)
  expect([telemetry?.closed, heartbeats.every(({ session }) => session === telemetry)]).toEqual([false, true])
})

test('100,000 client ids on one connection displace neither an earlier nor a later client of the same owner', () => {
  const { clients } = gateway()
  const earlier = caller('earlier')
  const flood = caller()
  const later = caller('later')
  const client = clients.touch(earlier.context)
  for (let id = 0; id < 100_000; id++) clients.touch({ ...flood.context, clientId: String(id) })
  expect(clients.size).toBeLessThan(50_000)
  expect([client.closed, clients.touch(later.context).closed]).toEqual([false, false])
})

test('learns no more than settings could declare', () => {
  const { clients } = gateway()
  const { context } = caller()
  for (let at = 0; at < 100; at++) clients.learnConsumer(context, to(`T${at}`, 'x'.repeat(10_000)))
  expect(clients.find(context)?.registration?.consumer?.subscriptionDataSet.length).toBeLessThan(30)
})
