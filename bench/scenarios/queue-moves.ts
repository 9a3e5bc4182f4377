/**
 * Measures how long a static queue takes to move, and for how long its sends pause, as the queue and the cluster grow.
 */
import { join } from 'node:path'
import { Admin, AdminConnection, Producer } from '../../src/client/index.ts'
import { leaderAddress } from '../../src/client/admin/base/connection.ts'
import { updateOffset } from '../../src/client/core/broker-client.ts'
import { systemClock as clock, sleep } from '../../src/lib/clock.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { raftmqUp } from '../../testkit/raftmq-up.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const A = 'broker-a'
const B = 'broker-b'
const TOPIC = 'Moving'
const QUEUES_PER_TOPIC = 4_000
const BULK_QUEUES = 200
const body = Buffer.alloc(1_024, 'x')

export const queueMoves: Scenario = {
  name: 'queue-moves',
  title: 'moves of a static queue between two groups of three nodes, under a producer that waits for each send',
  async run(bench) {
    const cluster = await raftmqUp({ dir: join(bench.dir, 'queue-moves'), brokers: 2, nodes: 3 })
    const connection = new AdminConnection({ namesrv: cluster.namesrv, requestTimeoutMs: 30_000 })
    const producer = new Producer({ namesrv: cluster.namesrv, sendTimeoutMs: 30_000 })
    try {
      await producer.start()
      return { metrics: (await measure(bench, connection, producer)).metrics, notes: [] }
    } finally {
      await producer.close()
      connection.close()
      await cluster.stop()
    }
  },
}

const count = (value: number): string => value.toLocaleString('en-US')

async function inBatches(total: number, run: (at: number) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < total; from += 1_000) {
    await Promise.all(Array.from({ length: Math.min(1_000, total - from) }, (_, at) => run(from + at)))
  }
}

async function measure({ isQuick, rounds }: Bench, connection: AdminConnection, producer: Producer): Promise<Samples> {
  const samples = new Samples()
  const admin = new Admin(connection)
  const [messages, groups, queues] = isQuick ? [1_000, 10, QUEUES_PER_TOPIC] : [100_000, 10_000, 100_000]
  let home = A

  /** Moves the first queues of `topic`, and returns the time in milliseconds. */
  async function move(topic: string, queueCount: number, brokerName: string): Promise<number> {
    const startMs = clock.monotonicMs()
    await admin.moveQueues(Array.from({ length: queueCount }, (_, queueId) => ({ topic, queueId, brokerName })))
    while ((await admin.staticTopics({ topic }))[0]?.queues.some(({ movingTo }) => movingTo !== undefined) === true) {
      await sleep(clock, 50 + queueCount)
    }
    return clock.monotonicMs() - startMs
  }

  async function moveUnderLoad(title: string): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      let isMoving = true
      let longestMs = 0
      const moved = move(TOPIC, 1, (home = home === A ? B : A)).finally(() => {
        isMoving = false
      })
      // oxlint-disable-next-line no-unmodified-loop-condition -- the move ends it
      while (isMoving) {
        const startMs = clock.monotonicMs()
        await producer.send({ topic: TOPIC, body, shardingKey: 'key' })
        longestMs = Math.max(longestMs, clock.monotonicMs() - startMs)
      }
      samples.add(`${title}: move`, 'ms', await moved)
      samples.add(`${title}: longest send`, 'ms', longestMs)
    }
  }

  await admin.createStaticTopic(TOPIC, { queueCount: 1, brokerNames: [A] })
  await producer.send({ topic: TOPIC, body })
  await moveUnderLoad('Nearly empty')
  await inBatches(messages, () => producer.send({ topic: TOPIC, body }))
  await moveUnderLoad(`${count(messages)} messages of 1 KiB`)

  const address = leaderAddress(await connection.brokerOf(home))
  const queue = { topic: TOPIC, brokerName: home, queueId: 0 }
  await inBatches(groups, async (at) => {
    const group = `readers${at}`
    // Asking for the settings creates the group.
    await connection.invoke(address, { code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, header: { group } })
    await updateOffset(connection.invoke, address, { group, queue, queueOffset: at })
  })
  await moveUnderLoad(`And ${count(groups)} consumer groups`)

  for (let created = 0; created < queues; created += QUEUES_PER_TOPIC) {
    const startMs = clock.monotonicMs()
    await admin.createStaticTopic(`Many${created}`, { queueCount: QUEUES_PER_TOPIC, brokerNames: [A] })
    samples.add(`Creating a topic of ${count(QUEUES_PER_TOPIC)} queues`, 'ms', clock.monotonicMs() - startMs)
  }
  await moveUnderLoad(`And ${count(queues)} other static queues`)
  samples.add('Empty queues moved among those', '/s', (1_000 * BULK_QUEUES) / (await move('Many0', BULK_QUEUES, B)))
  return samples
}
