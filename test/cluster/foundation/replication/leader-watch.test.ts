import { expect, test } from 'vitest'
import { ClientCore } from '../../../../src/client/core/client-core.ts'
import { maxOffset } from '../../../../src/client/core/broker-client.ts'
import { resolveClientOptions } from '../../../../src/client/core/options.ts'
import { Admin } from '../../../../src/client/index.ts'
import { nodeSockets, type Sockets, type StreamSocket } from '../../../../src/net/sockets.ts'
import { RaftmqCode } from '../../../../src/remoting/codes.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { withRemoting } from '../../support/admin-calls.ts'
import { leaderOf, nextLeader } from '../../support/cluster-state.ts'
import { startCluster } from '../../../support/cluster.ts'

/** A timeout that no test reaches. */
const LONG_MS = 600_000
const queue = { topic: 'demo', brokerName: 'broker-a', queueId: 0 }

test('a client learns of a new leader without polling and abandons requests at the silent old one', async () => {
  const cluster = opened(await startCluster())
  await opened(new Admin({ namesrv: cluster.namesrv })).createTopic({ topic: queue.topic, queues: 1 })
  const old = leaderOf(cluster)
  let toOld: StreamSocket | undefined
  const connect: Sockets['connect'] = (endpoint, connected) => {
    const socket = nodeSockets.connect(endpoint, connected)
    if (old.address === `${endpoint.host}:${endpoint.port}`) toOld = socket
    return socket
  }
  const timeouts = { requestTimeoutMs: LONG_MS, routeRefreshMs: LONG_MS }
  const options = resolveClientOptions({ namesrv: cluster.namesrv, ...timeouts, sockets: { ...nodeSockets, connect } })
  const core = opened(new ClientCore({ options }))
  core.start()
  const query = (): Promise<number> =>
    core.callLeader(queue, (address, limits) => maxOffset(core.invoke, address, queue, limits), { timeoutMs: LONG_MS })
  await until('the topic has a route', async () => (await core.routes.refresh(queue.topic)) !== undefined)
  expect(await query()).toBe(0)

  if (toOld !== undefined) toOld.write = () => true
  const stalled = query()
  const to = cluster.nodes.find(({ id }) => id !== old.id)?.id ?? ''
  await withRemoting((client) =>
    client.invoke(old.address, { code: RaftmqCode.TRANSFER_LEADERSHIP, header: { to } }, 30_000),
  )
  const next = await nextLeader(cluster, old)

  expect(await stalled).toBe(0)
  expect(core.routes.leader(queue.brokerName)).toBe(next.address)
  expect(toOld?.destroyed).toBe(true)
})
