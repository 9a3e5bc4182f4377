import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import { resolveClientOptions } from '../../../src/client/core/options.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { type Call, type Origin, Router } from '../../../src/remoting/route.ts'
import { RemotingServer } from '../../../src/remoting/server.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'

test('a client with many queues waits for its end in many places, and Node does not warn of a leak', async () => {
  const core = new ClientCore({ options: resolveClientOptions({ namesrv: '127.0.0.1:1' }) })
  const warnings: Error[] = []
  const take = (warning: Error): unknown => warnings.push(warning)
  process.on('warning', take)
  try {
    for (let waiting = 0; waiting < 100; waiting++) core.closing.addEventListener('abort', () => undefined)
    await turn()
    expect(warnings).toEqual([])
  } finally {
    process.off('warning', take)
    core.close()
  }
})

test('a client that said goodbye says nothing more: brokers would count it in again', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  const core = new ClientCore({
    options: resolveClientOptions({ namesrv: fake.namesrv }),
    heartbeatData: (clientID) => ({ clientID, producerDataSet: [{ groupName: 'P' }], consumerDataSet: [] }),
  })
  opened(core)
  await core.routes.refresh('T')
  const leader = core.routes.leader('broker-a') ?? ''
  expect(await core.heartbeatTo(leader)).toBe(true)
  await core.unregisterAll({ producerGroup: 'P' })
  expect([await core.heartbeatTo(leader), [...fake.clients]]).toEqual([false, []])
})

const TOPICS = Array.from({ length: 40 }, (_, at) => `T${at}`)

test('a client of many topics tells a broker of itself a few times, not once for each route that changes', async () => {
  const fake = opened(await FakeCluster.start())
  for (const topic of TOPICS) fake.createTopic(topic, 1)
  let isSaid = false
  const core = new ClientCore({
    options: resolveClientOptions({ namesrv: fake.namesrv }),
    heartbeatData: (clientID) => {
      const groupName = isSaid ? 'all' : 'some'
      return { clientID, producerDataSet: [{ groupName }], consumerDataSet: [] }
    },
  })
  opened(core)
  await Promise.all(TOPICS.map((topic) => core.routes.refresh(topic)))
  isSaid = true
  core.heartbeatAll()
  await until('the broker knows the last that there is to say', () =>
    JSON.stringify([...fake.clients.values()].map(({ data }) => data)).includes('"all"'),
  )
  expect(fake.requests.filter((code) => code === RequestCode.HEART_BEAT).length).toBeLessThan(10)
})

test.each([0, 1])(
  'many routes asked for at once are found at the one name server that has them, from %i on',
  async (first) => {
    const [young, old] = [opened(await FakeCluster.start()), opened(await FakeCluster.start())]
    for (const topic of TOPICS) old.createTopic(topic, 1)
    for (const other of [young.namesrv, '127.0.0.1:1']) {
      const random = { next: () => 0, integer: () => first }
      const core = new ClientCore({ options: resolveClientOptions({ namesrv: [other, old.namesrv], random }) })
      opened(core)
      const routes = await Promise.all(TOPICS.map((topic) => core.routes.refresh(topic)))
      expect(routes.filter((route) => route === undefined)).toEqual([])
    }
  },
)

test('a name server whose answers are lost is asked over another connection, and no consumer doubts its queues for that', async () => {
  const connections = new Set<Origin>()
  const router = new Router({
    routes: [],
    log: silentLog,
    intercept(call) {
      connections.add(call.connection)
      if (connections.size > 1) call.respond({ code: ResponseCode.TOPIC_NOT_EXIST })
      return true
    },
  })
  const namesrv = opened(new RemotingServer({ host: '127.0.0.1', port: 0, router, clock: systemClock, log: silentLog }))
  await namesrv.listen()
  const options = resolveClientOptions({ namesrv: `127.0.0.1:${namesrv.port}`, requestTimeoutMs: 50 })
  const lost: string[] = []
  const core = opened(new ClientCore({ options, onConnectionLost: (address) => lost.push(address) }))
  await expect(core.routes.refresh('T')).rejects.toMatchObject({ code: 'CLIENT_NO_NAMESRV' })
  expect([await core.routes.refresh('T'), lost]).toEqual([undefined, []])
})

test.each([
  ['keeps what else is on its way to a broker that is slow', true, { value: 3 }],
  ['leaves a broker that says nothing at all', false, { code: 'CLIENT_CONNECTION_LOST' }],
])('a client that asked nothing for long %s', async (_, isThere, end) => {
  let laterMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs }
  const fake = opened(await FakeCluster.start())
  const core = new ClientCore({
    options: resolveClientOptions({ namesrv: fake.namesrv, clock, requestTimeoutMs: 50 }),
    heartbeatData: (clientID) => ({ clientID, producerDataSet: [{ groupName: 'P' }], consumerDataSet: [] }),
  })
  opened(core)
  const address = fake.nodes[0]?.address ?? ''
  expect(await core.heartbeatTo(address)).toBe(true)
  laterMs = 25_000
  const held: Call[] = []
  fake.fault = (call) => {
    if (call.code !== RequestCode.HEART_BEAT) held.push(call)
    else if (isThere) for (const one of held) one.respond({ code: 3 })
    return 'silence'
  }
  const request = { code: RequestCode.GET_MAX_OFFSET }
  const other = core.invoke(address, request, { timeoutMs: 60_000 }).then(
    ({ code }) => ({ value: code }),
    (error: unknown) => ({ code: errorCode(error) }),
  )
  await expect(core.invoke(address, request, { timeoutMs: 20 })).rejects.toMatchObject({ code: 'CLIENT_TIMEOUT' })
  expect(await other).toEqual(end)
})
