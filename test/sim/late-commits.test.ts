import { expect, test } from 'vitest'
import { addressOf, type Machine } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { CLIENT_TIMEOUT_MS } from '../../src/domain/wait-limits.ts'
import { PullFlag, RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { idleGroup } from './scripted-requests.ts'

/** Isolates the leader. `overtake` commits offset 2 at the next leader, heals the network, and reads the offset. */
async function withIsolatedLeader() {
  const group = await idleGroup({ nodes: 3 }, (cluster) => {
    cluster.propertiesOf = () => ({ proposalTimeoutMs: 15_000 })
  })
  const { cluster, host, send, sendRequest, wait, run } = group
  for (const body of ['a', 'b']) await send('T', body)
  await run(host.admin.createGroup('g'))
  const queue = { topic: 'T', queueId: 0, consumerGroup: 'g' }
  const isolated = present(cluster.leader, 'a leader')
  const client = host.neighbor('10.0.9.9')
  await run(client.invoke(addressOf(isolated), { code: RequestCode.QUERY_CONSUMER_OFFSET, header: queue }))
  cluster.network.partitions.isolate(isolated.host, cluster.hosts)
  const successor = (): Machine | undefined => (cluster.leader === isolated ? undefined : cluster.leader)
  return {
    client,
    wait,
    election: () => cluster.run(cluster.scheduler.nowMs + 10_000, () => successor() !== undefined),
    commitAtIsolated: (): void => {
      const early = { code: RequestCode.UPDATE_CONSUMER_OFFSET, header: { ...queue, commitOffset: 1 } }
      client.invoke(addressOf(isolated), early, { timeoutMs: CLIENT_TIMEOUT_MS }).catch(() => undefined)
    },
    overtake: async (): Promise<string | undefined> => {
      expect((await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { ...queue, commitOffset: 2 })).code).toBe(0)
      cluster.network.partitions.heal()
      await wait(5_000)
      return (await sendRequest(RequestCode.QUERY_CONSUMER_OFFSET, queue)).fields.get('offset')
    },
  }
}

test('a commit that a deposed leader had accepted does not undo a later one', async () => {
  const { commitAtIsolated, election, overtake } = await withIsolatedLeader()
  commitAtIsolated()
  await election()
  expect(await overtake()).toBe('2')
})

test('a commit that waits for a leader does not undo a later one after its client has timed out', async () => {
  const { commitAtIsolated, wait, overtake } = await withIsolatedLeader()
  await wait(3_000)
  commitAtIsolated()
  await wait(CLIENT_TIMEOUT_MS)
  expect(await overtake()).toBe('2')
})

test('a commit that waits for a leader does not undo a later one after its client has disconnected', async () => {
  const { client, commitAtIsolated, wait, overtake } = await withIsolatedLeader()
  await wait(3_000)
  commitAtIsolated()
  await wait(50)
  client.close()
  expect(await overtake()).toBe('2')
})

test('a node that has restarted without a leader does not rewind a consumer to an outdated offset', async () => {
  const { cluster, host, send, sendRequest, wait, run } = await idleGroup({ nodes: 3 })
  for (let sent = 0; sent < 10; sent++) await send('T', 'body')
  await run(host.admin.createGroup('g'))
  const queue = { topic: 'T', queueId: 0, consumerGroup: 'g' }
  const pull = async (queueOffset: number, to?: Machine): Promise<unknown> => {
    const header = { ...queue, queueOffset, maxMsgNums: 1, sysFlag: PullFlag.subscription, subscription: '*' }
    const fixed = { commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }
    const { code, fields } = await sendRequest(RequestCode.PULL_MESSAGE, { ...header, ...fixed }, undefined, to)
    return [code, fields.get('nextBeginOffset')]
  }
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { ...queue, commitOffset: 10 })
  await sendRequest(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, { topic: 'T', group: 'g', timestamp: 0, isForce: true })
  await pull(0)
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { ...queue, commitOffset: 1 })
  // A checkpoint saves that offset, and only the log has the next one.
  await wait(60_000)
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { ...queue, commitOffset: 7 })
  const [first, ...others] = cluster.machines
  for (const machine of cluster.machines) cluster.kill(machine)
  cluster.boot(present(first, 'a machine'))
  await wait(3_000)
  expect(await pull(8, first)).toEqual([ResponseCode.SERVICE_NOT_AVAILABLE, undefined])
  for (const machine of others) cluster.boot(machine)
  await wait(5_000)
  expect(await pull(8, first)).toEqual([ResponseCode.PULL_OFFSET_MOVED, '7'])
})
