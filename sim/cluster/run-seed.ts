/** Runs one seed of the cluster scope: several broker groups, from startup to the final audit. */
import { Violation } from '../../testkit/checkers/violation.ts'
import { compareLogs, convergedIndex } from '../node/audit.ts'
import { QUEUES, TOPIC } from '../node/base-workload.ts'
import { clearFaults, scheduleFaults } from '../node/fault-schedule.ts'
import { tearDown } from '../node/harness.ts'
import { nameOf } from '../node/machine.ts'
import { readQueue } from '../node/read-queue.ts'
import { expectDeliveredUnlessLost, expectDrained, runWithTimeout } from '../node/recovery-phase.ts'
import { reportOf } from '../node/scope/run-seed.ts'
import { type SeedReport, type SeedRequest, SEEDS_WITH } from '../seed-run.ts'
import { BLACKOUT, METADATA_BLACKOUT } from './blackouts.ts'
import { blackoutSchedule, clusterSchedule, damageSchedule } from './faults.ts'
import { createHarness, type Harness, WORKLOAD_STEPS } from './harness.ts'
import { isVictim, variantOf } from './variant.ts'

const BOOTSTRAP_MS = 20_000
/** A healthy cluster must accept writes again within this time. */
const WRITES_MS = 10_000
const SETTLE_MS = 30_000
const POLL_MS = 100
const LOST_IN_BLACKOUT = 'message lost in a blackout'

export async function runClusterSeed(request: SeedRequest): Promise<SeedReport> {
  const { seed, without = new Set<number>() } = request
  const { isDamaged, hasBlackouts, ...modes } = variantOf(request)
  let hasMovedQueue = false
  function trace(line: string): void {
    const target = /moved a static queue .* to="([^"]+)"/.exec(line)?.[1]
    if (target !== undefined) {
      hasMovedQueue = true
      harness.blackouts.onMoved?.(target)
    }
    request.trace?.(line)
  }
  // The node scope runs the feature workloads through power losses.
  const skipped = hasBlackouts ? new Set([...without, ...WORKLOAD_STEPS]) : without
  const harness = createHarness({ ...request, without: skipped, trace }, modes)
  const { cluster, messages, offsets, metadata, features } = harness
  if (modes.flush === 'async') cluster.hasBattery = (machine) => !isVictim(machine)
  let steps: { readonly last: number; readonly endMs: number } | undefined
  let violation: unknown
  try {
    await cluster.startNameServers()
    await runWithTimeout(cluster, BOOTSTRAP_MS, 'the cluster starts and creates its topics', bootstrap(harness))
    for (const workload of [messages, offsets, metadata, ...features]) workload.start()
    const options = { harness, seed, without }
    if (hasBlackouts) steps = scheduleFaults(blackoutSchedule, options)
    else steps = isDamaged ? scheduleFaults(damageSchedule, options) : scheduleFaults(clusterSchedule, options)
    await cluster.run(steps.endMs + 1)
    cluster.log('-- recovery phase')
    harness.blackouts.onMoved = undefined
    clearFaults(harness)
    await expectRecovery(harness)
  } catch (error) {
    violation = error
  }
  if (hasMovedQueue) countConditions(harness)
  const report = reportOf(harness, { seed, steps, violation })
  void metadata.stop()
  await tearDown({ ...harness, tables: offsets })
  return report
}

/**
 * Counts what a seed that has moved a queue has also been through, so that a campaign shows how often its conditions
 * occurred.
 */
function countConditions({ cluster: { counts } }: Harness): void {
  const conditions = {
    'a move': 1,
    'a move and a removed group': counts.of('group removed'),
    'a move and a damaged disk': counts.of('corruptDisk') + counts.of('wipe'),
    'a move and a blackout': counts.of(BLACKOUT),
    'a move and a blackout of the metadata group': counts.of(METADATA_BLACKOUT),
    'a move and messages lost in a blackout': counts.of(LOST_IN_BLACKOUT),
  }
  for (const [name, count] of Object.entries(conditions)) if (count > 0) counts.add(SEEDS_WITH + name)
}

async function bootstrap({ operator, messages, offsets, metadata, features }: Harness): Promise<void> {
  await operator.startCluster()
  await messages.prepare(operator.createTopic)
  await Promise.all([offsets, metadata, ...features.map(({ fixture }) => fixture)].map((each) => each.prepare()))
}

async function expectRecovery(harness: Harness): Promise<void> {
  const { cluster, operator, messages, offsets, metadata, features } = harness
  messages.history.healed(WRITES_MS + SETTLE_MS)
  await runWithTimeout(cluster, WRITES_MS, 'a send succeeds', waitForSend(harness))
  for (const workload of [messages, offsets, ...features]) workload.stop()
  const isDelivered = (): boolean => features.every((feature) => feature.undelivered().length === 0)
  const retirementMs = SETTLE_MS + Math.max(0, ...features.map(({ stallMs = 0 }) => stallMs))
  await runWithTimeout(cluster, retirementMs, 'the drained group is removed', operator.finishRetirement(isDelivered))
  await runWithTimeout(cluster, SETTLE_MS, 'every group has joined', operator.waitForGroups())
  await runWithTimeout(cluster, SETTLE_MS, 'every move has finished', operator.waitForMoves())
  const agreement = metadata.stop().then(() => metadata.waitForAgreement())
  await runWithTimeout(cluster, SETTLE_MS, 'all groups accept changes and have the same metadata', agreement)
  await expectDeliveredUnlessLost(harness, () => operator.declaredLoss())
  await runWithTimeout(cluster, SETTLE_MS, 'the replicas of each group converge', waitForConvergence(harness))
  messages.history.beginAudit()
  await runWithTimeout(cluster, SETTLE_MS, 'the audit completes', audit(harness))
  await expectDrained(harness, messages.history)
}

async function waitForSend({ host, messages }: Harness): Promise<void> {
  while (!(await messages.send())) await host.sleep(POLL_MS)
}

async function waitForConvergence({ cluster, host, operator }: Harness): Promise<void> {
  for (const group of operator.groups) {
    const machines = cluster.machinesOf(group)
    while ((await convergedIndex(machines, host)) === undefined) await host.sleep(POLL_MS)
    compareLogs(machines)
  }
}

/**
 * Every node must serve every queue: those of its home from their own logs, and the others by passing the requests on.
 */
async function audit(harness: Harness): Promise<void> {
  const { cluster, host, operator, messages, offsets, metadata, features } = harness
  const declared = await operator.declaredLoss()
  cluster.declared = declared
  for (const machine of operator.machines) {
    for (let queueId = 0; queueId < QUEUES; queueId++) {
      const queue = { topic: TOPIC, queueId }
      messages.history.read(nameOf(machine), queue, await readQueue(host, machine, queue))
    }
    const lost = messages.history.checkReplicas(declared)
    if (declared.isUntrusted) expectUnflushed(harness, lost)
  }
  for (const group of operator.groups) {
    const machine = operator.randomMachine(group)
    await metadata.check(machine)
    await offsets.check(machine)
    for (const feature of features) await feature.check(machine, { declared })
  }
}

/**
 * The bound that a group declares after a blackout is much larger than what it can have lost, so each message is judged
 * by its time.
 */
function expectUnflushed({ cluster, blackouts, messages }: Harness, lost: readonly string[]): void {
  for (const id of lost) {
    if (!blackouts.mayHaveUndone(messages.history.sendTimeOf(id))) {
      throw new Violation('loss', `${id} is lost, although no blackout came before it was flushed`)
    }
    cluster.counts.add(LOST_IN_BLACKOUT)
  }
}
