import { expect, test } from 'vitest'
import { addressOf, type Machine } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { present } from '../../src/lib/assert.ts'
import { CLIENT_TIMEOUT_MS } from '../../src/domain/wait-limits.ts'
import { PullFlag, RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { idleGroup } from './scripted-requests.ts'

test('a commit that its client has given up on does not undo a later one when its node returns', async () => {
  const group = await idleGroup({ nodes: 3 }, (cluster) => {
    cluster.propertiesOf = () => ({ proposalTimeoutMs: 15_000 })
  })
  const { cluster, host, send, sendRequest, wait } = group
  for (const body of ['a', 'b']) await send('T', body)
  await runWithTimeout(cluster, 10_000, 'a response', host.admin.createGroup('g'))
  const queue = { topic: 'T', queueId: 0, consumerGroup: 'g' }
  const isolated = present(cluster.leader, 'a leader')
  cluster.network.partitions.isolate(isolated.host, cluster.hosts)
  const early = { code: RequestCode.UPDATE_CONSUMER_OFFSET, header: { ...queue, commitOffset: 1 } }
  host.invoke(addressOf(isolated), early, { timeoutMs: CLIENT_TIMEOUT_MS }).catch(() => undefined)
  await wait(CLIENT_TIMEOUT_MS)
  expect((await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { ...queue, commitOffset: 2 })).code).toBe(0)
  cluster.network.partitions.heal()
  await wait(5_000)
  expect((await sendRequest(RequestCode.QUERY_CONSUMER_OFFSET, queue)).fields.get('offset')).toBe('2')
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
