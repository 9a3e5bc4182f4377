import { expect, onTestFinished, test } from 'vitest'
import { startCluster } from '../../../src/index.ts'
import { until } from '../../support/until.ts'
import { leaderOf } from '../support/cluster-state.ts'
import { Api, consoleOf } from './harness.ts'

test('records a declared loss once, and forgets a removed node', async () => {
  await using cluster = await startCluster({ nodes: 3, replication: 'async' })
  const web = await consoleOf(cluster.namesrv)
  onTestFinished(() => web.close())
  const api = new Api(web)
  const broker = async () => (await api.call('getCluster', {})).brokers[0]
  // The leader records that it acknowledges early during the first few sends, which wait for their commit.
  for (let sent = 0; sent < 30; sent++) await api.call('sendMessage', { topic: 't', body: 'x' })
  await until('all nodes are seen', async () => (await broker())?.health === 'healthy')
  const old = leaderOf(cluster)
  cluster.kill(old)
  const losses = async () => (await api.call('listEvents', {})).items.filter(({ type }) => type === 'lossDeclared')
  await until('the loss is declared', async () => (await losses()).length > 0)
  expect((await broker())?.nodes.find(({ id }) => id === old.id)).toMatchObject({ up: false, address: old.address })
  await api.call('changeMembers', { broker: 'broker-a', change: 'remove', id: old.id })
  await until('the node is gone', async () => (await broker())?.nodes.length === 2)
  const terms = (await losses()).map(({ term }) => term)
  expect(terms).toEqual([...new Set(terms)])
})
