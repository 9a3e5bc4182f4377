/** Tiered storage on a real S3 server. The log expires at once, so the final read of the topic comes from the store. */
import { Admin, AdminConnection } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { deleteExpired, tierStateOf, updateTopic, YEAR } from '../../testkit/tier.ts'
import type { Toxic } from '../proxies.ts'
import { QUEUES, TOPIC } from '../run-load.ts'
import { type FaultContext, type Heal, outageMs, type Scenario } from '../scenario.ts'
import { killLeader } from './processes.ts'

/** One for each round. The first two stretch an upload, so that the kill interrupts it. */
const toxics: readonly (Toxic | 'down')[] = [
  { type: 'bandwidth', attributes: { rate: 20 }, stream: 'upstream' },
  { type: 'latency', attributes: { latency: 700, jitter: 300 } },
  { type: 'limit_data', attributes: { bytes: 30_000 } },
  { type: 'timeout', attributes: { timeout: 0 } },
  { type: 'reset_peer', attributes: { timeout: 20 } },
  'down',
]
const POLL_MS = 200
const WITHIN_MS = 90_000

async function disturbAndKill(context: FaultContext): Promise<Heal> {
  const { cluster, round } = context
  const store = present(context.tierStore, 'the store of the scenario')
  const leader = async (): Promise<string> => `127.0.0.1:${(await cluster.waitForLeader()).plan.ports.client}`
  const withConnection = <T>(use: (connection: AdminConnection) => Promise<T>): Promise<T> => {
    const connection = new AdminConnection({ namesrv: cluster.namesrv })
    return use(connection).finally(() => connection.close())
  }
  const state = () => withConnection(async (to) => tierStateOf(await new Admin(to).runtimeInfo(await leader())))
  const until = async (what: string, isDone: () => Promise<boolean>): Promise<void> => {
    for (let waitedMs = 0; !(await isDone().catch(() => false)); waitedMs += POLL_MS) {
      if (waitedMs > WITHIN_MS) throw new Error(`timed out waiting until ${what}`)
      await context.sleep(POLL_MS)
    }
  }
  const expire = () => withConnection(async ({ invoke }) => deleteExpired(invoke, await leader()))

  await withConnection(async ({ invoke }) =>
    updateTopic(invoke, await leader(), { topic: TOPIC, queues: QUEUES }, YEAR),
  )
  const toxic = present(toxics[round % toxics.length], 'a toxic')
  context.note(`the store is disturbed: ${toxic === 'down' ? toxic : toxic.type}`)
  await store.disturb(toxic)
  await until('an upload is due', async () => (await state()).pendingBytes > 0)
  await context.sleep(1_000 + context.random.integer(0, 500))
  await expire()
  const restart = await killLeader(context)
  await context.acknowledged(200)
  await expire()
  const { logStart } = await state()
  return async () => {
    await restart()
    await store.heal()
    await until('uploaded segments are deleted', async () => {
      await expire()
      return (await state()).logStart > logStart
    })
  }
}

export const tierScenarios: readonly Scenario[] = [
  {
    name: 'tier-faults-while-leaders-die',
    family: 'features',
    number: '1',
    hypothesis:
      'With a slow, broken or dead object store and a leader kill during an upload, sends continue and every message can be read again.',
    mode: { flush: 'sync', replication: 'sync' },
    usesTierStore: true,
    skipsFeatures: true,
    skipsLogs: true,
    properties: () => [
      ['fileReservedTime', '0'],
      // Segments are deleted only on request, so that none goes before the topic is tiered.
      ['deleteWhen', String((new Date().getHours() + 12) % 24)],
      ['diskMaxUsedSpaceRatio', '95'],
      ['mappedFileSizeCommitLog', '262144'],
    ],
    fault: disturbAndKill,
    holdMs: 500,
    recoverWithinMs: 30_000,
    // A consumer that resumes at its committed offset may need the store, which is healed as the leader restarts.
    maxGapMs: outageMs(0),
  },
]
