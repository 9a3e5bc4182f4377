/**
 * The stock remoting client through `raftmq proxy`. It has its own cluster, because routing needs two broker groups.
 */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stop } from '../../../testkit/java/jvm.ts'
import { parseJson } from '../../../testkit/json.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { raftmqUp, runRaftmq, spawnRaftmq, type UpCluster } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { Driver } from '../support/driver.ts'
import { type Context, type Scenario, until } from '../support/scenario.ts'

const SET_MESSAGE_REQUEST_MODE = 401
const topic = 'Proxied'
const halves = 'ProxiedTransactions'

export const remotingProxy: readonly Scenario[] = [
  {
    name: 'raftmq proxy serves the remoting client: send, push, redelivery, ordered, POP and transactions on two groups',
    skip: ({ name }) => (name === 'raftmq' ? undefined : 'it starts its own RaftMQ cluster'),
    timeoutMs: 240_000,
    async run(context) {
      const dir = temporaryDirectory('proxy')
      const cleanups: (() => unknown)[] = [() => rmSync(dir, { recursive: true, force: true })]
      try {
        const settings = [
          'brokerFastFailureEnable=false',
          'proposalTimeoutMs=15000',
          'transactionTimeOut=500',
          'transactionCheckInterval=1000',
          'messageDelayLevel=1s 1s 1s 1s',
        ]
        const cluster = await raftmqUp({ dir, settings, brokers: 2, nodes: 1 })
        cleanups.push(() => cluster.stop())
        await createTopics(cluster)
        const config = join(dir, 'rmq-proxy.json')
        const options = { rocketMQClusterName: 'DefaultCluster', clusterSecretFile: join(dir, 'cluster.secret') }
        writeFileSync(
          config,
          JSON.stringify({ ...options, bindAddress: '127.0.0.1', remotingListenPort: 0, grpcServerPort: 0 }),
        )
        const proxy = spawnRaftmq(['proxy', '-n', cluster.namesrv, '-pc', config, '--workers', '2'])
        cleanups.push(() => stop(proxy.child))
        const readyLine = (): string | undefined => /^.*proxy is ready.*\n/m.exec(proxy.stderr())?.[0]
        await until('the proxy', () => readyLine() !== undefined, proxy.stderr)
        const { remotingPort } = parseJson<{ remotingPort: number }>(readyLine() ?? '')
        const driver = await Driver.start({ release: 'client-5.5', namesrv: `127.0.0.1:${remotingPort}` })
        cleanups.push(() => driver.close())
        await exercise(context, driver)
      } finally {
        for (const cleanup of cleanups.toReversed()) await cleanup()
      }
    },
  },
]

async function createTopics({ namesrv, nodes }: UpCluster): Promise<void> {
  // A consumer would find a new retry topic only with its next route refresh.
  await Promise.all([topic, halves, '%RETRY%push'].map((name) => runRaftmq(['topic', 'create', name, '-n', namesrv])))
  const mode = JSON.stringify({ topic, consumerGroup: 'pop', mode: 'POP', popShareQueueNum: 0 })
  for (const { address } of nodes) assert.equal((await sendRaw(address, SET_MESSAGE_REQUEST_MODE, {}, mode)).code, 0)
}

async function exercise(context: Context, driver: Driver): Promise<void> {
  const shards = 16
  const count = shards * 3
  await driver.call('producer', { id: 'p', group: 'senders', transactions: 1 })
  const sent = await driver.send('p', { topic, body: 'step', count, shards })
  assert.deepEqual(
    new Set(sent.map(({ status, broker }) => `${status} ${broker}`)),
    new Set(['SEND_OK broker-a', 'SEND_OK broker-b']),
  )
  await driver.call('push', { id: 'push', group: 'push', topic, failBelow: 1 })
  await driver.call('push', { id: 'ordered', group: 'ordered', topic, orderly: 1 })
  await driver.call('push', { id: 'pop', group: 'pop', topic, serverRebalance: 1 })
  await driver.call('push', { id: 'halves', group: 'halves', topic: halves })
  // The client alternates between queues, so some of each kind reach each group.
  const outcomes = { committed: ['COMMIT_MESSAGE', 'UNKNOW'], checked: ['UNKNOW', 'COMMIT_MESSAGE'] } as const
  for (const [body, [first, asked]] of Object.entries(outcomes)) {
    for (let at = 0; at < shards; at++) {
      await driver.call('transaction', {
        id: 'p',
        topic: halves,
        body: `${body}-${at}`,
        'prop.first': first,
        'prop.asked': asked,
      })
    }
  }

  const distinct = (id: string): number =>
    new Set(
      driver.received(id).map(({ body, reconsumeTimes }) => (id === 'push' ? `${body} ${reconsumeTimes > 0}` : body)),
    ).size
  const expected = Object.entries({ push: count * 2, ordered: count, pop: count, halves: shards * 2 })
  await until(
    'every delivery',
    () => expected.every(([id, deliveries]) => distinct(id) === deliveries),
    () => expected.map(([id]) => `${id}: ${distinct(id)}`),
    150_000,
  )
  const startMs = Math.min(...driver.events.map(({ t }) => t))
  const lastMs = (id: string): number => Math.max(...driver.received(id).map(({ t }) => t - startMs))
  context.note(`last delivery: ${expected.map(([id]) => `${id} ${lastMs(id)} ms`).join(', ')}`)
  assert.ok(driver.received('pop').every(({ properties }) => properties['POP_CK'] !== undefined))
  const steps = [...new Set(driver.received('ordered').map(({ body }) => Number(body?.split('-')[1])))]
  for (let shard = 0; shard < shards; shard++) {
    assert.deepEqual(
      steps.filter((step) => step % shards === shard),
      [shard, shard + shards, shard + 2 * shards],
    )
  }
}
