import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { inspect } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { startCluster } from '../../support/cluster.ts'
// oxlint-disable-next-line raftmq/tolerate-stalls -- One test is about how it reads its options.
import { startCluster as startPlainCluster } from '../../../src/index.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { Producer, PushConsumer } from '../../../src/client/index.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('an in-process cluster accepts messages, survives a leader kill and removes its data on close', async () => {
  const cluster = await startCluster()
  const directory = dirname(dirname(cluster.nodes[0]?.dir ?? ''))
  try {
    expect(cluster.nodes.map(({ broker, id }) => `${broker} ${id}`)).toEqual([
      'broker-a n0',
      'broker-a n1',
      'broker-a n2',
    ])
    const producer = new Producer({ namesrv: cluster.namesrv, group: 'test' })
    await producer.start()
    await producer.send({ topic: 'test', body: Buffer.from('one') })
    const leader = cluster.leader()
    if (leader === undefined) throw new Error('the cluster is ready but has no leader')
    cluster.kill(leader)
    await cluster.ready()
    expect(cluster.leader()?.id).not.toBe(leader.id)
    await producer.send({ topic: 'test', body: Buffer.from('two') })
    await cluster.restart(leader)
    await cluster.ready()
    await producer.close()
  } finally {
    await cluster.close()
  }
  expect(existsSync(directory)).toBe(false)
})

test('retries with other ports if a chosen port is already in use', async () => {
  const other = createServer().listen(0, '127.0.0.1')
  onTestFinished(() => void other.close())
  await once(other, 'listening')
  const address = other.address()
  const taken = typeof address === 'object' ? address?.port : undefined
  const ports = [taken, ...(await unusedPorts(1, systemRandom))]
  const properties = {
    get listenPort(): string {
      return String(ports.shift())
    },
  }
  const cluster = await startPlainCluster({ nodes: 1, properties })
  onTestFinished(() => cluster.close())
  expect([cluster.leader()?.id, ports]).toEqual(['n0', []])
})

test("supports `await using` and logs to the caller's logger", async () => {
  const entries: object[] = []
  const record = (fields: object, text: string): void => void entries.push({ ...fields, text })
  let directory = ''
  {
    await using cluster = await startCluster({
      nodes: 1,
      log: { debug() {}, info: record, warn: record, error: record },
    })
    directory = cluster.nodes[0]?.dir ?? ''
    expect(existsSync(directory)).toBe(true)
  }
  expect(existsSync(directory)).toBe(false)
  expect(entries).toContainEqual(expect.objectContaining({ broker: 'broker-a', node: 'n0' }))
})

test.each([{ flush: 'yes' }, { replication: 'SYNC' }])(
  'rejects an invalid mode instead of treating it as async (%j)',
  async (mode) => {
    const [[name, value] = []] = Object.entries(mode)
    await expect(Reflect.apply(startCluster, undefined, [{ ...mode, nodes: 1 }])).rejects.toMatchObject({
      code: 'CLUSTER_INVALID',
      message: `${name} must be sync or async, got ${value}`,
    })
  },
)

test('keeps data and mode in a caller-provided directory', async () => {
  const dir = temporaryDirectory()
  const first = await startCluster({ nodes: 1, dir, flush: 'async' })
  await first.close()
  expect(existsSync(join(dir, 'broker-a/n0/store'))).toBe(true)
  const again = await startCluster({ nodes: 1, dir })
  expect(again.leader()?.id).toBe('n0')
  expect(again.leader()?.status?.mode).toEqual({ flush: 'async', replication: 'sync' })
  await again.close()
})

test('closing during a node restart leaves no node running', async () => {
  const dir = temporaryDirectory()
  const cluster = await startCluster({ nodes: 1, dir })
  const [node] = cluster.nodes
  if (node === undefined) throw new Error('expected one node')
  await cluster.stop(node)
  const restarting = cluster.restart(node)
  for (let turns = 0; turns < 5; turns++) await turn()
  await cluster.close()
  await restarting
  // The directory lock has been released.
  await expect(startCluster({ nodes: 1, dir }).then((again) => again.close())).resolves.toBeUndefined()
})

test('ready() waits for a leader when all nodes were stopped', async () => {
  const cluster = await startCluster({ nodes: 1 })
  try {
    const [node] = cluster.nodes
    if (node === undefined) throw new Error('expected one node')
    await cluster.stop(node)
    const restarting = cluster.restart(node)
    await cluster.ready()
    expect(cluster.leader()?.id).toBe('n0')
    await restarting
  } finally {
    await cluster.close()
  }
})

test('ready() rejects as soon as the cluster is closed', async () => {
  const cluster = await startCluster({ nodes: 1 })
  for (const node of cluster.nodes) cluster.kill(node)
  const before = expect(cluster.ready()).rejects.toThrow('the cluster was closed')
  await cluster.close()
  await before
  await expect(cluster.ready()).rejects.toThrow('the cluster was closed')
})

test('the cluster and its clients work under fake timers', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const cluster = await startCluster({ nodes: 1 })
  onTestFinished(() => cluster.close())
  const producer = opened(new Producer({ namesrv: cluster.namesrv }))
  await producer.start()
  await producer.send({ topic: 'T', body: 'x' })
  const consumer = opened(new PushConsumer({ namesrv: cluster.namesrv, group: 'G', from: 'first' }).subscribe('T'))
  for await (const message of consumer) {
    expect(message.body.toString()).toBe('x')
    break
  }
})

test('rejects unknown and invalid options', async () => {
  const options = { nodes: 1, node: 1 }
  await expect(startCluster(options)).rejects.toMatchObject({
    code: 'CLUSTER_INVALID',
    message: 'startCluster has no node; did you mean nodes?',
  })
  await expect(startCluster({ nodes: 1, properties: { maxMessageSiz: '5' } })).rejects.toMatchObject({
    code: 'CLUSTER_INVALID',
    message: 'properties: a broker has no maxMessageSiz; did you mean maxMessageSize?',
  })
  await expect(Reflect.apply(startCluster, undefined, [{ nodes: '3' }])).rejects.toMatchObject({
    message: "nodes must be an integer from 1 to 7, got '3'",
  })
})

test('attributes an invalid property value to startCluster', async () => {
  await expect(startCluster({ nodes: 1, properties: { maxMessageSize: 'much' } })).rejects.toThrow(
    'startCluster: maxMessageSize is "much", it must be an integer',
  )
})

test('inspects a node by its public fields and rejects an unknown node', async () => {
  await using cluster = await startCluster({ nodes: 1 })
  const [node] = cluster.nodes
  expect(inspect(node)).toMatch(/^\{\s+broker: 'broker-a',\s+id: 'n0',\s+address: '127\.0\.0\.1:\d+',/)
  expect(inspect(node)).not.toContain('plan')
  // JavaScript callers may pass the result of `leader()`, which is undefined during an election.
  const kill: unknown = Reflect.get(cluster, 'kill')
  if (typeof kill !== 'function') throw new TypeError('no method kill')
  expect(() => Reflect.apply(kill, cluster, [undefined])).toThrow('not a node of this cluster: undefined')
})

test('rejects a directory that is in use, also through another path', async () => {
  await using cluster = await startCluster({ nodes: 1 })
  const [node] = cluster.nodes
  const same = `${node?.dir}/../../`
  await expect(startCluster({ nodes: 1, dir: same })).rejects.toThrow()
})
