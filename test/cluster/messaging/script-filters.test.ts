/** Script filters in a cluster: every consuming path, registration, failover, isolation and permissions. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { register as groupCommand } from '../../../src/cli/commands/messages/group.ts'
import {
  Access,
  Admin,
  AdminConnection,
  PopConsumer,
  Producer,
  PushConsumer,
  ScriptFilters,
} from '../../../src/client/index.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import type { Cluster } from '../../../src/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { decodeRecords } from '../../../src/message/record.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { GrpcClient } from '../../../testkit/grpc-client.ts'
import { pullHeader } from '../../gateway/remoting/bindings/request-headers.ts'
import { opened } from '../../support/open.ts'
import { runWith } from '../../support/terminal.ts'
import { until } from '../../support/until.ts'
import { withRemoting } from '../support/admin-calls.ts'
import { converged, leaderOf, nextLeader } from '../support/cluster-state.ts'
import { Api, consoleOf } from '../http-api/harness.ts'
import { startCluster } from '../../support/cluster.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'

const PATIENT = { timeout: 80_000, interval: 50 }
const LARGE = "(m) => m.topic === 'orders' && JSON.parse(m.body).amount >= 100"
/** The amounts in `orders` that `LARGE` accepts. */
const large = [100, 101, 102, 103]
const amountOf = ({ body }: { readonly body: Buffer | string }): number => JSON.parse(body.toString()).amount

/** The `amount` properties of everything that `group` can pull from one node. */
async function pulled(address: string, group: string, maxMsgNums = 32): Promise<number[]> {
  const amounts: number[] = []
  await withRemoting((client) => {
    let queueOffset = 0
    return until(
      `${group} has pulled everything`,
      async () => {
        const header = pullHeader('orders', { consumerGroup: group, queueOffset, maxMsgNums, sysFlag: 4 })
        const { body, fields } = await client.invoke(address, { code: RequestCode.PULL_MESSAGE, header }, 60_000)
        const records = decodeRecords(body)
        expect(records.length).toBeLessThanOrEqual(maxMsgNums)
        amounts.push(...records.map(({ properties }) => Number(/amount.(\d+)/s.exec(properties.toString())?.[1])))
        queueOffset = Number(fields.get('nextBeginOffset') ?? queueOffset)
        return queueOffset === 12
      },
      PATIENT.timeout,
    )
  })
  return amounts
}

describe('with three nodes', () => {
  let cluster: Cluster
  let connection: AdminConnection
  let filters: ScriptFilters
  const options = () => ({ namesrv: cluster.namesrv, log: silentLog, requestTimeoutMs: 30_000 })

  beforeAll(async () => {
    // A loaded machine must not cause elections or timeouts, so that any that occur are caused by a filter.
    const properties = { raftElectionTimeoutMinMs: '3000', raftElectionTimeoutMaxMs: '4000' }
    cluster = await startCluster({ scriptFilters: true, grpc: true, properties, readyTimeoutMs: 80_000 })
    connection = new AdminConnection(options())
    filters = new ScriptFilters(connection)
    await new Admin(connection).createTopic({ topic: 'orders', queues: 1 })
    for (const [at, compression] of ([undefined, 'zlib', 'lz4', 'zstd'] as const).entries()) {
      await using producer = new Producer({ ...options(), compression, ...PATIENT_SENDS })
      await producer.start()
      const padding = 'x'.repeat(compression === undefined ? 0 : 10_000)
      for (const amount of [at, 100 + at, 10 + at]) {
        await producer.send({
          topic: 'orders',
          body: JSON.stringify({ amount, padding }),
          properties: { amount: `${amount}` },
        })
      }
    }
  })
  afterAll(async () => {
    connection.close()
    await cluster.close()
  })

  test('filters pulls on every node, including compressed bodies, and only for its group', async () => {
    expect(await filters.set('pullers', LARGE)).toEqual(['broker-a'])
    await until('the filter is replicated', () => converged(cluster))
    for (const [at, { address }] of cluster.nodes.entries()) {
      expect(await pulled(address, 'pullers', at + 1)).toEqual(large)
    }
    expect(await pulled(leaderOf(cluster).address, 'others')).toHaveLength(12)
  })

  test('filters push consumers and their retries, and lets their offsets pass rejected messages', async () => {
    await filters.set('pushers', (m) => m.topic === 'orders' && Number(m.properties['amount']) >= 100)
    const retried = new Set<number>()
    await using consumer = new PushConsumer({ ...options(), group: 'pushers', from: 'first', commitIntervalMs: 100 })
    await consumer.subscribe('orders').run((message, context) => {
      if (message.reconsumeTimes > 0) return void retried.add(amountOf(message))
      context.delayLevel = 1
      throw new Error('retry')
    })
    await expect.poll(() => [...retried].sort((a, b) => a - b), PATIENT).toEqual(large)
    const admin = new Admin(connection)
    const lags = async () => (await admin.groupStats('pushers')).map(({ lag }) => lag)
    await expect.poll(async () => new Set(await lags()), PATIENT).toEqual(new Set([0]))
  })

  test('filters POP, gRPC and HTTP consumers', async () => {
    const api = new Api(opened(await consoleOf(cluster.namesrv)))
    for (const group of ['pop', 'grpc', 'http']) {
      await api.call('createGroup', { group })
      await api.call('setGroupFilter', { group, source: LARGE })
    }
    const seen = { pop: new Set<number>(), grpc: new Set<number>(), http: new Set<number>() }
    await using pop = new PopConsumer({ ...options(), group: 'pop', from: 'first' }).subscribe('orders')
    await pop.run((message) => void seen.pop.add(amountOf(message)))
    const grpc = opened(new GrpcClient(cluster.grpc?.split(';')[0] ?? ''))
    await until(
      'the gRPC consumer has four messages',
      async () => {
        const { messages } = await grpc.receive('orders', 'grpc')
        for (const { userProperties } of messages) seen.grpc.add(Number(userProperties?.['amount']))
        return seen.grpc.size >= 4
      },
      PATIENT.timeout,
    )
    await until(
      'the HTTP consumer has four messages',
      async () => {
        const { items } = await api.call('receiveMessages', { topic: 'orders', group: 'http', waitMs: 1_000 })
        for (const { properties } of items) seen.http.add(Number(properties['amount']))
        return seen.http.size >= 4
      },
      PATIENT.timeout,
    )
    await until('the POP consumer has four messages', () => seen.pop.size >= 4, PATIENT.timeout)
    for (const amounts of Object.values(seen)) expect([...amounts].sort((a, b) => a - b)).toEqual(large)

    expect(await api.call('getGroupFilter', { group: 'http' })).toMatchObject({
      source: LARGE,
      brokers: [{ failed: 0 }],
    })
    expect(await api.status('setGroupFilter', { group: 'http', source: '(m) => {' })).toBe(400)
    const edit = { group: 'http', source: '() => true' }
    expect(await api.refusal('setGroupFilter', { ...edit, replaces: null })).toMatch(
      /^409 refused .* changed meanwhile/,
    )
    await api.call('setGroupFilter', { ...edit, replaces: LARGE })
    await api.call('deleteGroupFilter', { group: 'http' })
    expect((await api.call('getGroupFilter', { group: 'http' })).source).toBeNull()
  })

  test('delivers the messages on which filters fail, without an election or an effect on other groups', async () => {
    const { address, status } = leaderOf(cluster)
    const faults = {
      loop: 'for (;;);',
      regex: '/^(a+)+$/.test("a".repeat(60) + "b")',
      builtin: 'Array.prototype.indexOf.call({ length: 2 ** 52 }, 1)',
      bomb: 'for (const a = []; ; ) a.push(new Uint8Array(1e6))',
      recursion: '(function f() { f() })()',
      exception: 'throw new Error("no")',
    }
    for (const [group, code] of Object.entries(faults)) {
      await filters.set(group, `(m) => { if (m.properties.amount === '11') { ${code} } return false }`)
    }
    await filters.set('healthy', LARGE)
    const groups = [...Object.keys(faults), 'healthy']
    const results = await Promise.all(groups.map((group) => pulled(address, group)))
    expect(results).toEqual([...Object.keys(faults).map(() => [11]), large])
    expect(leaderOf(cluster).status?.term).toBe(status?.term)
    const [loop] = (await filters.list('loop')).filters
    expect(loop?.lastError).toBe('the filter ran longer than 100 ms (topic orders, queue 0, offset 5)')
  })

  test('is managed with the CLI, and rejects invalid filters', async () => {
    const raftmq = (...args: string[]) => runWith([groupCommand])(['group', 'filter', ...args, '-n', cluster.namesrv])
    await runWith([groupCommand])(['group', 'create', 'cli', '-n', cluster.namesrv])
    await raftmq('set', 'cli', LARGE)
    expect(JSON.stringify(await raftmq('show', 'cli'))).toContain('amount >= 100')
    expect(JSON.stringify(await raftmq('list'))).toMatch(/cli +broker-a/)
    await expect(filters.set('cli', 'for (;;);')).rejects.toThrow('ran longer than')
    await expect(filters.set('cli', 'public class Filter {}')).rejects.toThrow('SyntaxError')
    await expect(filters.set('cli', `() => true //${'x'.repeat(16_384)}`)).rejects.toThrow('may have 16384 bytes')
    await expect(filters.set('cli', '() => true //\0')).rejects.toThrow('control characters')
    await expect(filters.set('TOOLS_CONSUMER', LARGE)).rejects.toThrow('system group')
    expect((await filters.list('cli')).filters).toMatchObject([{ source: LARGE }])
    await raftmq('delete', 'cli', '--yes')
    expect(await pulled(leaderOf(cluster).address, 'cli')).toHaveLength(12)
  })

  test('points users of Java class filters to script filters', async () => {
    const subscriptionDataSet = [{ topic: 'orders', subString: 'com.example.Filter', classFilterMode: true }]
    const consumer = { groupName: 'java', consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING' }
    const heartbeat = { clientID: 'c', consumerDataSet: [{ ...consumer, subscriptionDataSet }] }
    const requests = [
      { code: RequestCode.REGISTER_MESSAGE_FILTER_CLASS, body: Buffer.from('public class Filter {}') },
      { code: RequestCode.HEART_BEAT, body: Buffer.from(JSON.stringify(heartbeat)) },
      { code: RequestCode.PULL_MESSAGE, header: pullHeader('orders', { consumerGroup: 'java', sysFlag: 0 }) },
      { code: RequestCode.PULL_MESSAGE, header: pullHeader('orders', { sysFlag: 8 }) },
    ]
    await withRemoting(async (client) => {
      for (const request of requests) {
        const { code, remark } = await client.invoke(leaderOf(cluster).address, request, 30_000)
        expect(code).not.toBe(ResponseCode.SUCCESS)
        expect(remark).toContain('raftmq group filter set')
      }
    })
  })

  test('survives a failover and a restart, and is deleted with its group', async () => {
    for (const group of ['kept', 'deleted']) await filters.set(group, LARGE)
    await new Admin(connection).deleteGroup('deleted')
    const old = leaderOf(cluster)
    await cluster.stop(old)
    expect(await pulled((await nextLeader(cluster, old)).address, 'kept')).toEqual(large)
    await cluster.restart(old)
    await cluster.ready()
    await until('the node has caught up', () => converged(cluster))
    expect(await pulled(old.address, 'kept')).toEqual(large)
    expect(await pulled(old.address, 'deleted')).toHaveLength(12)
  })
})

test('is off by default, needs a permission, and is audited and counted', async () => {
  const [port = 0] = await unusedPorts(1, systemRandom)
  const audit: [object, string][] = []
  await using cluster = await startCluster({
    nodes: 1,
    log: { ...silentLog, info: (fields: object, message: string) => void audit.push([fields, message]) },
    properties: {
      authenticationEnabled: 'true',
      authorizationEnabled: 'true',
      initAuthenticationUser: '{"username":"root","password":"root-secret"}',
      metricsExporterType: 'PROM',
      metricsPromExporterPort: String(port),
    },
  })
  const root = { namesrv: cluster.namesrv, accessKey: 'root', secretKey: 'root-secret', requestTimeoutMs: 30_000 }
  using connection = new AdminConnection(root)
  const setEnabled = (isEnabled: boolean) =>
    connection.invoke(leaderOf(cluster).address, {
      code: RequestCode.UPDATE_BROKER_CONFIG,
      body: Buffer.from(`enableScriptFilter=${isEnabled}`),
    })
  const source = '(m) => m.body === "no" ? false : m.body === "yes" || m.a.b'
  await expect(new ScriptFilters(connection).set('g', source)).rejects.toThrow('enableScriptFilter=true')
  await setEnabled(true)

  const access = new Access(connection)
  await access.createUser('app', { password: 'app-secret' })
  const rule = { resource: 'Group:g', sourceIps: [], decision: 'Allow' } as const
  await access.setAcl('app', [{ ...rule, actions: ['Sub', 'Get'] }])
  const filters = new ScriptFilters(opened(new AdminConnection({ ...root, accessKey: 'app', secretKey: 'app-secret' })))
  await expect(filters.set('g', source)).rejects.toThrow('no permission')
  await expect(filters.delete('g')).rejects.toThrow('no permission')
  await access.setAcl('app', [{ ...rule, actions: ['Update'] }])
  await filters.set('g', source)
  await expect(filters.set('other', source)).rejects.toThrow('no permission')
  await expect(filters.list()).rejects.toThrow('no permission')
  expect(audit.filter(([, message]) => message === 'script filter set')).toMatchObject([
    [{ user: 'app', group: 'g', sha256: expect.any(String) }, 'script filter set'],
  ])

  await new Admin(connection).createTopic({ topic: 't', queues: 1 })
  await using producer = new Producer({ ...root, ...PATIENT_SENDS })
  await producer.start()
  for (const body of ['no', 'yes', 'fails']) await producer.send({ topic: 't', body })
  async function pullOne(queueOffset: number): Promise<string[]> {
    const header = pullHeader('t', { consumerGroup: 'g', queueOffset, maxMsgNums: 1, sysFlag: 4 })
    const { body } = await connection.invoke(leaderOf(cluster).address, { code: RequestCode.PULL_MESSAGE, header })
    return decodeRecords(body).map((record) => record.body.toString())
  }
  expect(await pullOne(0)).not.toContain('no')
  expect([await pullOne(1), await pullOne(2)]).toEqual([['yes'], ['fails']])
  await setEnabled(false)
  expect(await pullOne(0)).toEqual(['no'])
  const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()
  expect(metrics).toMatch(/^raftmq_script_filter_messages_total\{.*consumer_group="g",result="rejected".*\} 1$/m)
  expect(metrics).toMatch(/^raftmq_script_filter_failures_total\{.*reason="exception".*\} 1$/m)
  expect(metrics).toMatch(/^raftmq_script_filter_failures_total\{.*reason="disabled".*\} 1$/m)
})
