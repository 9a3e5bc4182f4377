/** Static topics with the stock tool and clients: a 5.x client, which knows them, and a 4.9 client, which does not. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { parseJson } from '../../../testkit/json.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { raftmqUp, runRaftmq, type UpCluster } from '../../../testkit/raftmq-up.ts'
import { mqadminAll } from '../support/admin.ts'
import { Driver } from '../support/driver.ts'
import { type Scenario, until } from '../support/scenario.ts'

const topic = 'static-orders'
const shards = 6
const perRound = shards * 5

export const staticTopics: readonly Scenario[] = [
  {
    name: 'mqadmin creates and remaps a static topic under running Java clients, whose routes are stale',
    skip: ({ name }) => (name === 'raftmq' ? undefined : 'it starts its own RaftMQ cluster'),
    timeoutMs: 300_000,
    async run() {
      const dir = temporaryDirectory('static-topics')
      const cleanups: (() => unknown)[] = [() => rmSync(dir, { recursive: true, force: true })]
      try {
        const settings = [
          'brokerFastFailureEnable=false',
          'proposalTimeoutMs=15000',
          'transactionTimeOut=500',
          'transactionCheckInterval=2000',
          'transactionCheckMax=1000',
          'messageDelayLevel=1s 1s 1s 1s',
        ]
        const cluster = await raftmqUp({ dir, settings, brokers: 2, nodes: 1 })
        cleanups.push(() => cluster.stop())
        const start = async (release: 'client-5.5' | 'client-4.9'): Promise<Driver> => {
          const driver = await Driver.start({ release, namesrv: cluster.namesrv })
          cleanups.push(() => driver.close())
          return driver
        }
        await exercise(cluster, await start('client-5.5'), await start('client-4.9'))
      } finally {
        for (const cleanup of cleanups.toReversed()) await cleanup()
      }
    },
  },
]

async function exercise({ namesrv }: UpCluster, current: Driver, old: Driver): Promise<void> {
  const mqadmin = async (...lines: string[]): Promise<string[]> => {
    const printed = await mqadminAll(
      namesrv,
      lines.map((line) => line.split(' ')),
    )
    for (const text of printed) assert.doesNotMatch(text, /Exception/)
    return printed
  }
  async function untilHomes(expected: Readonly<Record<string, number>>): Promise<void> {
    let found: Record<string, number> = {}
    const count = async (): Promise<boolean> => {
      const shown = await runRaftmq(['topic', 'show', topic, '--json', '-n', namesrv])
      found = {}
      for (const { broker } of parseJson<{ queues: { broker: string }[] }>(shown).queues) {
        found[broker] = (found[broker] ?? 0) + 1
      }
      return Object.entries(expected).every(([broker, queues]) => found[broker] === queues)
    }
    await until('the homes of the queues', count, () => found)
  }

  // A consumer would find a new retry topic only with its next route refresh.
  const retries = ['failing', 'old-failing'].map(
    (group) => `updateTopic -c DefaultCluster -t %RETRY%${group} -r 1 -w 1`,
  )
  await mqadmin(
    `updateStaticTopic -c DefaultCluster -t ${topic} -qn ${shards}`,
    `setConsumeMode -c DefaultCluster -t ${topic} -g pop -m POP`,
    ...retries,
  )
  await untilHomes({ 'broker-a': 3, 'broker-b': 3 })
  await current.call('producer', { id: 'p', group: 'senders', transactions: 1 })
  await old.call('producer', { id: 'p', group: 'old-senders', transactions: 1 })
  await current.call('push', { id: 'ordered', group: 'ordered', topic, orderly: 1 })
  await current.call('push', { id: 'assigned', group: 'assigned', topic, serverRebalance: 1 })
  await current.call('push', { id: 'pop', group: 'pop', topic, serverRebalance: 1 })
  await current.call('push', { id: 'failing', group: 'failing', topic, failBelow: 1 })
  await old.call('push', { id: 'ordered', group: 'old-ordered', topic, orderly: 1 })
  await old.call('push', { id: 'failing', group: 'old-failing', topic, failBelow: 1 })

  const sent: string[] = []
  async function round(producer: Driver, name: string): Promise<void> {
    const results = await producer.send('p', { topic, body: name, count: perRound, shards })
    assert.deepEqual(new Set(results.map(({ status }) => status)), new Set(['SEND_OK']))
    sent.push(...results.map((_, at) => `${name}-${at}`))
  }
  await round(current, 'first')
  await mqadmin(`remappingStaticTopic -b broker-b -t ${topic}`)
  await untilHomes({ 'broker-b': shards })
  await round(old, 'second')
  await round(current, 'third')
  // The old client sends these to broker-a, and ends them there. The current one fails to end a transaction of a static
  // topic (DefaultMQProducerImpl.endTransaction looks up the wrong queue name), so the broker's check does.
  for (let at = 0; at < shards; at++) {
    const [driver, asked] = at % 2 === 0 ? [old, 'UNKNOW'] : [current, 'COMMIT_MESSAGE']
    await driver.call('transaction', {
      id: 'p',
      topic,
      body: `committed-${at}`,
      'prop.first': 'COMMIT_MESSAGE',
      'prop.asked': asked,
    })
  }
  await mqadmin(`remappingStaticTopic -c DefaultCluster -t ${topic}`)
  await untilHomes({ 'broker-a': 3, 'broker-b': 3 })
  await round(current, 'fourth')

  const total = sent.length + shards
  const consumers = [
    ...['ordered', 'assigned', 'pop', 'failing'].map((id) => [current, id] as const),
    [old, 'ordered'],
    [old, 'failing'],
  ] as const
  const bodiesOf = ([driver, id]: (typeof consumers)[number]): string[] =>
    driver
      .received(id)
      .flatMap(({ body, reconsumeTimes }) => (id === 'failing' && reconsumeTimes === 0 ? [] : (body ?? '')))
  const counts = (): number[] => consumers.map((consumer) => new Set(bodiesOf(consumer)).size)
  await until('every delivery', () => counts().every((count) => count === total), counts)
  const ofShard = (bodies: readonly string[], shard: number): string[] =>
    [...new Set(bodies)].filter(
      (body) => !body.startsWith('committed') && Number(body.split('-')[1]) % shards === shard,
    )
  for (const driver of [current, old]) {
    for (let shard = 0; shard < shards; shard++) {
      assert.deepEqual(ofShard(bodiesOf([driver, 'ordered']), shard), ofShard(sent, shard))
    }
  }

  const [status = '', progress = ''] = await mqadmin(`topicStatus -t ${topic}`, 'consumerProgress -g ordered')
  const ends = [...status.matchAll(/^__syslo__global__ +\d+ +0 +(\d+)/gm)].map(([, end]) => Number(end))
  assert.equal(
    ends.reduce((sum, end) => sum + end, 0),
    total,
    status,
  )
  assert.equal(progress.match(new RegExp(`^${topic} +__syslo__global__ `, 'gm'))?.length, shards, progress)
}
