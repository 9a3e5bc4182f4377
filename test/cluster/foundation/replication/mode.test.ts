import { describe, expect, test } from 'vitest'
import { register as config } from '../../../../src/cli/commands/cluster/config.ts'
import type { Cluster } from '../../../../src/index.ts'
import { Admin, groupModes, Producer, setGroupMode } from '../../../../src/client/index.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { opened } from '../../../support/open.ts'
import { type Outcome, runWith } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { runtime, withRemoting } from '../../support/admin-calls.ts'
import { leaderOf, nextLeader } from '../../support/cluster-state.ts'
import { startCluster } from '../../../support/cluster.ts'

type Modes = readonly (readonly [flush: string | undefined, replication: string | undefined])[]

async function modes(cluster: Cluster): Promise<Modes> {
  return withRemoting((client) =>
    Promise.all(
      cluster.nodes.map(async ({ address }) => {
        const rows = await runtime(client, address)
        return [rows.get('raftmq.mode.flush'), rows.get('raftmq.mode.replication')] as const
      }),
    ),
  )
}

describe('mode of a running group', () => {
  test('changes on all nodes, overrides the files and survives a failover', async () => {
    const cluster = opened(await startCluster({ flush: 'async' }))
    await until('all nodes have the mode', async () => (await modes(cluster)).every(([flush]) => flush === 'async'))
    const admin = new Admin({ namesrv: cluster.namesrv })
    const producer = new Producer({ namesrv: cluster.namesrv, group: 'p' })
    await producer.start()
    try {
      await producer.send({ topic: 'demo', body: Buffer.from('one') })
      await setGroupMode(admin, 'broker-a', { flush: 'sync', replication: 'async' })
      expect(await groupModes(admin, 'broker-a')).toEqual([
        { brokerName: 'broker-a', flush: 'sync', replication: 'async', isFlushing: true },
      ])
      await until('all nodes have the mode', async () =>
        (await modes(cluster)).every((mode) => mode.join() === 'sync,async'),
      )
      await producer.send({ topic: 'demo', body: Buffer.from('two') })

      const old = leaderOf(cluster)
      cluster.kill(old)
      const next = await nextLeader(cluster, old)
      const rows = await withRemoting((client) => runtime(client, next.address))
      expect([rows.get('raftmq.mode.flush'), rows.get('raftmq.mode.replication')]).toEqual(['sync', 'async'])
      await producer.send({ topic: 'demo', body: Buffer.from('three') })
    } finally {
      await producer.close()
      admin.close()
    }
  })

  test('UPDATE_BROKER_CONFIG on any node changes it, and GET_BROKER_CONFIG shows it', async () => {
    const cluster = opened(await startCluster())
    const follower = cluster.nodes.find(({ status }) => status?.role === 'follower')
    await withRemoting(async (client) => {
      const body = Buffer.from('flushDiskType=ASYNC_FLUSH\n')
      const response = await client.invoke(
        follower?.address ?? '',
        { code: RequestCode.UPDATE_BROKER_CONFIG, body },
        5000,
      )
      expect(response.code).toBe(0)
      await until('all nodes have the mode', async () =>
        (await modes(cluster)).every((mode) => mode.join() === 'async,sync'),
      )
      const shown = await client.invoke(follower?.address ?? '', { code: RequestCode.GET_BROKER_CONFIG }, 5000)
      expect(shown.body.toString()).toContain('flushDiskType=ASYNC_FLUSH\n')
    })
  })
})

test('a runtime configuration change reaches every node', async () => {
  const cluster = opened(await startCluster())
  const admin = new Admin({ namesrv: cluster.namesrv })
  try {
    const known = async (): Promise<boolean> => (await admin.brokers())[0]?.addresses.size === 3
    await until('the group is registered', known)
    await admin.updateConfig('broker-a', { shortPollingTimeMills: '1024', flushDiskType: 'ASYNC_FLUSH' })
    const configs = await withRemoting((client) =>
      Promise.all(
        cluster.nodes.map(async ({ address }) => {
          const { body } = await client.invoke(address, { code: RequestCode.GET_BROKER_CONFIG }, 5000)
          return body.toString()
        }),
      ),
    )
    for (const config of configs) expect(config).toContain('shortPollingTimeMills=1024\n')
  } finally {
    admin.close()
  }
})

test('enabling autoCreateTopicEnable takes effect without a restart', async () => {
  const cluster = opened(await startCluster({ nodes: 1, properties: { autoCreateTopicEnable: 'false' } }))
  const { namesrv } = cluster
  using admin = new Admin({ namesrv })
  const producer = new Producer({ namesrv, group: 'p', retries: 0 })
  await producer.start()
  try {
    const send = (): Promise<unknown> => producer.send({ topic: 'made-by-a-send', body: 'x' })
    await expect(send()).rejects.toThrow()
    await admin.updateConfig('broker-a', { autoCreateTopicEnable: 'true' })
    await until('a send creates its topic', () =>
      send().then(
        () => true,
        () => false,
      ),
    )
  } finally {
    await producer.close()
  }
})

test('`config set` names the nodes that were down and missed the change', async () => {
  const cluster = opened(await startCluster())
  using admin = new Admin({ namesrv: cluster.namesrv })
  const known = (count: number) => async () => (await admin.brokers())[0]?.addresses.size === count
  await until('the group is registered', known(3))
  const set = (...args: string[]): Promise<Outcome> =>
    runWith([config])(['config', 'set', ...args, '--broker', 'broker-a', '-n', cluster.namesrv])
  expect((await set('shortPollingTimeMills=7')).error).toBeUndefined()
  const down = cluster.nodes.find((node) => node !== cluster.leader())
  if (down === undefined) throw new Error('expected a follower')
  cluster.kill(down)
  await until('the node is unregistered', known(2))
  const { notes, error } = await set('shortPollingTimeMills=8')
  expect(notes).toBe('')
  expect(error).toContain(`the change was applied to ${cluster.leader()?.address}, `)
  expect(error).toContain(`but failed on ${down.id} (not registered with the name server)`)
  // These are replicated through the log, so no node misses them.
  expect((await set('flushDiskType=ASYNC_FLUSH', 'transactionCheckMax=8')).error).toBeUndefined()
})
