/**
 * Recovery from one surviving data directory after a permanent loss of the majority (`raftmq recover
 * --force-single-node`).
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startBroker } from '../../../../src/server/main.ts'
import type { RunningBroker } from '../../../../src/server/running-broker.ts'
import { register } from '../../../../src/cli/commands/recovery/recover.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { startNamesrv } from '../../../../src/process/start-namesrv.ts'
import { localNamesrvOptions } from '../../../../src/local-cluster/cluster-directory.ts'
import { Admin, Producer, PushConsumer } from '../../../../src/client/index.ts'
import type { Cluster, ClusterNode } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog, type Log } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { runWith, type Outcome } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { converged, deleteOldSegments, runtimeInfo } from '../../support/cluster-state.ts'
import { startCluster, nodeConfiguration } from '../../../support/cluster.ts'

type Properties = Readonly<Record<string, string>>

const recover = runWith([register])

/** Runs the command against the node configured by `properties`. */
function recoverSingleNode(dir: string, properties: Properties, ...args: string[]): Promise<Outcome> {
  const file = join(dir, 'broker.properties')
  const lines = Object.entries(properties).map(([key, value]) => `${key}=${value}\n`)
  writeFileSync(file, lines.join(''))
  return recover(['recover', '--force-single-node', '-c', file, ...args])
}

/** The properties that locate a cluster node's data directory. */
const propertiesFor = ({ id, dir }: ClusterNode): Properties => ({
  brokerName: 'broker-a',
  enableDLegerCommitLog: 'true',
  dLegerSelfId: id,
  dLegerPeers: `${id}-127.0.0.1:1`,
  storePathRootDir: join(dir, 'store'),
})

const untilUnlocked = (directory: string): Promise<unknown> =>
  until(`${directory} is unlocked`, () => !existsSync(join(directory, 'lock', 'holder')))

async function send(namesrv: string, bodies: readonly string[]): Promise<void> {
  const producer = new Producer({ namesrv, group: 'test-producers' })
  await producer.start()
  await Promise.all(bodies.map((body) => producer.send({ topic: 'traffic', body })))
  await producer.close()
}

/** Consumes `count` messages from the committed offsets of `group`. */
async function consume(namesrv: string, group: string, count: number): Promise<readonly string[]> {
  const consumer = new PushConsumer({ namesrv, group, from: 'first' }).subscribe('traffic')
  const seen: string[] = []
  await consumer.run((message) => {
    seen.push(message.body.toString())
    return Promise.resolve()
  })
  await until(`${group} has ${count} messages`, () => seen.length >= count)
  await consumer.close()
  return seen.toSorted()
}

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix} ${String(at).padStart(3, '0')}`)

async function rolesIn(cluster: Cluster): Promise<Properties> {
  const admin = new Admin({ namesrv: cluster.namesrv })
  const { members } = await admin.members('broker-a')
  admin.close()
  return Object.fromEntries(members.map(({ id, role }) => [id, role]))
}

test.each([
  { removed: ['tables/CURRENT'], loss: undefined },
  { removed: ['tables'], loss: 'its tables are lost' },
  { removed: ['derived'], loss: 'its queue starts are lost' },
])('a survivor without $removed keeps the messages that retention has left', async ({ removed, loss }) => {
  const cluster = opened(await startCluster({ nodes: 2, properties: { mappedFileSizeCommitLog: '65536' } }))
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  await send(cluster.namesrv, numbered('x'.repeat(1000), 200))
  await deleteOldSegments(cluster)
  await send(cluster.namesrv, numbered('kept', 20))
  await until('the replicas converge', () => converged(cluster))
  const queues = await admin.topicStats('traffic')
  for (const node of cluster.nodes) cluster.kill(node)
  const survivor = present(cluster.nodes[0], 'a node')
  await untilUnlocked(join(survivor.dir, 'store'))
  for (const name of removed) await rm(join(survivor.dir, 'store', name), { recursive: true })

  // A dry run leaves the loss to be found again.
  for (const run of [['--dry-run'], ['--yes']].slice(0, loss === undefined ? 1 : 2)) {
    const { notes } = await recoverSingleNode(survivor.dir, propertiesFor(survivor), ...run)
    expect(notes).toContain(loss ?? 'dry run: nothing was changed')
  }
  const done = await recoverSingleNode(survivor.dir, propertiesFor(survivor), '--yes', '--unsafe')
  expect(done.error).toBeUndefined()
  await cluster.restart(survivor)
  await cluster.ready()
  if (removed.includes('tables')) await admin.createTopic({ topic: 'traffic', queues: queues.length })
  const count = queues.reduce((sum, { messages }) => sum + messages, 0)
  expect(await consume(cluster.namesrv, 'readers', count)).toEqual(expect.arrayContaining(numbered('kept', 20)))
})

test('an only voter that has lost its queue starts leaves a gap, and names the groups that have to cross it', async () => {
  const cluster = opened(await startCluster({ nodes: 1, properties: { mappedFileSizeCommitLog: '65536' } }))
  await send(cluster.namesrv, numbered('x'.repeat(1000), 200))
  await consume(cluster.namesrv, 'readers', 200)
  await deleteOldSegments(cluster)
  const node = present(cluster.nodes[0], 'a node')
  cluster.kill(node)
  await untilUnlocked(join(node.dir, 'store'))
  await rm(join(node.dir, 'store', 'derived'), { recursive: true })
  const { notes } = await recoverSingleNode(node.dir, propertiesFor(node), '--yes', '--unsafe')
  await cluster.restart(node)
  await cluster.ready()
  const producer = opened(new Producer({ namesrv: cluster.namesrv }))
  await producer.start()
  expect((await producer.send({ topic: 'traffic', body: 'next' })).queueOffset).toBeGreaterThan(200)
  expect(notes).toMatch(/after a gap .* consumer groups that have to cross it: readers$/m)
})

test('one surviving node recovers all acknowledged messages, and the group grows again', async () => {
  const errors: string[] = []
  const log: Log = { ...silentLog, error: (_fields, message) => errors.push(message) }
  const cluster = opened(await startCluster({ log }))
  const before = numbered('before', 100)
  await send(cluster.namesrv, before)
  expect(await consume(cluster.namesrv, 'readers', 100)).toEqual(before)
  await until('the replicas converge', () => converged(cluster))
  const [survivor, returning, lost] = cluster.nodes
  if (survivor === undefined || returning === undefined || lost === undefined) throw new Error('expected three nodes')
  expect((await recoverSingleNode(survivor.dir, propertiesFor(survivor))).error).toContain('is in use')
  cluster.kill(survivor)
  await untilUnlocked(join(survivor.dir, 'store'))
  const withLivePeers = await recoverSingleNode(survivor.dir, propertiesFor(survivor), '--yes')
  expect(withLivePeers.notes).toMatch(
    /^WARNING: other nodes are reachable: n1 at 127\.0\.0\.1:\d+, n2 at 127\.0\.0\.1:\d+\. /m,
  )
  expect(withLivePeers.error).toContain('Nothing was changed. To recover from this replica, add --unsafe')
  for (const node of [returning, lost]) cluster.kill(node)
  for (const node of cluster.nodes) await untilUnlocked(join(node.dir, 'store'))
  for (const node of [returning, lost]) await rm(node.dir, { recursive: true })

  const dryRun = await recoverSingleNode(survivor.dir, propertiesFor(survivor), '--dry-run')
  expect(dryRun.notes).toMatch(/^n0 +complete +\d+ +\d+ +\d{4}-/m)
  expect(dryRun.notes).toContain('These nodes will be removed permanently, regardless of their data: n1, n2.')
  expect(dryRun.notes).toContain('dry run: nothing was changed')
  const done = await recoverSingleNode(survivor.dir, propertiesFor(survivor), '--yes')
  expect(done.notes).toContain('n0 is now the only voter in broker-a')

  await cluster.restart(survivor)
  await cluster.ready()
  expect(await rolesIn(cluster)).toEqual({ n0: 'voter' })
  await until('an unbounded loss is declared', async () =>
    (await runtimeInfo(survivor))
      .get('raftmq.losses')
      ?.includes('"maxBytes":null,"isUnclean":true,"acknowledgedFromMs":'),
  )
  const after = numbered('later', 50)
  await send(cluster.namesrv, after)
  // This group has already consumed the earlier messages.
  expect(await consume(cluster.namesrv, 'readers', 50)).toEqual(after)
  expect(await consume(cluster.namesrv, 'new-readers', 150)).toEqual([...before, ...after])

  await cluster.addNode()
  expect(await rolesIn(cluster)).toEqual({ n0: 'voter', n3: 'voter' })
  await cluster.restart(returning)
  await until('n1 is rejected', () => returning.status === undefined)
  expect(errors).toContain('n1 was permanently removed from broker-a and is shutting down')
  expect(await rolesIn(cluster)).toEqual({ n0: 'voter', n3: 'voter' })
})

test('a returning former majority does not override the recovered node', async () => {
  const cluster = opened(await startCluster())
  await send(cluster.namesrv, numbered('before', 20))
  await until('the replicas converge', () => converged(cluster))
  const [survivor, ...others] = cluster.nodes
  if (survivor === undefined) throw new Error('expected three nodes')
  for (const node of cluster.nodes) cluster.kill(node)
  for (const node of cluster.nodes) await untilUnlocked(join(node.dir, 'store'))
  expect((await recoverSingleNode(survivor.dir, propertiesFor(survivor), '--yes')).error).toBeUndefined()
  await Promise.all(others.map((node) => cluster.restart(node)))
  await until('a former member is the leader', () => cluster.leader())
  await cluster.restart(survivor)
  const untilSoleLeader = async (): Promise<void> => {
    await until('both former members are rejected', () => others.every(({ status }) => status === undefined))
    await until('n0 leads', () => cluster.leader()?.id === 'n0')
  }
  await untilSoleLeader()
  // When all start together, the former members learn of their removal during start-up.
  await cluster.stop(survivor)
  await Promise.all(cluster.nodes.map((node) => cluster.restart(node)))
  await untilSoleLeader()
  expect(await rolesIn(cluster)).toEqual({ n0: 'voter' })
  await send(cluster.namesrv, numbered('later', 20))
  expect(await consume(cluster.namesrv, 'readers', 40)).toHaveLength(40)
})

async function start(properties: Properties): Promise<RunningBroker> {
  const parts = { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid }
  return opened(await startBroker(nodeConfiguration(properties), parts))
}

test('a slave whose master is lost recovers as a single-node group', async () => {
  const dir = temporaryDirectory()
  const namesrv = opened(await startNamesrv(localNamesrvOptions(dir, 0), silentLog))
  const namesrvAddr = `127.0.0.1:${namesrv.port}`
  const [listenPort = 0, haListenPort = 0, slavePort = 0, slaveHaPort = 0] = await unusedPorts(4, systemRandom)
  const both = {
    brokerName: 'broker-a',
    namesrvAddr,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    vipChannel: 'false',
  }
  const master = await start({
    ...both,
    listenPort: String(listenPort),
    haListenPort: String(haListenPort),
    storePathRootDir: join(dir, 'master'),
  })
  const slaveFile = {
    ...both,
    brokerRole: 'SLAVE',
    brokerId: '1',
    listenPort: String(slavePort),
    haListenPort: String(slaveHaPort),
    storePathRootDir: join(dir, 'slave'),
  }
  const slave = await start(slaveFile)
  const before = numbered('before', 20)
  await send(namesrvAddr, before)
  const admin = opened(new Admin({ namesrv: namesrvAddr }))
  await until('the slave has caught up', async () => {
    const rows = (await admin.members('broker-a')).members
    return rows.some(
      ({ role, isInitialSyncComplete, lagEntries }) => role === 'learner' && isInitialSyncComplete && lagEntries === 0,
    )
  })
  for (const node of [master, slave]) {
    node.kill()
    await node.ended
  }
  await rm(join(dir, 'master'), { recursive: true })

  const { error = '' } = await recoverSingleNode(dir, slaveFile, '--yes')
  const [, suggested = ''] = /leader: set (.* dLegerPeers=[\w.:-]+)/.exec(error) ?? []
  expect(suggested).toBe(`enableDLegerCommitLog=true, dLegerSelfId=n1 and dLegerPeers=n1-127.0.0.1:${slaveHaPort}`)
  const file = { ...slaveFile, ...Object.fromEntries(suggested.split(/, | and /).map((pair) => pair.split('='))) }
  expect((await recoverSingleNode(dir, file, '--yes')).notes).toContain('n1 is now the only voter in broker-a')
  const node = await start(file)
  await until('the node is the leader', () => node.status.role === 'leader' && node.status.isReady)
  const after = numbered('later', 20)
  await send(namesrvAddr, after)
  expect(await consume(namesrvAddr, 'readers', 40)).toEqual([...before, ...after])
})

test('a single node recovers by dropping corrupt entries that it had not applied', async () => {
  const dir = temporaryDirectory()
  const namesrv = opened(await startNamesrv(localNamesrvOptions(dir, 0), silentLog))
  const namesrvAddr = `127.0.0.1:${namesrv.port}`
  const [listenPort = 0, haListenPort = 0] = await unusedPorts(2, systemRandom)
  const store = join(dir, 'store')
  const file = {
    brokerName: 'broker-a',
    namesrvAddr,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    vipChannel: 'false',
    listenPort: String(listenPort),
    haListenPort: String(haListenPort),
    storePathRootDir: store,
  }
  const before = await start(file)
  await send(namesrvAddr, numbered('before', 20))
  const segment = join(store, 'commitlog', '0'.repeat(20))
  const offset = readFileSync(segment).indexOf('before 010')
  await until('the sync mark covers the message', () =>
    [...readFileSync(join(store, 'sync-mark'), 'latin1').matchAll(/"at":\[(\d+)/g)].some(
      ([, at]) => Number(at) > offset + 10,
    ),
  )
  before.kill()
  await before.ended
  const bytes = readFileSync(segment)
  bytes.write('B', offset)
  writeFileSync(segment, bytes)
  await rm(join(store, 'derived', 'checkpoint'), { force: true })

  const stuck = await start(file)
  await until('the node is the leader', () => stuck.status.role === 'leader')
  expect(stuck.status.isReady).toBe(false)
  stuck.kill()
  await stuck.ended
  expect((await recoverSingleNode(dir, file, '--dry-run')).notes).toMatch(/^DATA LOSS if you continue: entries \d+/m)
  const done = await recoverSingleNode(dir, file, '--unsafe', '--yes')
  expect(done.notes).toContain('discarded the corrupt entries of n0; you can now start it')
  const node = await start(file)
  await until('the node is ready', () => node.status.isReady)
  await send(namesrvAddr, numbered('later', 20))
  const admin = opened(new Admin({ namesrv: namesrvAddr }))
  await until('the loss is reported', async () =>
    (await admin.nodes()).some(({ runtime }) => runtime?.get('raftmq.losses')?.includes('"corruptBytes":') === true),
  )
})
