/** The layout without a load balancer: several groups on the same three hosts. */
import { test } from 'vitest'
import { Admin, Producer } from '../../../src/client/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { hasLoopbackRange, HOSTS, leaderAmong, openGroup, openNamesrv } from '../support/three-hosts.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'

test.runIf(hasLoopbackRange)(
  'groups on the same hosts spread their leaders, and sends survive the loss of a host',
  async () => {
    const namesrv = await openNamesrv()
    const names = ['broker-a', 'broker-b']
    const groups = await Promise.all(
      names.map((brokerName) => openGroup({ brokerName, namesrvAddr: namesrv, metadataBrokerName: 'broker-a' })),
    )
    const admin = opened(new Admin({ namesrv }))
    await admin.createTopic({ topic: 'orders', queues: 1 })
    // The first node founds each group and leads it. Balancing would respect a transfer by the test for ten minutes.
    const leaderHosts = async () => new Set((await Promise.all(groups.map(leaderAmong))).map(({ host }) => host))
    await until('the leaders are on different hosts', async () => (await leaderHosts()).size === 2, 70_000)
    const producer = opened(new Producer({ namesrv, log: silentLog, ...PATIENT_SENDS }))
    await producer.start()
    await producer.send({ topic: 'orders', body: 'before' })
    for (const [first] of groups) first?.broker.kill()
    for (const body of ['one', 'two']) await producer.send({ topic: 'orders', body })
  },
)

test.runIf(hasLoopbackRange)('groups whose nodes have addresses of their own spread by raftHostId', async () => {
  const namesrvAddr = await openNamesrv()
  const groups = await Promise.all(
    ['broker-a', 'broker-b'].map((brokerName, group) =>
      openGroup((node) => ({
        brokerName,
        namesrvAddr,
        metadataBrokerName: 'broker-a',
        brokerIP1: group === 0 ? (HOSTS[node] ?? '') : `::ffff:${HOSTS[node]}`,
        raftHostId: `machine-${node}`,
      })),
    ),
  )
  const leaders = async () => new Set((await Promise.all(groups.map(leaderAmong))).map(({ id }) => id))
  await until('the leaders are on different hosts', async () => (await leaders()).size === 2, 70_000)
})
