/** The layout without a load balancer: several groups on the same three hosts. */
import { expect, test } from 'vitest'
import { betterLeaders, type GroupHosts } from '../../../src/broker/foundation/group/leader-balancer.ts'
import { Admin, Producer } from '../../../src/client/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { hasLoopbackRange, HOSTS, leaderAmong, openGroup, openNamesrv } from '../support/three-hosts.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'

const tableOf = (leaders: readonly number[]): GroupHosts =>
  new Map(
    leaders.map((leader, group) => [`g${group}`, new Map(HOSTS.map((host, at) => [at === leader ? 0 : at + 1, host]))]),
  )

test('leaders that all move at once reach an even spread from any placement, and then stay', () => {
  for (let placement = 0; placement < 3 ** 6; placement++) {
    let leaders = Array.from(placement.toString(3).padStart(6, '0'), Number)
    const step = (): number[] =>
      leaders.map((leader, group) => Number(betterLeaders(`g${group}`, tableOf(leaders))[0]?.slice(1) ?? leader))
    for (let round = 0; round < 4; round++) leaders = step()
    expect(leaders.toSorted((a, b) => a - b)).toEqual([0, 0, 1, 1, 2, 2])
    expect(step()).toEqual(leaders)
  }
})

test.runIf(hasLoopbackRange)(
  'groups on the same hosts spread their leaders, and sends survive the loss of a host',
  async () => {
    const namesrv = await openNamesrv()
    const names = ['broker-a', 'broker-b']
    const groups = await Promise.all(
      names.map((brokerName) => openGroup({ brokerName, namesrvAddr: namesrv, raftBalanceLeaders: true })),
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
