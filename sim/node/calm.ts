/** The second part of a run: everything works again, and what was promised must be so. */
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

/** A group that works takes writes again within this. */
const WRITES_MS = 10_000
/** After so long the operator looks why it does not. */
const OPERATOR_MS = 5_000
const CONVERGE_MS = 30_000
const SETTLE_MS = 30_000
const RETRY_MS = 20
/** Of a disk that was slow until all was calm one sync may be in flight, and what that does not cover waits for the next. */
const LAST_SYNCS_MS = 2_000

/** Who is a member, and the entry that all of them stand at. */
interface Calm {
  readonly members: readonly Machine[]
  readonly index: number
}

/** Writes are taken, nodes become equal, and everything that was promised is there. */
export async function expectCalm(scene: Scene): Promise<void> {
  const { cluster, messages, tables, features, operator, unlucky } = scene
  const startMs = cluster.scheduler.nowMs
  const written = untilWritten(scene)
  callOperator(scene, written)
  await within(cluster, WRITES_MS, 'a message and an offset are taken', written)
  if (unlucky.missing === 'for a while') comeBack(cluster, unlucky)
  if (unlucky.missing === 'for good') {
    await within(cluster, CONVERGE_MS, 'another takes its place', operator.replace(unlucky))
  }
  messages.end()
  tables.end()
  for (const feature of features) feature.end()
  // Consumers may be ahead of queues that an election by logs in doubt cut.
  const isSettled = !mayHaveForgotten(cluster)
  if (isSettled) await expectDelivered(scene)
  const calm = await within(cluster, CONVERGE_MS, 'nodes become equal', untilEqual(scene))
  cluster.note(`calm after ${Math.round(cluster.scheduler.nowMs - startMs)} ms`)
  compareLogs(calm.members)
  await expectFlushed(cluster, calm.members)
  messages.ledger.close()
  await within(cluster, CONVERGE_MS, 'everything is read', audit(scene, { ...calm, isSettled }))
}

/**
 * Where one log rotted, its disk was replaced, or its machine never comes back, and power was lost in async flush, fewer logs
 * may be whole than a group needs to go on by itself, and it may wait for its operator (docs/concepts/durability.md).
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

/** Each try takes time of the clients: where they are closed, none comes after it. */
export async function untilWritten({ host, messages, tables }: Scene): Promise<void> {
  while (!(await messages.send())) await host.pause(RETRY_MS)
  while (!(await tables.commit())) await host.pause(RETRY_MS)
}

/** What waits for its time, or for somebody who handles it, comes at last. */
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

/** What nobody adds to is flushed in time by itself. */
async function expectFlushed(cluster: Cluster, members: readonly Machine[]): Promise<void> {
  const endMs = cluster.scheduler.nowMs + LAST_SYNCS_MS
  for (const { id, writes } of members) {
    while (writes.unsyncedMs > flushBounds.maxUnflushedMs && cluster.scheduler.nowMs < endMs) {
      await cluster.run(cluster.scheduler.nowMs + RETRY_MS)
    }
    if (writes.unsyncedMs <= flushBounds.maxUnflushedMs) continue
    throw new Violation('flushed', `${id} has not flushed for ${Math.round(writes.unsyncedMs)} ms`)
  }
}

/** Others than the members may be dead, or were told that they were removed. */
async function untilEqual({ host, operator }: Scene): Promise<Calm> {
  // What was sent last, a change of the members too, is still on its way.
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
    // Elections that stood on logs in doubt may have lost what was committed.
    if (!declared.isInDoubt) await tables.check(addressOf(machine))
    for (const feature of features) await feature.check(machine, { isSettled, declared })
  }
}

/** Elections need logs in doubt only where so many lost power in async flush, rotted or are new that no quorum is without. */
function expectDoubt(cluster: Cluster, { isInDoubt }: DeclaredLoss): void {
  if (!isInDoubt || mayHaveForgotten(cluster)) return
  const doubtful = [...doubtfulLogs(cluster)].join(', ')
  throw new Violation('doubt', `a leader was elected in doubt, and only the logs of ${doubtful} may be`)
}

/** Lets time pass until `work` is done; throws where it takes longer, or fails. */
export async function within<T>(cluster: Cluster, timeMs: number, what: string, work: Promise<T>): Promise<T> {
  const results: T[] = []
  work.then(
    (result) => results.push(result),
    (error: unknown) => cluster.fail(error),
  )
  await cluster.run(cluster.scheduler.nowMs + timeMs, () => results.length > 0)
  for (const result of results) return result
  throw new Violation('liveness', `not within ${timeMs} ms: ${what}; ${stateOf(cluster)}`)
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
