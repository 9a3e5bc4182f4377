/** The lag of a mirror under load, and the pause of a promotion. Both clusters run on this machine. */
import { MirrorAdmin } from '../../src/client/admin/migration/mirrors.ts'
import { Admin, AdminConnection, Producer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { runWorkloads, TOPIC, withGroup } from '../group.ts'
import { paced } from '../load/loads.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const NAME = 'bench'
const POLL_MS = 20
const LAG_SAMPLE_MS = 250
const SENDS_AT_A_TIME = 1_000
const HOUR_MS = 3_600_000

interface Case {
  readonly title: string
  readonly queues: number
  readonly timers: number
}

async function measure(
  bench: Bench,
  samples: Samples,
  { title, queues, timers }: Case,
  [source, standby]: readonly [ProcessCluster, ProcessCluster],
) {
  const [from, to] = [
    new AdminConnection({ namesrv: source.namesrv }),
    new AdminConnection({ namesrv: standby.namesrv }),
  ]
  const producer = new Producer({ namesrv: source.namesrv, sendTimeoutMs: 30_000 })
  const mirrors = new MirrorAdmin(to)
  const state = async () => present((await mirrors.list()).mirrors[0], 'the mirror')
  try {
    await new Admin(from).createTopic({ topic: TOPIC, queues })
    await producer.start()
    const timer = { topic: TOPIC, body: Buffer.alloc(128), delayMs: HOUR_MS }
    for (let sent = 0; sent < timers; sent += SENDS_AT_A_TIME)
      await Promise.all(Array.from({ length: SENDS_AT_A_TIME }, () => producer.send(timer)))
    await mirrors.create({ name: NAME, source: { namesrvs: [source.namesrv] }, topics: [TOPIC] })

    // The age of a probe when it can be read from the copy does not depend on what the mirror reports about itself.
    const lagsMs: number[] = []
    const load = new AbortController()
    let probing = Promise.resolve()
    const probe = async (): Promise<void> => {
      const queue = { topic: TOPIC, brokerName: 'broker-a', queueId: 0 }
      for (; !load.signal.aborted; await sleep(clock, LAG_SAMPLE_MS)) {
        const { queueOffset } = await producer.send({ topic: TOPIC, queue, body: 'probe' })
        const sentMs = clock.monotonicMs()
        while ((await endOf(to, queue)) <= queueOffset) await sleep(clock, POLL_MS)
        lagsMs.push(clock.monotonicMs() - sentMs)
      }
    }
    const workloads = [paced(title, 20_000, { warmSeconds: 8, seconds: 15 })]
    const results = await runWorkloads(bench, source, {
      workloads,
      onBegin: () => void (probing = probe()),
      onEnd: () => load.abort(),
    })
    await probing
    const { messages, seconds } = present(results.get(title), 'a result')
    samples.add(`${title}: acknowledged by the source`, 'messages/s', messages / seconds)
    samples.add(`${title}: median lag`, 'ms', lagsMs.toSorted((a, b) => a - b)[lagsMs.length >> 1])
    samples.add(`${title}: highest lag`, 'ms', Math.max(...lagsMs))

    let lastMs = clock.monotonicMs()
    const sending = (async () => {
      for (;;) [, lastMs] = [await producer.send({ topic: TOPIC, body: 'tail' }), clock.monotonicMs()]
    })().catch(() => undefined)
    await mirrors.promote(NAME, false)
    for (let { phase } = await state(); phase !== 'promoted'; { phase } = await state()) {
      if (phase === 'copying')
        throw new Error(`the promotion was refused: ${JSON.stringify((await state()).promotion)}`)
      await sleep(clock, POLL_MS)
    }
    samples.add(`${title}: pause of writes in a promotion`, 'ms', clock.monotonicMs() - lastMs)
    await sending
    const scheduled = (await state()).promotion?.carried?.scheduled
    if (scheduled !== timers) throw new Error(`${scheduled} of ${timers} timers were carried over`)
  } finally {
    await producer.close()
    from.close()
    to.close()
  }
}

export const mirror: Scenario = {
  name: 'mirror',
  title: 'lag of a mirror at 20,000 messages/s of 128 bytes, and the pause of its promotion',
  async run(bench) {
    const samples = new Samples()
    const cases: readonly Case[] = [
      { title: '8 queues', queues: 8, timers: 0 },
      ...(bench.isQuick
        ? []
        : [
            { title: '1,000 queues', queues: 1_000, timers: 0 },
            { title: '100,000 pending timers', queues: 8, timers: 100_000 },
          ]),
    ]
    for (let round = 0; round < bench.rounds; round++)
      for (const one of cases)
        await withGroup(bench, {}, (source) =>
          withGroup(bench, {}, (standby) => measure(bench, samples, one, [source, standby])),
        )
    return {
      metrics: samples.metrics,
      notes: ['Two groups of three nodes with sync flush and sync replication share this machine.'],
    }
  },
}

async function endOf(
  connection: AdminConnection,
  { topic, queueId }: { topic: string; queueId: number },
): Promise<number> {
  const queues = await new Admin(connection).topicStats(topic).catch(() => [])
  return queues.find((one) => one.queue.queueId === queueId)?.maxOffset ?? 0
}
