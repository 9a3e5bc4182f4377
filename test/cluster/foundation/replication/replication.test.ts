import { existsSync } from 'node:fs'
import { readFile, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { describe, expect, test } from 'vitest'
import type { Cluster, ClusterNode, StartClusterOptions } from '../../../../src/index.ts'
import { Admin, Producer, PushConsumer } from '../../../../src/client/index.ts'
import { opened } from '../../../support/open.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { until } from '../../../support/until.ts'
import { converged, runtimeInfo, leaderOf } from '../../support/cluster-state.ts'
import { unpadded } from '../../../../sim/node/unpadded.ts'
import { startCluster } from '../../../support/cluster.ts'

const start = async (options: StartClusterOptions = {}): Promise<Cluster> => opened(await startCluster(options))

async function produce(namesrv: string, topic: string, bodies: readonly string[]): Promise<void> {
  const producer = new Producer({ namesrv, group: 'test-producers', ...PATIENT_SENDS })
  await producer.start()
  await Promise.all(bodies.map((body) => producer.send({ topic, body: Buffer.from(body) })))
  await producer.close()
}

/** Consumes until all of `wanted` has arrived. A message is acknowledged when the next one is requested. */
async function consume(namesrv: string, topic: string, group: string, wanted: readonly string[]): Promise<string[]> {
  const missing = new Set(wanted)
  const consumer = new PushConsumer({ namesrv, group, from: 'first' })
  consumer.subscribe(topic)
  const bodies = new Set<string>()
  await consumer.start()
  for await (const message of consumer) {
    const body = message.body.toString()
    bodies.add(body)
    missing.delete(body)
    if (missing.size === 0) break
  }
  await consumer.close()
  return [...bodies].sort()
}

const numbered = (count: number, prefix = 'message'): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix} ${at}`)

const everyHour = Array.from({ length: 24 }, (_, hour) => hour).join(';')

async function logBytes(node: ClusterNode): Promise<Buffer> {
  const directory = join(node.dir, 'store', 'commitlog')
  const names = (await readdir(directory)).filter((name) => /^\d{20}$/.test(name)).sort()
  return unpadded(Buffer.concat(await Promise.all(names.map((name) => readFile(join(directory, name))))))
}

describe('three-node group', () => {
  test('loses no acknowledged message, topic or offset when the leader is killed', async () => {
    const cluster = await start()
    const earlier = numbered(200)
    const later = numbered(100, 'later')
    await produce(cluster.namesrv, 'before', earlier)
    expect(await consume(cluster.namesrv, 'before', 'readers', earlier)).toHaveLength(200)
    const first = leaderOf(cluster)
    cluster.kill(first)
    await produce(cluster.namesrv, 'before', later)
    // Offsets are replicated, so only the new messages and the one unacknowledged message arrive.
    expect((await consume(cluster.namesrv, 'before', 'readers', later)).length).toBeLessThanOrEqual(later.length + 1)
    expect(await consume(cluster.namesrv, 'before', 'others', [...earlier, ...later])).toHaveLength(300)
    await cluster.restart(first)
    await until('the replicas converge', () => converged(cluster))
    const logs = await Promise.all(cluster.nodes.map(logBytes))
    const shared = Math.min(...logs.map((log) => log.length))
    expect(logs.every((log) => log.subarray(0, shared).equals((logs[0] ?? log).subarray(0, shared)))).toBe(true)
  })

  test('resynchronizes a wiped node before counting it towards a quorum', async () => {
    const cluster = await start()
    await produce(cluster.namesrv, 'kept', numbered(300))
    const wiped = cluster.nodes.find((node) => node !== cluster.leader())
    if (wiped === undefined) throw new Error('expected a follower')
    cluster.kill(wiped)
    // A node in this process completes its file operations after the kill.
    await until('the directory is unlocked', () => !existsSync(join(wiped.dir, 'store', 'lock', 'holder')))
    await rm(join(wiped.dir, 'store'), { recursive: true, maxRetries: 5 })
    await cluster.restart(wiped)
    await until('the replicas converge', () => converged(cluster))
    const other = cluster.nodes.find((node) => node !== wiped && node !== cluster.leader())
    if (other === undefined) throw new Error('expected a second follower')
    // The wiped node is now needed for the quorum, so it must have every entry.
    cluster.kill(other)
    const later = numbered(10, 'later')
    await produce(cluster.namesrv, 'kept', later)
    expect(await consume(cluster.namesrv, 'kept', 'readers', [...numbered(300), ...later])).toHaveLength(310)
  })

  test('repairs corrupt entries from a peer, byte for byte', async () => {
    const cluster = await start()
    await produce(cluster.namesrv, 'sound', numbered(300))
    const corrupt = cluster.nodes.find((node) => node !== cluster.leader())
    if (corrupt === undefined) throw new Error('expected a follower')
    await until('the replicas converge', () => converged(cluster))
    cluster.kill(corrupt)
    const path = join(corrupt.dir, 'store', 'commitlog', '0'.repeat(20))
    const bytes = await readFile(path)
    const at = Math.floor(unpadded(bytes).length / 2)
    bytes.writeUInt8(bytes.readUInt8(at) ^ 0x10, at)
    await writeFile(path, bytes)
    // Without its index file, the node scans the segment at start-up and finds the corruption.
    await rm(`${path}.index`, { force: true })
    await cluster.restart(corrupt)
    await until(
      'no corrupt ranges remain',
      async () => (await runtimeInfo(corrupt)).get('raftmq.corruptRanges') === '0',
    )
    await until('the replicas converge', () => converged(cluster))
    const [mine, theirs] = await Promise.all([logBytes(corrupt), logBytes(leaderOf(cluster))])
    expect(mine.subarray(0, bytes.length).equals(theirs.subarray(0, bytes.length))).toBe(true)
  })

  test('rebuilds corrupt tables and timers from the log', async () => {
    const cluster = await start()
    await produce(cluster.namesrv, 'kept', numbered(30))
    await until('the replicas converge', () => converged(cluster))
    const [corrupt] = cluster.nodes
    if (corrupt === undefined) throw new Error('expected a node')
    await cluster.stop(corrupt)
    for (const name of ['tables', 'timers']) {
      const database = new Level(join(corrupt.dir, 'store', name))
      await database.del('index')
      await database.close()
    }
    await cluster.restart(corrupt)
    await until('the replicas converge', () => converged(cluster))
    expect(await readdir(join(corrupt.dir, 'store'))).toEqual(
      expect.arrayContaining(['tables.damaged', 'timers.damaged']),
    )
  })

  test('fails to start if its tables are missing and cannot be rebuilt from the log', async () => {
    const properties = { mappedFileSizeCommitLog: '65536', fileReservedTime: '0', deleteWhen: everyHour }
    const cluster = await start({ nodes: 1, properties })
    await produce(cluster.namesrv, 'dropped', numbered(300, 'x'.repeat(1000)))
    const node = leaderOf(cluster)
    await until('the log start advances', async () => Number((await runtimeInfo(node)).get('raftmq.startIndex')) > 0)
    await cluster.stop(node)
    await rm(join(node.dir, 'store', 'tables'), { recursive: true })
    await expect(cluster.restart(node)).rejects.toMatchObject({
      code: 'STORE_TABLES_LOST',
      message: expect.stringContaining('restore the directory from a backup'),
    })
  })

  test('is refilled from its leader if its tables are corrupt and its log is too short to rebuild them', async () => {
    const properties = { mappedFileSizeCommitLog: '65536', fileReservedTime: '0', deleteWhen: everyHour }
    const cluster = await start({ properties })
    await produce(cluster.namesrv, 'dropped', numbered(300, 'x'.repeat(1000)))
    const node = leaderOf(cluster)
    await until('the log starts later', async () => Number((await runtimeInfo(node)).get('raftmq.startIndex')) > 0)
    await cluster.stop(node)
    const tables = new Level(join(node.dir, 'store', 'tables'))
    await tables.del('topics/dropped')
    await tables.close()
    await cluster.ready()
    await cluster.restart(node)
    await until('the replicas are equal', () => converged(cluster).catch(() => false))
    expect(await readdir(join(node.dir, 'store', 'archive'))).toContain('tables.damaged')
  })

  test('applies a runtime change of the retention time', async () => {
    const cluster = await start({ properties: { mappedFileSizeCommitLog: '65536' } })
    await produce(cluster.namesrv, 'aging', numbered(300, 'x'.repeat(1000)))
    const admin = new Admin({ namesrv: cluster.namesrv })
    await admin.updateConfig('broker-a', { fileReservedTime: '0', deleteWhen: everyHour })
    admin.close()
    for (const node of cluster.nodes) {
      const start = async (): Promise<number> => Number((await runtimeInfo(node)).get('raftmq.startIndex'))
      await until('the log start advances on every node', async () => (await start()) > 0)
    }
  })

  test('sends a snapshot to a follower that needs entries deleted by retention', async () => {
    const properties = { mappedFileSizeCommitLog: '65536', fileReservedTime: '0', deleteWhen: everyHour }
    const cluster = await start({ properties })
    await produce(cluster.namesrv, 'dropped', numbered(50))
    const lagging = cluster.nodes.find((node) => node !== cluster.leader())
    if (lagging === undefined) throw new Error('expected a follower')
    cluster.kill(lagging)
    const body = 'x'.repeat(1000)
    await produce(cluster.namesrv, 'dropped', numbered(1000, body))
    const moved = await until('the log start advances', async () => {
      const index = Number((await runtimeInfo(leaderOf(cluster))).get('raftmq.startIndex'))
      return index > 10 && index
    })
    await cluster.restart(lagging)
    await until(
      'the follower has installed the snapshot',
      async () => Number((await runtimeInfo(lagging)).get('raftmq.startIndex')) >= moved,
    )
    await until('the replicas converge', () => converged(cluster))
    await produce(cluster.namesrv, 'dropped', numbered(10, 'later'))
    await until('the replicas converge', () => converged(cluster))
  })
})
