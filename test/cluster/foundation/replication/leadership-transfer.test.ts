import { expect, onTestFinished, test } from 'vitest'
import { channels } from '../../../../src/client/core/diagnostics.ts'
import { Admin, Producer } from '../../../../src/client/index.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { withRemoting } from '../../support/admin-calls.ts'
import { leaderOf, nextLeader } from '../../support/cluster-state.ts'
import { startCluster } from '../../../support/cluster.ts'

test('the new leader has an offset committed just before a leadership transfer', async () => {
  const cluster = opened(await startCluster())
  const old = leaderOf(cluster)
  const producer = new Producer({ namesrv: cluster.namesrv, group: 'p' })
  await producer.start()
  await producer.send({ topic: 'demo', body: 'one' })
  await producer.close()
  await withRemoting(async (client) => {
    const queue = { consumerGroup: 'g', topic: 'demo', queueId: 0 }
    const group = { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body: Buffer.from('{"groupName":"g"}') }
    expect((await client.invoke(old.address, group, 5_000)).code).toBe(ResponseCode.SUCCESS)
    const commit = (commitOffset: number): Promise<void> =>
      client.invokeOneway(old.address, {
        code: RequestCode.UPDATE_CONSUMER_OFFSET,
        header: { ...queue, commitOffset },
      })
    // The first commit starts a batching interval; the second waits for its end.
    await commit(1)
    await commit(2)
    const to = cluster.nodes.find(({ id }) => id !== old.id)?.id ?? ''
    await client.invoke(old.address, { code: RaftmqCode.TRANSFER_LEADERSHIP, header: { to } }, 5_000)
    const next = await nextLeader(cluster, old)
    const response = await client.invoke(
      next.address,
      { code: RequestCode.QUERY_CONSUMER_OFFSET, header: queue },
      5_000,
    )
    expect(response.fields.get('offset')).toBe('2')
  })
})

test('a producer refreshes its route as soon as its sends are forwarded', async () => {
  const cluster = opened(await startCluster())
  const old = leaderOf(cluster)
  // Create the topic explicitly: an auto-created topic's provisional route is refreshed after a second anyway.
  await opened(new Admin({ namesrv: cluster.namesrv })).createTopic({ topic: 'demo', queues: 4 })
  const producer = opened(new Producer({ namesrv: cluster.namesrv, group: 'p', routeRefreshMs: 600_000 }))
  await producer.start()
  await producer.send({ topic: 'demo', body: 'before' })
  const to = cluster.nodes.find(({ id }) => id !== old.id)?.id ?? ''
  let events = ''
  const onRoute = (event: unknown): void => {
    events += JSON.stringify(event)
  }
  channels.route.subscribe(onRoute)
  onTestFinished(() => channels.route.unsubscribe(onRoute))
  await withRemoting((client) =>
    client.invoke(old.address, { code: RaftmqCode.TRANSFER_LEADERSHIP, header: { to } }, 5_000),
  )
  const next = await nextLeader(cluster, old)
  await until("the producer has the new leader's route", async () => {
    await producer.send({ topic: 'demo', body: 'after' })
    return events.includes(`"${next.address}"`)
  })
})
