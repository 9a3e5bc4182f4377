/** Scripted cases beside the liveness scope, which covers sends and deliveries while a fault lasts. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { addressOf, BROKER, CLIENT_HOST, type Machine } from '../../sim/node/machine.ts'
import { namesrvAddr } from '../../sim/node/name-server.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { callAsync } from '../../src/broker/foundation/api/broker-api.ts'
import { gatewayContext } from '../../src/gateway/routing/holder-client.ts'
import { groupOperations } from '../../src/broker/foundation/group/operations.ts'
import { standaloneBudgets } from '../../src/broker/foundation/limits/registries.ts'
import { ClusterClient } from '../../src/gateway/routing/cluster-client.ts'
import { present } from '../../src/lib/assert.ts'
import { silentLog } from '../../src/lib/log.ts'
import { DamagedFrames } from '../../src/net/frame-checksum.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { idleGroup, sendHeader } from './scripted-requests.ts'
import { callAsync as callByName } from '../../testkit/operations.ts'

const TOPIC = 'orders'
const apiOf = ({ process }: Machine) => present(process?.broker, 'a running node').api

async function group(properties = {}) {
  const harness = await idleGroup({ nodes: 3 }, (cluster) => {
    cluster.propertiesOf = () => properties
  })
  const { cluster, host, wait } = harness
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 30_000, 'the call ends', work)
  await run(host.admin.createTopic({ topic: TOPIC, queues: 1 }))
  await wait(4_000)
  return { ...harness, run, leader: present(cluster.leader, 'a leader'), terms: cluster.terms }
}

test('an entry that needs longer than an election timeout to reach the followers causes no election', async () => {
  const { cluster, host, run, leader, terms } = await group({ mappedFileSizeCommitLog: 16 << 20 })
  cluster.network.bytesPerMs.set(leader.host, 700)
  const request = { code: RequestCode.SEND_MESSAGE, header: sendHeader(TOPIC), body: Buffer.alloc(1_000_000) }
  const { code } = await run(host.invoke(addressOf(leader), request, { timeoutMs: 3_000 }))
  expect([code, cluster.terms]).toEqual([ResponseCode.SUCCESS, terms])
})

test('disks that all hang cause no election, and take no node out of service', async () => {
  const { cluster, host, leader, wait, terms } = await group()
  for (const { disk } of cluster.machines) disk.faults.hangs = 'syncs'
  const request = { code: RequestCode.SEND_MESSAGE, header: sendHeader(TOPIC), body: Buffer.from('x') }
  void host.invoke(addressOf(leader), request).catch(() => undefined)
  await wait(12_000)
  expect([cluster.terms, cluster.machines.map(({ process }) => process?.broker?.isHealthy)]).toEqual([
    terms,
    [true, true, true],
  ])
})

test('followers without descriptors are not reported as a full disk', async () => {
  const { cluster, host, run, leader, wait } = await group()
  for (const machine of cluster.machines) machine.disk.faults.lacksDescriptors = machine !== leader
  const request = { code: RequestCode.SEND_MESSAGE, header: sendHeader(TOPIC), body: Buffer.from('x') }
  void host.invoke(addressOf(leader), request).catch(() => undefined)
  await wait(5_000)
  const { code, remark } = await run(host.invoke(addressOf(leader), request))
  expect(code).toBe(ResponseCode.SYSTEM_BUSY)
  expect(remark).toMatch(/^this attempt was not stored: .* no file descriptor left/)
})

describe("an administrator's transfer away from the preferred leader", () => {
  test('holds until that node has restarted', async () => {
    const { cluster, run, leader, wait } = await group({ preferredLeaderId: 'n0;n1' })
    await run(callAsync(apiOf(leader), groupOperations.transferLeadership, gatewayContext(), { to: 'n2' }))
    await wait(30_000)
    expect([leader.id, cluster.leader?.id]).toEqual(['n0', 'n2'])
    cluster.kill(leader)
    await wait(10_000)
    expect(cluster.leader?.id).toBe('n2')
    cluster.boot(leader)
    await wait(10_000)
    expect(cluster.leader?.id).toBe('n0')
  })
})

test('a proxy that cannot reach the leader calls through a follower, and returns to the leader', async () => {
  const { cluster, host, run, leader, terms, wait } = await group()
  const { clock, random } = host
  const sockets = cluster.network.socketsOf({ host: CLIENT_HOST, clock })
  const proxy = new ClusterClient({
    budgets: standaloneBudgets(),
    namesrvs: () => namesrvAddr.split(';'),
    clusterSecret: undefined,
    sockets,
    damagedFrames: new DamagedFrames({ clock, log: silentLog }),
    clock,
    random,
    log: silentLog,
  })
  onTestFinished(() => proxy.close())
  const call = () => run(callAsync(proxy.broker(BROKER), groupOperations.listMembers, gatewayContext(), {}))
  await call()
  const { partitions } = cluster.network
  partitions.isolate(leader.host, [CLIENT_HOST])
  await wait(10_000)
  expect(await call()).toMatchObject({ broker: BROKER })
  partitions.heal()
  await wait(3_000)
  for (const machine of cluster.machines) if (machine !== leader) partitions.isolate(machine.host, [CLIENT_HOST])
  expect([(await call()).broker, cluster.terms]).toEqual([BROKER, terms])
})

test('cluster-wide changes reach a group whose leader has no link to the leader of the metadata group', async () => {
  const { cluster, run, leader, wait } = await group()
  for (const machine of cluster.addGroup('broker-b', 1)) cluster.boot(machine)
  await wait(6_000)
  const other = present(cluster.leaderOf('broker-b'), 'a second leader')
  cluster.network.partitions.isolate(leader.host, [other.host])
  await wait(10_000)
  await run(callByName(apiOf(leader), 'createUser', gatewayContext(), { username: 'eve', password: 'a long password' }))
  await wait(5_000)
  const digestOf = (machine: Machine) => run(callByName(apiOf(machine), 'digestClusterMetadata', gatewayContext(), {}))
  expect(await digestOf(other)).toEqual(await digestOf(leader))
})
