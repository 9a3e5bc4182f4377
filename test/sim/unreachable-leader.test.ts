import { describe, expect, onTestFinished, test } from 'vitest'
import type { Cluster } from '../../sim/node/cluster.ts'
import { CLIENT_HOST } from '../../sim/node/machine.ts'
import { NAMESRV_HOSTS } from '../../sim/node/name-server.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { Producer } from '../../src/client/producer/producer.ts'
import { present } from '../../src/lib/assert.ts'
import { idleGroup } from './scripted-requests.ts'

const TOPIC = 'orders'

async function group(configure?: (cluster: Cluster) => void) {
  const harness = await idleGroup({ nodes: 3 }, configure)
  const { cluster, host, wait } = harness
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 30_000, 'the call ends', work)
  await run(host.admin.createTopic({ topic: TOPIC, queues: 1 }))
  await wait(4_000)
  const leader = present(cluster.leader, 'a leader')
  return { ...harness, run, leader, terms: cluster.terms, partitions: cluster.network.partitions }
}

describe('a leader that reaches its peers but no name server', () => {
  test('transfers leadership once, to the member that reaches one, although it is the preferred leader', async () => {
    const { cluster, leader, terms, partitions, wait } = await group((created) => {
      created.propertiesOf = () => ({ preferredLeaderId: 'n0' })
    })
    const [, second, third] = cluster.machines
    expect(leader.id).toBe('n0')
    for (const machine of [leader, present(second, 'a member')]) {
      partitions.isolate(machine.host, [CLIENT_HOST, ...NAMESRV_HOSTS])
    }
    const roleOfThird = (): string | undefined => third?.process?.broker?.status.role
    await wait(9_000)
    expect(roleOfThird()).toBe('leader')
    await wait(30_000)
    expect(cluster.terms).toBe(terms + 1)

    partitions.heal()
    await wait(20_000)
    expect([cluster.leader?.id, cluster.terms]).toEqual(['n0', terms + 2])
  })

  test('stays through an outage that all members see, also if a follower restarts and sees its end first', async () => {
    const { cluster, leader, terms, partitions, wait } = await group()
    const follower = present(
      cluster.machines.find((machine) => machine !== leader),
      'a follower',
    )
    for (const namesrv of NAMESRV_HOSTS) partitions.isolate(namesrv, cluster.hosts)
    await wait(12_000)
    cluster.kill(follower)
    cluster.boot(follower)
    await wait(10_000)
    partitions.rejoin(follower.host)
    await wait(3_000)
    partitions.heal()
    await wait(15_000)
    expect([cluster.leader, cluster.terms]).toEqual([leader, terms])
  })

  test('stays while it reaches one of the name servers', async () => {
    const { cluster, leader, terms, partitions, wait } = await group()
    partitions.isolate(leader.host, [NAMESRV_HOSTS[0]])
    await wait(15_000)
    expect(cluster.terms).toBe(terms)
  })
})

describe('a client that cannot reach the leader', () => {
  test.each(['connected', 'new'])('sends and consumes through a follower if it is %s', async (state) => {
    const { cluster, host, run, leader, terms, partitions, wait } = await group()
    const producer = new Producer({ ...host.options(), group: 'p' })
    const consumer = host.consumer('g', TOPIC)
    await run(producer.start())
    const bodies = new Set<string>()
    onTestFinished(async () => void (await run(Promise.all([producer.close(), consumer.close()]))))
    const consume = (): Promise<unknown> => run(consumer.run((message) => void bodies.add(message.body.toString())))
    const expectDelivery = async (body: string): Promise<void> => {
      await run(producer.send({ topic: TOPIC, body }))
      expect(await cluster.run(cluster.scheduler.nowMs + 10_000, () => bodies.has(body))).toBe(true)
    }
    if (state === 'connected') await consume().then(() => expectDelivery('before'))
    partitions.isolate(leader.host, [CLIENT_HOST])
    if (state === 'new') await consume()
    await expectDelivery('during')

    // The followers can be lost only after the client has returned to the leader.
    partitions.heal()
    await wait(7_000)
    for (const machine of cluster.machines) if (machine !== leader) partitions.isolate(machine.host, [CLIENT_HOST])
    const startMs = cluster.scheduler.nowMs
    await expectDelivery('after')
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(500)
    expect(cluster.terms).toBe(terms)
  })

  test('administers the group through a follower', async () => {
    const { cluster, host, run, leader, partitions } = await group()
    partitions.isolate(leader.host, [CLIENT_HOST])
    const { admin } = host.neighbor(CLIENT_HOST)
    await run(admin.createTopic({ topic: 'other', queues: 1 }))
    expect(cluster.leader).toBe(leader)
  })
})
