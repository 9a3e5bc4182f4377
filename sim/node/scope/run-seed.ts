/** Runs one seed of the node scope, with real brokers, name servers and clients, from startup to the final audit. */
import { seededRandom, type Random } from '../../../src/lib/prng.ts'
import { violationOf, type SeedReport, type SeedRequest } from '../../seed-run.ts'
import type { Steps } from '../../runtime/steps.ts'
import { expectRecovery, runWithTimeout } from '../recovery-phase.ts'
import { TOPIC } from '../base-workload.ts'
import { expectNoGapCounted } from '../reported-counts.ts'
import { drawFeatures, drawReservedHours, hasOverloadWorkload } from '../features/index.ts'
import type { Modes } from '../node-options.ts'
import { pollMemoryUsage } from '../memory-bounds.ts'
import { leaveUnsynced, loseMachine, shouldLoseMachine } from '../missing-machine.ts'
import { clearFaults, nodeSchedule, scheduleFaults } from '../fault-schedule.ts'
import { tearDown, createHarness, type Harness, type HarnessDeps } from '../harness.ts'
import type { FaultName } from '../faults.ts'

const BOOTSTRAP_MS = 20_000
const WRITES_MS = 3_000
const COUNTS_MS = 30_000

/** What another scope chooses instead of drawing it from the seed. */
interface Variant extends Pick<HarnessDeps, 'features' | 'reservedHours' | 'hasLowLimits'> {
  readonly schedule: typeof nodeSchedule
  /** Runs beside the workloads. */
  started(harness: Harness): Promise<void>
  /** Called between the last delivery and the audit. */
  delivered(this: void, harness: Harness): Promise<void>
}

export async function runNodeSeed(request: SeedRequest, variant?: Variant): Promise<SeedReport> {
  const { seed, trace, without = new Set() } = request
  const random = seededRandom(seed)
  const isFive = random.next() < 0.15
  const nodes = request.nodes ?? (isFive ? 5 : 3)
  const modes = drawModes(request, random)
  const victim = random.integer(0, nodes - 1)
  const features = drawFeatures(seed, without)
  const reservedHours = drawReservedHours(seed, random)
  const harness = createHarness({
    seed: seed ^ 0x40de,
    nodes,
    modes,
    reservedHours,
    hasLowLimits: hasOverloadWorkload(seed),
    hasEarlyGaps: true,
    losesCommits: seed % 3 === 1,
    trace,
    victim,
    features,
    ...variant,
  })
  const { cluster, messages, tables } = harness
  let steps: Steps<FaultName> | undefined
  let violation: unknown
  try {
    await bootstrap(harness)
    messages.start()
    tables.start()
    for (const feature of harness.features) feature.start()
    void variant?.started(harness)
    void pollMemoryUsage(cluster, harness.host)
    await cluster.run(cluster.scheduler.nowMs + 300)
    steps = scheduleFaults(variant?.schedule ?? nodeSchedule, { harness, seed, without })
    await cluster.run(steps.endMs + 1)
    cluster.log('-- recovery phase')
    clearFaults(harness)
    if (shouldLoseMachine(harness, random)) {
      // In most runs the group accepts writes again within this time.
      await cluster.run(cluster.scheduler.nowMs + WRITES_MS)
      if (random.next() < 0.5) await leaveUnsynced(harness)
      loseMachine(harness, random)
    }
    await expectRecovery(harness, variant?.delivered)
    await runWithTimeout(cluster, COUNTS_MS, 'the counts are reported', expectNoGapCounted(harness, TOPIC))
  } catch (error) {
    violation = error
  }
  const report = reportOf(harness, { seed, steps, violation })
  await tearDown(harness)
  return report
}

/** `violation` is what the run threw, if anything. */
export function reportOf(
  { cluster, messages }: { cluster: Harness['cluster']; messages: { history: { totals: { acknowledged: number } } } },
  { seed, steps, violation }: { seed: number; steps: { readonly last: number } | undefined; violation: unknown },
): SeedReport {
  if (violation !== undefined) cluster.log(`VIOLATION ${violationOf(violation).message}`)
  return {
    seed,
    simulatedMs: cluster.scheduler.nowMs,
    steps: steps?.last ?? 0,
    leaders: cluster.terms,
    commits: messages.history.totals.acknowledged,
    faults: cluster.counts.byName,
    hash: cluster.trace.hash,
    violation: violation === undefined ? undefined : violationOf(violation),
  }
}

/** Most runs use sync flush and sync replication, which have the strongest guarantees. */
function drawModes({ flush, replication }: SeedRequest, random: Random): Modes {
  const drawn = random.next()
  return {
    flush: flush ?? (drawn > 0.65 && drawn < 0.9 ? 'async' : 'sync'),
    replication: replication ?? (drawn > 0.8 ? 'async' : 'sync'),
  }
}

export async function bootstrap({ cluster, messages, tables, features }: Harness): Promise<void> {
  await cluster.startNameServers()
  for (const machine of cluster.machines) cluster.boot(machine)
  const fixtures = features.map(({ fixture }) => fixture)
  // Consumer groups are created on registered brokers, and a successful topic creation proves that one is registered.
  const prepared = messages.prepare().then(() => Promise.all([tables, ...fixtures].map((each) => each.prepare())))
  await runWithTimeout(cluster, BOOTSTRAP_MS, 'the group bootstraps and creates a topic', prepared)
}
