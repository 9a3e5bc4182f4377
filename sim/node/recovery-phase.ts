/** Recovery phase of a run: with all faults removed, checks liveness and audits the final state. */
import { Violation } from '../../testkit/checkers/violation.ts'
import { BODY_BYTES } from '../../testkit/workloads/workload.ts'
import { compareLogs, convergedIndex, readAll } from './audit.ts'
import type { Cluster } from './cluster.ts'
import { allowedLossesOf, type DeclaredLoss } from './declared-loss.ts'
import { untrustedLogs, mayBeUnclean } from './untrusted-logs.ts'
import { addressOf, isDamaged, type Machine, nameOf } from './machine.ts'
import { flushBounds } from './node-options.ts'
import { MinOffsetChecker } from './min-offset-checker.ts'
import { GAP_STEP } from './reference-queues.ts'
import { restoreMachine } from './missing-machine.ts'
import { expectNoFalseLoss } from './false-losses.ts'
import type { Harness } from './harness.ts'
import type { History } from './history.ts'
import { expectLostMessagesSaved, areAllLossesReported } from './lost-directory.ts'

/** A healthy group must accept writes again within this time. */
const WRITES_MS = 10_000
/** The operator intervenes if writes are still unavailable after this time. */
const OPERATOR_MS = 5_000
const CONVERGE_MS = 30_000
const SETTLE_MS = 30_000
const RETRY_MS = 20
const LOSSES_POLL_MS = 1_000
/** Allows for one slow fsync still in flight from the fault phase, plus the fsync that follows it. */
const LAST_SYNCS_MS = 2_000

/** The final members and their common applied index. */
interface ConvergedState {
  readonly members: readonly Machine[]
  readonly index: number
}

/** Checks that writes succeed, replicas converge and all durability and delivery guarantees hold. */
export async function expectRecovery(
  harness: Harness,
  onDelivered?: (harness: Harness) => Promise<void>,
): Promise<void> {
  const { cluster, messages, tables, features, operator, victim } = harness
  const startMs = cluster.scheduler.nowMs
  const histories = [messages, ...features].flatMap(({ history }) => history ?? [])
  for (const history of histories) history.healed(WRITES_MS + SETTLE_MS)
  const written = waitForWrites(harness)
  scheduleUnsafeRecovery(harness, written)
  await runWithTimeout(cluster, WRITES_MS, 'a send and an offset commit succeed', written)
  if (victim.missing === 'temporary') restoreMachine(cluster, victim)
  if (victim.missing === 'permanent') {
    await runWithTimeout(cluster, CONVERGE_MS, 'the lost machine is replaced', operator.replace(victim))
  }
  messages.stop()
  tables.stop()
  for (const feature of features) feature.stop()
  await expectDeliveredUnlessLost(harness, () => operator.declaredLoss())
  await onDelivered?.(harness)
  const converged = await runWithTimeout(cluster, CONVERGE_MS, 'replicas converge', waitForConvergence(harness))
  cluster.log(`recovered after ${Math.round(cluster.scheduler.nowMs - startMs)} ms`)
  compareLogs(converged.members)
  await expectFlushed(cluster, converged.members)
  for (const history of histories) history.beginAudit()
  await runWithTimeout(cluster, CONVERGE_MS, 'the audit completes', audit(harness, converged))
  for (const history of histories) await expectDrained(harness, history)
}

/** Follows the audit, which determines the messages that were legitimately lost and need not be delivered. */
export async function expectDrained(
  { cluster, host }: Pick<Harness, 'cluster' | 'host'>,
  history: History,
): Promise<void> {
  const endMs = cluster.scheduler.nowMs + SETTLE_MS
  const drain = async (): Promise<void> => {
    while (!history.isDrained && cluster.scheduler.nowMs < endMs) {
      await host.sleep(RETRY_MS * 10)
      const queues = await host.retryForever(() => host.admin.topicStats(history.topic))
      for (const { queue, minOffset } of queues) history.expired(queue, minOffset)
    }
  }
  if (!history.isDrained) await runWithTimeout(cluster, 2 * SETTLE_MS, `${history.topic} is consumed`, drain())
  history.checkDeliveries()
}

/**
 * Schedules an unsafe recovery. After a power loss in async flush combined with a corrupted disk, a replaced disk or a
 * missing machine, there may be no quorum of trusted logs, so the group may need an operator
 * (docs/concepts/durability.md).
 */
function scheduleUnsafeRecovery({ cluster, operator, victim }: Harness, written: Promise<void>): void {
  let isWaiting = true
  written.then(
    () => {
      isWaiting = false
    },
    () => undefined,
  )
  cluster.scheduler.after(OPERATOR_MS, () => {
    const isMissing = isDamaged(victim) || victim.missing !== undefined
    const mayRecover = isMissing && cluster.modes.wasAsync.flush && cluster.lostPower.size > 0
    if (!isWaiting || !mayRecover) return
    cluster.wasForced = true
    operator.recover()
  })
}

/**
 * Retries a send and an offset commit until both succeed. The backoff uses the client clock, so retries stop once the
 * clients are closed.
 */
export async function waitForWrites({ host, messages, tables }: Harness): Promise<void> {
  while (!(await messages.send())) await host.sleep(RETRY_MS)
  while (!(await tables.commit())) await host.sleep(RETRY_MS)
}

/** Waits until all delayed and unconsumed messages are delivered. */
export async function expectDelivered({ cluster, features }: Pick<Harness, 'cluster' | 'features'>): Promise<void> {
  cluster.wallClocks.catchUp()
  const startMs = cluster.scheduler.nowMs
  for (;;) {
    const { nowMs } = cluster.scheduler
    const waiting = features.filter((feature) => feature.undelivered().length > 0)
    if (waiting.length === 0) return
    for (const late of waiting) {
      const timeMs = SETTLE_MS + (late.stallMs ?? 0)
      if (nowMs >= startMs + timeMs) {
        throw new Violation('liveness', `not delivered within ${timeMs} ms: ${late.undelivered().join(', ')}`)
      }
    }
    await cluster.run(nowMs + RETRY_MS)
  }
}

/** Like `expectDelivered`, but also waits for messages of the async modes, except those that a declared loss covers. */
export async function expectDeliveredUnlessLost(
  harness: Pick<Harness, 'cluster' | 'features' | 'host'>,
  readDeclared: () => Promise<DeclaredLoss>,
): Promise<void> {
  const { cluster, host } = harness
  const { flush, replication } = cluster.modes.wasAsync
  if (!flush && !replication && !mayBeUnclean(cluster)) return expectDelivered(harness)
  const read = async (): Promise<void> => {
    cluster.declared = await readDeclared()
  }
  await runWithTimeout(cluster, SETTLE_MS, 'the declared losses are known', read())
  // A former leader may still report a loss, and a change of the members may cause another election.
  const reading = { isNeeded: true }
  const keepReading = async (): Promise<void> => {
    for (; reading.isNeeded; await host.sleep(LOSSES_POLL_MS)) await read()
  }
  keepReading().catch(() => undefined)
  await expectDelivered(harness).finally(() => {
    reading.isNeeded = false
  })
}

/** Checks that an idle log is still flushed within `maxUnflushedMs`. */
async function expectFlushed(cluster: Cluster, members: readonly Machine[]): Promise<void> {
  const endMs = cluster.scheduler.nowMs + LAST_SYNCS_MS
  for (const { id, writes } of members) {
    while (writes.unsyncedMs > flushBounds.maxUnflushedMs && cluster.scheduler.nowMs < endMs) {
      await cluster.run(cluster.scheduler.nowMs + RETRY_MS)
    }
    if (writes.unsyncedMs <= flushBounds.maxUnflushedMs) continue
    throw new Violation('flush-interval', `${id} has not flushed for ${Math.round(writes.unsyncedMs)} ms`)
  }
}

/** Waits for the current members to converge. Non-members may be down or removed. */
async function waitForConvergence({ host, operator }: Harness): Promise<ConvergedState> {
  // Require three consecutive matches: the last requests, including membership changes, may still be in flight.
  for (let matches = 0; ;) {
    const members = await operator.members()
    const index = members === undefined ? undefined : await convergedIndex(members, host)
    matches = index === undefined ? 0 : matches + 1
    if (members !== undefined && index !== undefined && matches >= 3) return { members, index }
    await host.sleep(200)
  }
}

async function audit(harness: Harness, { members, index }: ConvergedState): Promise<void> {
  const { cluster, host, messages, tables, operator, features } = harness
  const minimums = new MinOffsetChecker()
  for (const machine of members) {
    let declared = await operator.declaredLoss(machine)
    while (!areAllLossesReported(cluster, declared)) {
      await host.sleep(RETRY_MS)
      declared = await operator.declaredLoss(machine)
    }
    cluster.declared = declared
    expectUntrustedElectionJustified(cluster, declared)
    await operator.expectOwnMode(machine)
    const starts = await readAll(host, machine, { members, index }, messages.history)
    minimums.check(machine.id, starts)
    cluster.expired.checkMinimums(starts)
    expectLostMessagesSaved(cluster, messages.history.checkReplicas(declared))
    expectNoFalseLoss(cluster, declared, messages.history)
    expectDenseOffsets(harness, declared)
    await tables.check(addressOf(machine), allowedLossesOf(declared, BODY_BYTES))
    for (const feature of features) await feature.check(machine, { declared })
  }
}

/** Only damage or a forced election may add a gap to that of `early-gaps.ts`. */
function expectDenseOffsets({ cluster, messages }: Harness, { isUntrusted, mayLackCommitted }: DeclaredLoss): void {
  const { highestOffset } = messages.history
  if (highestOffset < 2 * GAP_STEP || (isUntrusted && (mayLackCommitted || cluster.wasForced))) return
  throw new Violation('gap', `a queue has jumped to offset ${highestOffset}, although no commit can have been lost`)
}

/** An election may rely on untrusted logs only if every quorum includes one. */
function expectUntrustedElectionJustified(cluster: Cluster, { isUntrusted }: DeclaredLoss): void {
  if (!isUntrusted || mayBeUnclean(cluster)) return
  const untrusted = [...untrustedLogs(cluster)].join(', ')
  throw new Violation(
    'untrusted-election',
    `an election relied on untrusted logs, but only [${untrusted}] can be untrusted`,
  )
}

/** Runs the simulation until `work` settles. Throws if it rejects or takes longer than `timeMs`. */
export async function runWithTimeout<T>(
  cluster: Cluster,
  timeMs: number,
  description: string,
  work: Promise<T>,
): Promise<T> {
  const results: T[] = []
  work.then(
    (result) => results.push(result),
    (error: unknown) => cluster.fail(error),
  )
  await cluster.run(cluster.scheduler.nowMs + timeMs, () => results.length > 0)
  for (const result of results) return result
  throw new Violation('liveness', `timed out after ${timeMs} ms waiting until ${description}; ${stateOf(cluster)}`)
}

function stateOf(cluster: Cluster): string {
  return cluster.machines
    .map((machine) => {
      const id = nameOf(machine)
      const running = machine.process
      const status = running?.broker?.status
      if (status === undefined) return `${id} ${running === undefined ? 'down' : 'starting'}`
      return `${id} ${status.role} ${status.term} ${status.leader ?? '-'} ${status.isReady ? 'ready' : 'not ready'}`
    })
    .join('; ')
}
