import { expect, test } from 'vitest'
import { addressOf } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { present } from '../../src/lib/assert.ts'
import { CLIENT_TIMEOUT_MS } from '../../src/domain/wait-limits.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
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
