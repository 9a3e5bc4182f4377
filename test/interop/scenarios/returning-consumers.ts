/** Groups that return during a loss of quorum, or after their topic has grown. Each scenario has its own cluster. */
import assert from 'node:assert/strict'
import { Admin, AdminConnection, GroupOffsets } from '../../../src/client/index.ts'
import { type Cluster, startCluster, type StartClusterOptions } from '../../../src/index.ts'
import type { Received } from '../support/driver.ts'
import { type Context, PATIENCE_MS, pause, type Scenario, until } from '../support/scenario.ts'
import { mqadmin } from '../support/stock.ts'
import { TOLERATE_STALLS } from '../../support/tolerate-stalls.ts'

const topic = 'orders'
const group = 'returning'
/** Long enough for an offset query to fail, and for the client to act on the response. */
const OUTAGE_MS = 10_000

/** The offset query must fail before the client's own timeout of 5 s. */
const FAILS_FAST = { proposalTimeoutMs: '2500' }

const skip: Scenario['skip'] = ({ name }) => (name === 'raftmq' ? undefined : 'it starts a RaftMQ cluster')
const bodiesOf = (messages: readonly Received[]): string[] => [...new Set(messages.map(({ body }) => `${body}`))].sort()
const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}-${at}`).sort()

function withCluster(
  options: StartClusterOptions,
  run: (context: Context, cluster: Cluster, connection: AdminConnection) => Promise<void>,
): Scenario['run'] {
  return async (context) => {
    const cluster = await startCluster({ flush: 'async', readyTimeoutMs: PATIENCE_MS, ...options })
    const connection = new AdminConnection({ namesrv: cluster.namesrv, requestTimeoutMs: PATIENCE_MS })
    try {
      await new Admin(connection).createTopic({ topic, broker: 'broker-a' })
      await untilQueues(connection, 4)
      await run(context, cluster, connection)
    } finally {
      connection.close()
      await cluster.close()
    }
  }
}

function untilQueues(connection: AdminConnection, count: number): Promise<void> {
  const route = () => connection.requireRoute(topic).catch(() => undefined)
  return until(`${count} queues`, async () => (await route())?.readQueues.length === count, String)
}

export const returningConsumers: readonly Scenario[] = [
  ...(['client-4.9', 'client-5.5'] as const).map((release) => ({
    name: `a lite pull consumer that assigns queues without a quorum resumes at its offsets (${release})`,
    isLong: release === 'client-4.9',
    skip,
    run: withCluster({ properties: { ...TOLERATE_STALLS, ...FAILS_FAST } }, async (context, cluster, connection) => {
      const { namesrv } = cluster
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: 'producers', namesrv })
      const consumed = await driver.send('p', { topic, body: 'consumed', count: 4, shards: 4 })
      await driver.send('p', { topic, body: 'waiting', count: 8, shards: 4 })
      await new Admin(connection).createGroup(group)
      for (const { broker: brokerName, queueId, queueOffset } of consumed) {
        const position = { queue: { topic, brokerName, queueId }, queueOffset: queueOffset + 1 }
        await new GroupOffsets(connection).commit(group, position)
      }
      const leader = cluster.leader()
      for (const node of cluster.nodes) if (node.id !== leader?.id) cluster.pause(node)
      await driver.call('pull', { id: 'c', topic, group, assign: 1, namesrv })
      await pause(OUTAGE_MS)
      cluster.heal()
      const received: Received[] = []
      const hasAll = async (): Promise<boolean> => {
        received.push(...(await driver.call<Received[]>('poll', { id: 'c', waitMs: 500 })))
        return bodiesOf(received).length >= 8
      }
      await until('the waiting messages', hasAll, () => bodiesOf(received))
      assert.deepEqual(bodiesOf(received), numbered('waiting', 8))
    }),
  })),
  {
    name: 'a stopped group lags by the messages of added queues and broker groups, and receives them',
    skip,
    run: withCluster(
      { brokers: 2, nodes: 1, properties: TOLERATE_STALLS },
      async (context, { namesrv }, connection) => {
        const admin = new Admin(connection)
        const driver = await context.driver({ release: 'client-5.5' })
        await driver.call('push', { id: 'first', topic, group, from: 'last', namesrv })
        const committed = async () => (await new GroupOffsets(connection).table('broker-a')).get(`${topic}@${group}`)
        await until('the first commit', async () => (await committed())?.size === 4, String)
        await driver.call('close', { id: 'first' })
        await admin.createTopic({ topic, queues: 8 })
        await untilQueues(connection, 16)
        await driver.call('producer', { id: 'p', group: 'producers', namesrv })
        await driver.send('p', { topic, body: 'new', count: 16, shards: 16 })
        let progress = ''
        const showsLag = async (): Promise<boolean> => {
          progress = await mqadmin(namesrv, 'consumerProgress', '-g', group)
          return /Diff Total: 16\b/.test(progress)
        }
        await until('a lag of 16', showsLag, () => progress)
        await driver.call('push', { id: 'second', topic, group, from: 'last', namesrv })
        const received = (): string[] => bodiesOf(driver.received('second'))
        await until('all messages', () => received().length >= 16, received)
        assert.deepEqual(received(), numbered('new', 16))
      },
    ),
  },
]
