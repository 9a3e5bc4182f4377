/**
 * The cost of tiered storage. The same run is made with the log alone, with a directory and with a local S3 server:
 * fill a topic, replay it, and send at a fixed rate, first alone and then during a replay.
 */
import { join } from 'node:path'
import { Admin, AdminConnection, Producer } from '../../src/client/index.ts'
import { systemClock } from '../../src/lib/clock.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { hasS3, startS3 } from '../../testkit/object-store/s3-server.ts'
import { runRaftmq } from '../../testkit/raftmq-up.ts'
import { deleteExpired, tierStateOf, updateTopic, YEAR } from '../../testkit/tier.ts'
import { eventually } from '../children.ts'
import { maxOfNodes, sendPaced, withGroup } from '../group.ts'
import { numberAt } from '../json-path.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const REPLAYED = 'Replayed'
const SENT = 'Sent'
const BODY_BYTES = 1_024
const SENDS_PER_SECOND = 5_000
const LOCAL = 'log'
/** Many times the cache. */
const BACKLOG_MESSAGES = 300_000
const FILL_IN_FLIGHT = 2_000
/** Long enough for the upload of two segments. */
const SEND_SECONDS = 8
const SEGMENT_BYTES = 16 * 2 ** 20

interface Setup {
  readonly name: string
  readonly tierUrl?: string
  readonly env?: Readonly<Record<string, string>>
}

export const tier: Scenario = {
  name: 'tier',
  title: `replay rate, send latency at ${SENDS_PER_SECOND}/s and memory with tiered storage, against the log alone, 1 KiB`,
  async run(bench) {
    const samples = new Samples()
    const s3 = hasS3() ? await startS3() : undefined
    const setups: Setup[] = [
      { name: LOCAL },
      { name: 'directory', tierUrl: join(bench.dir, 'tier') },
      ...(s3 === undefined ? [] : [{ name: 'S3', tierUrl: s3.url('tier'), env: s3.env }]),
    ]
    try {
      for (const setup of setups) {
        const { tierUrl, env = {} } = setup
        const tiered = tierUrl === undefined ? [] : [['tierUrl', tierUrl] as const, ['fileReservedTime', '0'] as const]
        const properties = () => [['mappedFileSizeCommitLog', String(SEGMENT_BYTES)] as const, ...tiered]
        await withGroup(bench, { properties, environment: () => env }, (cluster) =>
          measure(bench, cluster, setup, samples),
        )
      }
    } finally {
      await s3?.stop()
    }
    const median = (name: string): number => {
      const values = samples.values(name).toSorted((a, b) => a - b)
      return values[values.length >>> 1] ?? Number.NaN
    }
    for (const { name } of setups.slice(1)) {
      for (const metric of ['replay', 'send p99', 'send p99 during a replay']) {
        samples.add(
          `${name}: ${metric}, relative to the log`,
          '×',
          median(`${name}: ${metric}`) / median(`${LOCAL}: ${metric}`),
        )
      }
      samples.add(`${name}: extra memory`, 'MB', median(`${name}: peak RSS`) - median(`${LOCAL}: peak RSS`))
    }
    const notes = [
      'With a tier, the sends are uploaded during their measurement. The S3 server runs on the same machine.',
    ]
    return { metrics: samples.metrics, notes: s3 === undefined ? ['SeaweedFS is not installed.'] : notes }
  },
}

/** Sends a fixed number of messages, so that every setup replays the same backlog. */
async function fill(namesrv: string, topic: string, count: number): Promise<void> {
  const producer = new Producer({ namesrv, sendTimeoutMs: 60_000 })
  const message = { topic, body: Buffer.alloc(BODY_BYTES, 'a') }
  let remaining = count
  const sendAll = async (): Promise<void> => {
    while (remaining-- > 0) await producer.send(message)
  }
  try {
    await producer.start()
    await Promise.all(Array.from({ length: FILL_IN_FLIGHT }, sendAll))
  } finally {
    await producer.close()
  }
}

async function measure(
  bench: Bench,
  cluster: ProcessCluster,
  { name, tierUrl }: Setup,
  samples: Samples,
): Promise<void> {
  const { namesrv } = cluster
  const connection = new AdminConnection({ namesrv })
  const admin = new Admin(connection)
  const leader = async (): Promise<string> => `127.0.0.1:${(await cluster.waitForLeader()).plan.ports.client}`
  let peakMegabytes = 0
  const sampler = systemClock.every(200, () => {
    peakMegabytes = Math.max(peakMegabytes, maxOfNodes(cluster, rssMegabytesOf) ?? 0)
  })
  const replay = () => runRaftmq(['bench', 'consume', '-n', namesrv, '-t', REPLAYED, '--json', '--seconds', '120'])
  const sends = { topic: SENT, ratePerSecond: SENDS_PER_SECOND, bodyBytes: BODY_BYTES, seconds: SEND_SECONDS }
  const send = () => sendPaced(bench, cluster, sends)
  try {
    for (const topic of [REPLAYED, SENT]) {
      await updateTopic(connection.invoke, await leader(), { topic, queues: 16 }, tierUrl === undefined ? {} : YEAR)
    }
    const backlog = bench.isQuick ? BACKLOG_MESSAGES / 20 : BACKLOG_MESSAGES
    await fill(namesrv, REPLAYED, backlog)
    const backlogEnd = Number((await admin.runtimeInfo(await leader())).get('commitLogMaxOffset'))
    // Seals the last segment of the backlog.
    await fill(namesrv, SENT, SEGMENT_BYTES / BODY_BYTES)
    const isOnlyTiered = async (): Promise<boolean> => {
      await deleteExpired(connection.invoke, await leader())
      return tierStateOf(await admin.runtimeInfo(await leader())).logStart >= backlogEnd
    }
    if (tierUrl !== undefined && !(await eventually(isOnlyTiered, { withinMs: 120_000, everyMs: 500 }))) {
      throw new Error(`${name}: the backlog was not uploaded and deleted from the log`)
    }
    for (let round = 0; round < bench.rounds; round++) {
      const report = await replay()
      const received = numberAt(report, 'messages')
      const rate = numberAt(report, 'messagesPerSecond')
      if (received < backlog) throw new Error(`${name}: the replay received ${received} of ${backlog} messages`)
      bench.log(`${name}: replayed ${received} messages at ${Math.round(rate)}/s`)
      samples.add(`${name}: replay`, '/s', rate)
      samples.add(`${name}: send p99`, 'ms', (await send()).p99)
      const state = { isSending: true }
      const replays = (async () => {
        while (state.isSending) await replay()
      })()
      const { p99 } = await send().finally(() => {
        state.isSending = false
      })
      await replays
      samples.add(`${name}: send p99 during a replay`, 'ms', p99)
    }
    samples.add(`${name}: peak RSS`, 'MB', peakMegabytes)
  } finally {
    sampler.cancel()
    connection.close()
  }
}
