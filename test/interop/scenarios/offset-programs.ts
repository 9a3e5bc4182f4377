/**
 * The exporter, the Dashboard, Flink's source and mqadmin compute with queue offsets. Each scenario has its own group.
 */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Admin, AdminConnection, GroupOffsets, Producer } from '../../../src/client/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { ProcessCluster } from '../../../src/local-cluster/process-cluster.ts'
import { startJava, stop } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { distDir, javaSources, temporaryDirectory } from '../../../testkit/paths.ts'
import { runRaftmq } from '../../../testkit/raftmq-up.ts'
import { TOLERATE_STALLS } from '../../support/tolerate-stalls.ts'
import { PATIENCE_MS, pause, type Scenario, until } from '../support/scenario.ts'

const QUEUE_IDS = [0, 1, 2, 3]
const FLUSHED_MS = 3_000
/** Longer than the leader takes to store a message. */
const BETWEEN_WINDOWS_MS = 50
const named = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}-${at}`)
const queueOf = (topic: string, queueId = 0) => ({ topic, brokerName: 'broker-a', queueId })
const properties = () => Object.entries(TOLERATE_STALLS)

async function startPrograms(namesrv: string) {
  const classPath = await programClassPath('tools-5.5', join(javaSources, 'OffsetPrograms.java'))
  const child = startJava({ classPath, main: 'OffsetPrograms', arguments: [namesrv] })
  child.stderr?.resume()
  const lines = createInterface({ input: present(child.stdout, 'a pipe') })[Symbol.asyncIterator]()
  async function call(...words: readonly (string | number)[]): Promise<string[]> {
    child.stdin?.write(`${words.join('\t')}\n`)
    for (;;) {
      const line = await lines.next()
      assert.ok(line.done !== true, 'the JVM has exited')
      if (line.value.startsWith('=')) return line.value.slice(1).split('\t')
    }
  }
  return { call, close: () => stop(child, 0) }
}

const across = (event: 'a power loss' | 'a restore'): Scenario => ({
  name: `the exporter, the Dashboard, Flink and consumeMessage compute with offsets across ${event}`,
  isLong: true,
  timeoutMs: 300_000,
  skip: ({ name }) => (name === 'raftmq' ? undefined : 'it starts a RaftMQ cluster'),
  async run() {
    await using stack = new AsyncDisposableStack()
    const dir = temporaryDirectory('offset-programs')
    stack.defer(() => rm(dir, { recursive: true, force: true }))
    const modes = { flush: 'async', replication: 'sync', disk: 'write-back' } as const
    const cluster = await ProcessCluster.start({ nodes: 1, dir, distDir, properties, ...modes })
    stack.defer(() => cluster.kill())
    const { namesrv } = cluster
    const node = present(cluster.nodes[0], 'a node')
    const connection = new AdminConnection({ namesrv, requestTimeoutMs: PATIENCE_MS })
    stack.defer(() => connection.close())
    const admin = new Admin(connection)
    const producer = new Producer({ namesrv, sendTimeoutMs: PATIENCE_MS })
    stack.defer(() => producer.close())
    await producer.start()
    async function send(topic: string, bodies: readonly string[], queueId = 0): Promise<number> {
      let end = 0
      for (const body of bodies) {
        end = (await producer.send({ topic, body, queue: queueOf(topic, queueId) })).queueOffset + 1
      }
      const isVisible = async () => (await admin.topicStats(topic))[queueId]?.maxOffset === end
      await until(`the messages of ${topic}`, isVisible, () => end)
      return end
    }
    /** Resolves with a time after them. */
    async function sendOrders(prefix: string, count: number): Promise<number> {
      for (const queueId of QUEUE_IDS) await send('orders', named(`${prefix}${queueId}`, count), queueId)
      await pause(BETWEEN_WINDOWS_MS)
      const afterMs = Date.now()
      await pause(BETWEEN_WINDOWS_MS)
      return afterMs
    }

    await admin.createTopic({ topic: 'orders', queues: QUEUE_IDS.length })
    for (const topic of ['empty', 'cut', 'surviving', 'fresh', 'recreated']) {
      await admin.createTopic({ topic, queues: 1 })
    }
    const beforeMs = await sendOrders('old', 10)
    for (const [group, queueOffset] of Object.entries({ behind: 5, waiting: 10 })) {
      await admin.createGroup(group)
      await admin.createTopic({ topic: `%RETRY%${group}`, queues: 1 })
      for (const queueId of QUEUE_IDS) {
        await new GroupOffsets(connection).commit(group, { queue: queueOf('orders', queueId), queueOffset })
      }
    }
    for (const topic of ['cut', 'surviving', 'fresh', 'recreated']) await send(topic, named('old', 9))
    await admin.deleteTopic('recreated')
    await admin.createTopic({ topic: 'recreated', queues: 1 })
    const backup = join(dir, 'backup')
    await (event === 'a restore' ? runRaftmq(['backup', 'create', backup, '-n', namesrv]) : pause(FLUSHED_MS))
    // Consumers have seen these, so only a restore may lose them.
    await admin.createTopic({ topic: 'lost', queues: 1 })
    const saved = { cut: await send('cut', named('seen', 3)), lost: await send('lost', named('seen', 3)) }
    await node.kill()
    if (event === 'a restore') {
      await rm(join(node.plan.dir, 'store'), { recursive: true })
      await runRaftmq(['backup', 'restore', backup, '-c', join(node.plan.dir, 'broker.properties')])
    }
    node.start()
    await cluster.waitUntilServing()
    if (event === 'a restore') await admin.createTopic({ topic: 'lost', queues: 1 })

    const { call, close } = await startPrograms(namesrv)
    stack.defer(close)
    const isWarm = async () => (await call('exporter', 'orders', 'waiting')).length === 2
    await until('the JVM has a route', isWarm, () => undefined)
    const oldest = (prefix: string, at: number): string[] => QUEUE_IDS.map((queueId) => `${prefix}${queueId}-${at}`)
    assert.deepEqual(await call('exporter', 'orders', 'behind'), ['20', '20', ...oldest('old', 5)])
    // These splits start before the next message, and the others after it.
    const fresh = named('new', 4)
    for (const [topic, position] of Object.entries(saved)) {
      assert.deepEqual(await call('flink-start', topic, position), ['started'])
    }
    for (const topic of ['empty', 'cut', 'lost', 'surviving', 'fresh', 'recreated']) await send(topic, fresh)
    for (const [topic, position] of Object.entries({ empty: 0, recreated: 3, surviving: 7, fresh: 'earliest' })) {
      assert.deepEqual(await call('flink-start', topic, position), ['started'])
    }
    const unread: Record<string, string[]> = { surviving: ['old-7', 'old-8'], fresh: named('old', 9) }
    for (const topic of ['empty', 'cut', 'lost', 'surviving', 'fresh', 'recreated']) {
      const expected = [...(unread[topic] ?? []), ...fresh]
      assert.deepEqual(await call('flink-poll', topic, expected.length), expected, topic)
    }

    const afterMs = await sendOrders('new', 20)
    assert.deepEqual(await call('exporter', 'orders', 'behind'), ['100', '100', ...oldest('old', 5)])
    assert.deepEqual(await call('exporter', 'orders', 'waiting'), ['80', '80', ...oldest('new', 0)])
    const orders = (old: number, added: number): string[] =>
      QUEUE_IDS.flatMap((queueId) => [...named(`old${queueId}`, old), ...named(`new${queueId}`, added)])
    for (const dashboard of ['dashboard-2', 'dashboard-3']) {
      assert.deepEqual(await call(dashboard, 'orders', 0, beforeMs), orders(10, 0))
      assert.deepEqual(await call(dashboard, 'orders', beforeMs, afterMs), orders(0, 20))
      assert.deepEqual(await call(dashboard, 'orders', 0, afterMs), orders(10, 20))
    }
    const printed = (await call('mqadmin', 'consumeMessage', '-n', namesrv, '-t', 'orders')).join('\n')
    assert.deepEqual(printed.match(/(?<=BODY: )\S+/g)?.sort(), orders(10, 20).sort())
    const ends = (await admin.topicStats('orders')).map(({ maxOffset }) => maxOffset)
    assert.equal(
      ends.every((end) => end === 30),
      event === 'a power loss',
      `the queues end at ${ends.join()}`,
    )
  },
})

export const offsetPrograms: readonly Scenario[] = [across('a power loss'), across('a restore')]
