import { beforeEach, describe, expect, test } from 'vitest'
import { clientErrors, type ClientError } from '../../../src/client/core/errors.ts'
import { HealthMonitor } from '../../../src/client/core/health.ts'
import { PopConsumer, Producer, PullConsumer, PushConsumer, TransactionProducer } from '../../../src/client/index.ts'
import type { ClientOptions, MonitoredClient } from '../../../src/client/index.ts'
import { nextTurn, systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import type { FakeCluster } from '../../support/fake-broker.ts'
import { FrozenClock } from '../../support/frozen-clock.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'

let clock: FrozenClock
beforeEach(() => {
  clock = new FrozenClock()
})

const denied = { code: ResponseCode.NO_PERMISSION, remark: 'check signature failed' }

type Client = MonitoredClient & { start(): Promise<void>; close(): Promise<void> }
type Create = (options: ClientOptions & { group: string }) => Client

const consumers: [string, Create][] = [
  ['PushConsumer', (options) => new PushConsumer(options).subscribe('T')],
  ['PullConsumer', (options) => new PullConsumer(options).subscribe('T')],
  ['PopConsumer', (options) => new PopConsumer(options).subscribe('T')],
]
const producers: [string, Create][] = [
  ['Producer', (options) => new Producer(options)],
  ['TransactionProducer', (options) => new TransactionProducer({ ...options, check: () => 'unknown' })],
]

function clientOf(create: Create, namesrv: string): Client {
  const client = create({ namesrv, group: 'G', clock, log: silentLog })
  opened({ close: () => clock.advanceThrough(client.close()) })
  return client
}

async function started(create: Create, fake: FakeCluster): Promise<Client> {
  const client = clientOf(create, fake.namesrv)
  await clock.advanceThrough(client.start())
  return client
}

/** Holds pops, which the fake broker would refuse. */
const holdPops: FakeCluster['fault'] = ({ code }) => (code === RequestCode.POP_MESSAGE ? 'silence' : undefined)

const isRead = (code: number): boolean => code === RequestCode.PULL_MESSAGE || code === RequestCode.POP_MESSAGE

const checked = (client: Client): Promise<void> => clock.advanceThrough(client.checkHealth())

const reaches = (client: Client, status: string, code?: string): Promise<void> =>
  clock.advanceUntil(
    `${status} ${code}`,
    () => client.health.status === status && client.health.problems[0]?.code === code,
  )

describe.each([...consumers, ...producers])('%s', (_name, create) => {
  test('reports a dead name server', async () => {
    const client = clientOf(create, '127.0.0.1:1')
    const statuses: string[] = []
    client.on('health', ({ status }) => statuses.push(status))
    await expect(checked(client)).rejects.toMatchObject({ code: 'CLIENT_STATE' })
    await clock.advanceThrough(client.start())
    await reaches(client, 'unhealthy', 'CLIENT_NO_NAMESRV')
    await expect(checked(client)).rejects.toMatchObject({ code: 'CLIENT_NO_NAMESRV' })
    await clock.advanceThrough(client.close())
    await expect(checked(client)).rejects.toMatchObject({ code: 'CLIENT_CLOSED' })
    expect(statuses).toEqual(['unhealthy', 'closed'])
  })

  test('follows wrong credentials, their correction, their revocation and an outage', async () => {
    const fake = await clusterWithTopic()
    fake.fault = () => denied
    const client = await started(create, fake)
    await expect(checked(client)).rejects.toThrow(/broker-a: .*check signature failed.*accessKey/)
    fake.fault = holdPops
    await reaches(client, 'healthy')
    fake.fault = () => denied
    await reaches(client, 'unhealthy', 'CLIENT_REJECTED')
    fake.fault = holdPops
    await Promise.all(fake.nodes.map((node) => fake.kill(node)))
    await reaches(client, 'unhealthy', 'CLIENT_NO_LEADER')
    fake.leader = await fake.addNode()
    await reaches(client, 'healthy')
  })
})

describe.each(consumers)('%s', (_name, create) => {
  test('follows the creation and deletion of its topic', async () => {
    const fake = await clusterWithTopic()
    fake.topics.delete('T')
    fake.fault = holdPops
    const client = await started(create, fake)
    await expect(checked(client)).rejects.toThrow('topic T does not exist')
    fake.createTopic('T')
    await reaches(client, 'healthy')
    fake.fault = ({ code }) =>
      code === RequestCode.HEART_BEAT || code === RequestCode.UNREGISTER_CLIENT ? undefined : 'silence'
    fake.topics.delete('T')
    await reaches(client, 'unhealthy', 'CLIENT_NO_ROUTE')
    fake.createTopic('T')
    fake.fault = undefined
    await fake.close()
  })

  test('reports a broker that accepts its heartbeats and refuses to deliver', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (isRead(code) ? denied : undefined)
    const client = await started(create, fake)
    await reaches(client, 'unhealthy', 'CLIENT_REJECTED')
    fake.fault = ({ code }) => (isRead(code) ? 'silence' : undefined)
    await reaches(client, 'healthy')
  })
})

test('ignores a failover, and checks no more once it is over', async () => {
  let problems: ClientError[] = []
  const monitor = new HealthMonitor({ clock, log: silentLog, findProblems: () => Promise.resolve(problems) })
  const statuses: string[] = []
  monitor.onChange(({ status }) => statuses.push(status))
  const pass = async (seconds: number): Promise<void> => {
    for (let n = 0; n < seconds; n++) {
      clock.advance(1_000)
      await nextTurn(systemClock)
    }
  }
  monitor.start(1)
  await pass(1)
  for (const seconds of [4, 5]) {
    expect(statuses).toEqual(['healthy'])
    problems = [clientErrors.create('CLIENT_NO_LEADER', 'no leader')]
    monitor.suspect()
    await pass(seconds)
    problems = []
    await pass(3)
    expect(clock.armed).toBe(0)
  }
  expect(statuses).toEqual(['healthy', 'unhealthy', 'healthy'])
})
