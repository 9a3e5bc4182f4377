import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { inspect } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { Producer, PushConsumer } from '../../src/client/index.ts'
import { startCluster } from '../../src/index.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { opened } from '../support/open.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'

test('a cluster in this process takes messages, survives its leader, and leaves nothing behind', async () => {
  const cluster = await startCluster()
  const folder = dirname(dirname(cluster.nodes[0]?.dir ?? ''))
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
    if (leader === undefined) throw new Error('nobody leads a cluster that is ready')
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
  expect(existsSync(folder)).toBe(false)
})

test('a cluster starts at other ports where another process took one of its own a moment before', async () => {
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
  const cluster = await startCluster({ nodes: 1, properties })
  onTestFinished(() => cluster.close())
  expect([cluster.leader()?.id, ports]).toEqual(['n0', []])
})

test('a cluster ends with the block that it is used in, and tells a log of the program what its nodes do', async () => {
  const said: object[] = []
  const tell = (about: object, text: string): void => void said.push({ ...about, text })
  let folder = ''
  {
    await using cluster = await startCluster({ nodes: 1, log: { debug() {}, info: tell, warn: tell, error: tell } })
    folder = cluster.nodes[0]?.dir ?? ''
    expect(existsSync(folder)).toBe(true)
  }
  expect(existsSync(folder)).toBe(false)
  expect(said).toContainEqual(expect.objectContaining({ broker: 'broker-a', node: 'n0' }))
})

test.each([{ flush: 'yes' }, { replication: 'SYNC' }])(
  'a mode that is none is refused: it had been taken for async (%j)',
  async (mode) => {
    const [[name, value] = []] = Object.entries(mode)
    await expect(Reflect.apply(startCluster, undefined, [{ ...mode, nodes: 1 }])).rejects.toMatchObject({
      code: 'CLUSTER_INVALID',
      message: `${name} is sync or async, not ${value}`,
    })
  },
)

test('a single broker in a folder of its own keeps its data', async () => {
  const dir = temporaryFolder()
  const first = await startCluster({ nodes: 1, dir, flush: 'async' })
  await first.close()
  expect(existsSync(join(dir, 'broker-a/n0/store'))).toBe(true)
  const again = await startCluster({ nodes: 1, dir })
  expect(again.leader()?.id).toBe('n0')
  expect(again.leader()?.status?.mode).toEqual({ flush: 'async', replication: 'sync' })
  await again.close()
})

test('a cluster that is closed while a node of it starts leaves none running', async () => {
  const dir = temporaryFolder()
  const cluster = await startCluster({ nodes: 1, dir })
  const [node] = cluster.nodes
  if (node === undefined) throw new Error('one node wanted')
  await cluster.stop(node)
  const restarting = cluster.restart(node)
  for (let turns = 0; turns < 5; turns++) await turn()
  await cluster.close()
  await restarting
  // Its folder is free.
  const again = await startCluster({ nodes: 1, dir })
  await again.close()
})

test('a cluster none of whose nodes runs is ready once one leads again, not at once', async () => {
  const cluster = await startCluster({ nodes: 1 })
  try {
    const [node] = cluster.nodes
    if (node === undefined) throw new Error('one node wanted')
    await cluster.stop(node)
    const restarting = cluster.restart(node)
    await cluster.ready()
    expect(cluster.leader()?.id).toBe('n0')
    await restarting
  } finally {
    await cluster.close()
  }
})

test('who waits for a cluster that is closed hears so at once', async () => {
  const cluster = await startCluster({ nodes: 1 })
  for (const node of cluster.nodes) cluster.kill(node)
  const before = expect(cluster.ready()).rejects.toThrow('the cluster was closed')
  await cluster.close()
  await before
  await expect(cluster.ready()).rejects.toThrow('the cluster was closed')
})

test('a cluster and its clients go on where the test of a program has timers that stand still', async () => {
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

test('an option that there is not is refused, and nothing is started', async () => {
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
    message: "a group has 1 to 7 nodes, not '3'",
  })
})

test('a value of its properties that is impossible is said to be startCluster’s', async () => {
  await expect(startCluster({ nodes: 1, properties: { maxMessageSize: 'much' } })).rejects.toThrow(
    'startCluster: maxMessageSize is "much", it must be an integer',
  )
})

test('a node is printed as it is told, and what is none is named', async () => {
  await using cluster = await startCluster({ nodes: 1 })
  const [node] = cluster.nodes
  expect(inspect(node)).toMatch(/^\{\s+broker: 'broker-a',\s+id: 'n0',\s+address: '127\.0\.0\.1:\d+',/)
  expect(inspect(node)).not.toContain('plan')
  // As JavaScript does with what `leader` gives while nobody leads.
  const kill: unknown = Reflect.get(cluster, 'kill')
  if (typeof kill !== 'function') throw new TypeError('no method kill')
  expect(() => Reflect.apply(kill, cluster, [undefined])).toThrow('not a node of this cluster: undefined')
})

test('a folder in which a cluster runs is refused, by whatever name it is called', async () => {
  await using cluster = await startCluster({ nodes: 1 })
  const [node] = cluster.nodes
  const same = `${node?.dir}/../../`
  await expect(startCluster({ nodes: 1, dir: same })).rejects.toThrow()
})
