/** Measures the time and memory that a compacted queue needs as its keys grow tenfold, and checks every survivor. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Admin, AdminConnection, Messages, Producer } from '../../src/client/index.ts'
import { leaderAddress } from '../../src/client/admin/base/connection.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { raftmqUp, type UpCluster } from '../../testkit/raftmq-up.ts'
import { cpuMicrosOf, rssMegabytesOf } from '../process-usage.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const BROKER = 'broker-a'
const BATCH = 1_000
const BODY_BYTES = 100
const SEGMENT_BYTES = 4 * 2 ** 20

export const compaction: Scenario = {
  name: 'compaction',
  title: 'one compacted queue on three nodes, in which every second key is overwritten',
  async run(bench) {
    const settings = [`mappedFileSizeCommitLog=${SEGMENT_BYTES}`]
    const cluster = await raftmqUp({ dir: join(bench.dir, 'compaction'), nodes: 3, settings })
    const connection = new AdminConnection({ namesrv: cluster.namesrv, requestTimeoutMs: 300_000 })
    const producer = new Producer({ namesrv: cluster.namesrv, sendTimeoutMs: 30_000 })
    const samples = new Samples()
    try {
      await producer.start()
      for (const keys of bench.isQuick ? [2_000] : [100_000, 1_000_000]) {
        await measure({ bench, cluster, connection, producer, samples }, keys)
      }
      return { metrics: samples.metrics, notes: [] }
    } finally {
      await producer.close()
      connection.close()
      await cluster.stop()
    }
  },
}

interface Setup {
  readonly bench: Bench
  readonly cluster: UpCluster
  readonly connection: AdminConnection
  readonly producer: Producer
  readonly samples: Samples
}

async function measure({ bench, cluster, connection, producer, samples }: Setup, keys: number): Promise<void> {
  const admin = new Admin(connection)
  const topic = `Keys${keys}`
  const leader = async (): Promise<string> => leaderAddress(await connection.brokerOf(BROKER))
  const keyAt = (queueOffset: number): string => `key${queueOffset < keys ? queueOffset : 2 * (queueOffset - keys)}`

  async function step(name: string, run: () => Promise<unknown>): Promise<void> {
    const title = `${keys.toLocaleString('en-US')} keys: ${name}`
    bench.log(title)
    const pids = cluster.nodes.map(({ pid }) => pid)
    const cpuMicros = pids.map((pid) => cpuMicrosOf(pid) ?? 0)
    let rssMegabytes = 0
    const sample = (): void => {
      rssMegabytes = Math.max(rssMegabytes, ...pids.map((pid) => rssMegabytesOf(pid) ?? 0))
    }
    const startMs = clock.monotonicMs()
    const timer = clock.every(100, sample)
    await run().finally(() => timer.cancel())
    sample()
    samples.add(title, 's', (clock.monotonicMs() - startMs) / 1_000)
    const usedMicros = pids.map((pid, at) => (cpuMicrosOf(pid) ?? 0) - (cpuMicros[at] ?? 0))
    samples.add(`${title}, CPU of the busiest node`, 's', Math.max(...usedMicros) / 1e6)
    samples.add(`${title}, peak RSS of a node`, 'MB', rssMegabytes)
  }

  await admin.createTopic({ topic, queues: 1, cleanupPolicy: 'COMPACTION' })
  await admin.createTopic({ topic: 'Filler', queues: 1 })
  await step('send', async () => {
    for (let from = 0; from < 1.5 * keys; from += BATCH) {
      const offsets = Array.from({ length: BATCH }, (_, at) => from + at)
      await producer.sendBatch(offsets.map((at) => ({ topic, keys: keyAt(at), body: String(at).padEnd(BODY_BYTES) })))
    }
  })
  await step('compact', () => admin.compactTopic(topic))
  await step('expire the log', async () => {
    const logOffset = async (name: string): Promise<number> =>
      Number((await admin.runtimeInfo(await leader())).get(name))
    const end = await logOffset('commitLogMaxOffset')
    // Completes the active segment.
    for (let sent = 0; sent <= SEGMENT_BYTES; sent += 65_536) {
      await producer.send({ topic: 'Filler', body: crypto.getRandomValues(new Uint8Array(65_536)) })
    }
    await admin.updateConfig(BROKER, { fileReservedTime: '0' })
    await connection.invoke(await leader(), { code: RequestCode.DELETE_EXPIRED_COMMITLOG })
    await admin.updateConfig(BROKER, { fileReservedTime: '72' })
    while ((await logOffset('commitLogMinOffset')) < end) await producer.send({ topic: 'Filler', body: 'x' })
  })
  await step('read', async () => {
    let expected = 1
    for await (const { queueOffset, keys: found, body } of new Messages(connection).range({ topic })) {
      assert.equal(
        `${queueOffset} ${found.join()} ${Number(body.toString())}`,
        `${expected} ${keyAt(expected)} ${expected}`,
      )
      expected += expected < keys - 1 ? 2 : 1
    }
    assert.equal(expected, 1.5 * keys)
  })
  await admin.deleteTopic(topic)
}
