/** The pause of writes in the promotion of a mirror. Both clusters run on this machine. */
import { MirrorAdmin } from '../../src/client/admin/migration/mirrors.ts'
import { Admin, AdminConnection, Producer } from '../../src/client/index.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { processesOf, TOPIC, withGroup } from '../group.ts'
import { cpuMicrosOf } from '../process-usage.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const NAME = 'bench'
const POLL_MS = 20
const SENDS_AT_A_TIME = 1_000
const PROMOTION_TIMEOUT_MS = 300_000
const HOUR_MS = 3_600_000

interface Sites {
  readonly source: ProcessCluster
  readonly standby: ProcessCluster
  /** To the standby. */
  readonly connection: AdminConnection
  /** To the source. */
  readonly producer: Producer
}

/** Calls `use` with two groups, of which the standby mirrors a topic of the source. */
const withSites = (bench: Bench, use: (sites: Sites) => Promise<void>): Promise<void> =>
  withGroup(bench, {}, (source) =>
    withGroup(bench, {}, async (standby) => {
      const { namesrv } = source
      const from = new AdminConnection({ namesrv })
      const connection = new AdminConnection({ namesrv: standby.namesrv })
      const producer = new Producer({ namesrv, sendTimeoutMs: 30_000 })
      try {
        await new Admin(from).createTopic({ topic: TOPIC, queues: 8 })
        await producer.start()
        await new MirrorAdmin(connection).create({ name: NAME, source: { namesrvs: [namesrv] }, topics: [TOPIC] })
        await use({ source, standby, connection, producer })
      } finally {
        await producer.close()
        from.close()
        connection.close()
      }
    }),
  )

/** The pause lasts from the last send that the source acknowledges until the standby is promoted. */
async function measurePromotion(samples: Samples, title: string, sites: Sites, scheduled: number): Promise<void> {
  const mirrors = new MirrorAdmin(sites.connection)
  const pids = [sites.source, sites.standby].flatMap(processesOf).map(({ pid }) => pid)
  const now = () => ({
    ms: clock.monotonicMs(),
    cpuMicros: pids.reduce((sum, pid) => sum + (cpuMicrosOf(pid) ?? 0), 0),
  })
  const start = now()
  let last = start
  const sending = (async () => {
    for (; ; await sleep(clock, POLL_MS)) {
      await sites.producer.send({ topic: TOPIC, body: 'tail' })
      last = now()
    }
  })().catch(() => undefined)
  await mirrors.promote(NAME, false)
  // A standby that does not respond in time lists nothing.
  const readState = async () => (await mirrors.list()).mirrors[0]
  let state = await readState()
  while (state?.phase !== 'promoted') {
    if (state?.phase === 'copying') throw new Error(`the promotion was refused: ${JSON.stringify(state.promotion)}`)
    if (clock.monotonicMs() - start.ms > PROMOTION_TIMEOUT_MS) {
      throw new Error('the promotion has not completed in time')
    }
    await sleep(clock, POLL_MS)
    state = await readState()
  }
  const end = now()
  await sending
  const promotion = state.promotion
  if (promotion?.carried?.scheduled !== scheduled) {
    throw new Error(`${promotion?.carried?.scheduled} of ${scheduled} scheduled messages were transferred`)
  }
  samples.add(`${title}: pause of writes in a promotion`, 'ms', end.ms - last.ms)
  samples.add(`${title}: CPU time in the pause, all nodes`, 'ms', (end.cpuMicros - last.cpuMicros) / 1_000 || undefined)
  samples.add(`${title}: whole promotion`, 'ms', end.ms - start.ms)
}

export const promotion: Scenario = {
  name: 'promotion',
  title: 'pause of writes in the promotion of a mirror with 100,000 pending timers',
  async run(bench) {
    const samples = new Samples()
    const timers = bench.isQuick ? SENDS_AT_A_TIME : 100_000
    const timer = { topic: TOPIC, body: Buffer.alloc(128), delayMs: HOUR_MS }
    for (let round = 0; round < bench.rounds; round++) {
      await withSites(bench, async (sites) => {
        for (let sent = 0; sent < timers; sent += SENDS_AT_A_TIME) {
          await Promise.all(Array.from({ length: SENDS_AT_A_TIME }, () => sites.producer.send(timer)))
        }
        await measurePromotion(samples, `${timers.toLocaleString('en-US')} pending timers`, sites, timers)
      })
    }
    const notes = ['Two groups of three nodes with sync flush and sync replication share this machine.']
    return { metrics: samples.metrics, notes }
  },
}
