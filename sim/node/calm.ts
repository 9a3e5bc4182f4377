/** Recovery phase of a run: with all faults removed, checks liveness and audits the final state. */
import { Violation } from '../../testkit/checkers/violation.ts'
import { compareLogs, convergedAt, readAll } from './audit.ts'
import type { Cluster } from './cluster.ts'
import type { DeclaredLoss } from './declared-loss.ts'
import { doubtfulLogs, isDamaged, mayHaveForgotten } from './doubt.ts'
import { addressOf, type Machine } from './machine.ts'
import { flushBounds } from './node-options.ts'
import { Minimums } from './minimums.ts'
import { comeBack } from './missing-machine.ts'
import type { Scene } from './scene.ts'
import { expectSetAside, isAllTold } from './set-aside.ts'

/** A healthy group must accept writes again within this time. */
const WRITES_MS = 10_000
/** The operator intervenes if writes are still unavailable after this time. */
const OPERATOR_MS = 5_000
const CONVERGE_MS = 30_000
const SETTLE_MS = 30_000
const RETRY_MS = 20
/** Allows for one slow fsync still in flight from the fault phase, plus the fsync that follows it. */
const LAST_SYNCS_MS = 2_000

/** The final members and their common applied index. */
interface Calm {
  readonly members: readonly Machine[]
  readonly index: number
}

/** Checks that writes succeed, replicas converge and all durability and delivery guarantees hold. */
export async function expectCalm(scene: Scene): Promise<void> {
  const { cluster, messages, tables, features, operator, unlucky } = scene
  const startMs = cluster.scheduler.nowMs
  const written = untilWritten(scene)
  callOperator(scene, written)
  await within(cluster, WRITES_MS, 'a send and an offset commit succeed', written)
  if (unlucky.missing === 'temporary') comeBack(cluster, unlucky)
  if (unlucky.missing === 'permanent') {
    await within(cluster, CONVERGE_MS, 'the lost machine is replaced', operator.replace(unlucky))
  }
  messages.end()
  tables.end()
  for (const feature of features) feature.end()
  // After an election with untrusted logs truncates a queue, consumer offsets may be past its end.
  const isSettled = !mayHaveForgotten(cluster)
  if (isSettled) await expectDelivered(scene)
  const calm = await within(cluster, CONVERGE_MS, 'replicas converge', untilEqual(scene))
  cluster.note(`recovered after ${Math.round(cluster.scheduler.nowMs - startMs)} ms`)
  compareLogs(calm.members)
  await expectFlushed(cluster, calm.members)
  messages.ledger.close()
  await within(cluster, CONVERGE_MS, 'the audit completes', audit(scene, { ...calm, isSettled }))
}

/**
 * Schedules an unsafe recovery. After a power loss in async flush combined with a corrupted disk, a replaced disk or a
 * missing machine, there may be no quorum of trusted logs, so the group may need an operator
 * (docs/concepts/durability.md).
 */
function callOperator({ cluster, operator, unlucky }: Scene, written: Promise<void>): void {
  let isWaiting = true
  written.then(
    () => (isWaiting = false),
    () => undefined,
  )
  cluster.scheduler.after(OPERATOR_MS, () => {
    const isMissing = isDamaged(unlucky) || unlucky.missing !== undefined
    const mayDecide = isMissing && cluster.modes.wasAsync.flush && cluster.lostPower.size > 0
    if (isWaiting && mayDecide) operator.recover()
  })
}

/**
 * Retries a send and an offset commit until both succeed. The backoff uses the client clock, so retries stop once the
 * clients are closed.
 */
export async function untilWritten({ host, messages, tables }: Scene): Promise<void> {
  while (!(await messages.send())) await host.pause(RETRY_MS)
  while (!(await tables.commit())) await host.pause(RETRY_MS)
}

/** Waits until all delayed and unconsumed messages are delivered. */
async function expectDelivered({ cluster, features }: Scene): Promise<void> {
  cluster.wallClocks.catchUp()
  const endMs = cluster.scheduler.nowMs + SETTLE_MS
  for (;;) {
    const waiting = features.flatMap((feature) => feature.waiting())
    const { nowMs } = cluster.scheduler
    if (waiting.length === 0) return
    if (nowMs >= endMs) throw new Violation('liveness', `not delivered within ${SETTLE_MS} ms: ${waiting.join(', ')}`)
    await cluster.run(nowMs + RETRY_MS)
  }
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
async function untilEqual({ host, operator }: Scene): Promise<Calm> {
  // Require three consecutive matches: the last requests, including membership changes, may still be in flight.
  for (let equal = 0; ; ) {
    const members = await operator.members()
    const index = members === undefined ? undefined : await convergedAt(members, host)
    equal = index === undefined ? 0 : equal + 1
    if (members !== undefined && index !== undefined && equal >= 3) return { members, index }
    await host.pause(200)
  }
}

async function audit(scene: Scene, { members, index, isSettled }: Calm & { isSettled: boolean }): Promise<void> {
  const { cluster, host, messages, tables, operator, features } = scene
  const minimums = new Minimums()
  for (const machine of members) {
    let declared = await operator.declaredLoss(machine)
    while (!isAllTold(cluster, declared)) {
      await host.pause(RETRY_MS)
      declared = await operator.declaredLoss(machine)
    }
    expectDoubt(cluster, declared)
    const holding = await readAll(host, machine, { members, index })
    minimums.found(machine.id, holding.minimums)
    expectSetAside(cluster, messages.ledger.holds(machine.id, holding, declared))
    // An election with untrusted logs may lose committed entries.
    if (!declared.isInDoubt) await tables.check(addressOf(machine))
    for (const feature of features) await feature.check(machine, { isSettled, declared })
  }
}

/** An election may rely on untrusted logs only if every quorum includes one. */
function expectDoubt(cluster: Cluster, { isInDoubt }: DeclaredLoss): void {
  if (!isInDoubt || mayHaveForgotten(cluster)) return
  const doubtful = [...doubtfulLogs(cluster)].join(', ')
  throw new Violation(
    'untrusted-election',
    `an election relied on untrusted logs, but only [${doubtful}] can be untrusted`,
  )
}

/** Runs the simulation until `work` settles. Throws if it rejects or takes longer than `timeMs`. */
export async function within<T>(cluster: Cluster, timeMs: number, what: string, work: Promise<T>): Promise<T> {
  const results: T[] = []
  work.then(
    (result) => results.push(result),
    (error: unknown) => cluster.fail(error),
  )
  await cluster.run(cluster.scheduler.nowMs + timeMs, () => results.length > 0)
  for (const result of results) return result
  throw new Violation('liveness', `timed out after ${timeMs} ms waiting until ${what}; ${stateOf(cluster)}`)
}

function stateOf(cluster: Cluster): string {
  return cluster.machines
    .map(({ id, process: running }) => {
      const status = running?.broker?.status
      if (status === undefined) return `${id} ${running === undefined ? 'down' : 'starting'}`
      return `${id} ${status.role} ${status.term} ${status.leader ?? '-'} ${status.isReady ? 'ready' : 'not ready'}`
    })
    .join('; ')
}
