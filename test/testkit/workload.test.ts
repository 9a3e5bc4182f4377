import { expect, test } from 'vitest'
import type { AllowedLoss, Period } from '../../src/tools/history/allowed-losses.ts'
import { KeyOrderChecker } from '../../testkit/checkers/key-order.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { shaped } from '../../testkit/json.ts'
import { bodyOf } from '../../testkit/workloads/bodies.ts'
import type { Driver } from '../../testkit/workloads/driver.ts'
import { WorkloadRun } from '../../testkit/workloads/workload.ts'

const ids = ['a1x100', 'a2x100', 'a3x100', 'a4x100'] as const

/** A run in an async mode, whose messages were acknowledged at 100, 200, 300 and 400 ms. */
async function asyncRun() {
  const clock = { nowMs: 0 }
  const exemptions = {
    isTimeShifted: ({ fromMs, untilMs }: Period) => fromMs <= 250 && untilMs >= 150,
    wasReplicationAsync: () => true,
    mayBeUnclean: true,
    mayHaveLostCommitted: true,
    losses: undefined as AllowedLoss[] | undefined,
    isExpired: () => false,
  }
  const driver: Partial<Driver> = {
    exemptions,
    nowMs: () => clock.nowMs,
    note() {},
    guard: (check) => check(),
    beginSend: () => ({ isDurable: false, acknowledged() {} }),
  }
  const workload = { topics: [], idPrefix: 'a', senders: 0, start: () => Promise.reject(new Error('not started')) }
  const run = new WorkloadRun(workload, shaped<Driver>(driver))
  for (const id of ids) {
    clock.nowMs += 100
    await run.sends.send(id, () => Promise.resolve())
  }
  const declare = (fromMs: number, untilMs: number, maxMessages = 9, includesCommitted = false): void => {
    exemptions.losses = [{ fromMs, untilMs, maxMessages, includesCommitted }]
  }
  return { run, declare }
}

test('a feature workload may lose only the messages of a declared interval, within its bound', async () => {
  const { run, declare } = await asyncRun()
  const check = (): void => run.checkStored('T', [bodyOf(ids[0]), bodyOf(ids[3])])
  declare(200, 300, 2)
  expect(check).not.toThrow()
  expect(run.unfinished).toEqual([ids[0], ids[3]])
  declare(200, 299)
  expect(check).toThrow(`loss: acknowledged message ${ids[2]} is missing`)
  declare(200, 300, 1)
  expect(check).toThrow('loss-bound: T: 2 messages were lost')
})

test.each([
  { fromMs: 150, includesCommitted: true, isExcused: true },
  { fromMs: 201, includesCommitted: true, isExcused: false },
  { fromMs: 150, includesCommitted: false, isExcused: false },
])('a violation is excused only by the loss of committed entries in its period: %o', async (loss) => {
  const { run, declare } = await asyncRun()
  run.guardUnlessUndone({ fromMs: 100, untilMs: 200 }, () => {
    throw new Violation('pop', 'planted')
  })
  declare(loss.fromMs, 300, 9, loss.includesCommitted)
  expect(await run.check().then(() => 'excused', String)).toMatch(loss.isExcused ? 'excused' : 'planted')
})

test.each([
  [100, 'excused'],
  [101, 'before its predecessor'],
])('a message may overtake only one that was lost (loss from %i ms)', async (fromMs, outcome) => {
  const { run, declare } = await asyncRun()
  const order = new KeyOrderChecker()
  for (const id of ids) order.sent('key', id)
  run.checkOrder(order, ids[1])
  declare(fromMs, 150)
  expect(await run.check().then(() => 'excused', String)).toMatch(outcome)
})

test('a clock jump exempts the due times of only those messages that were pending during it', async () => {
  const { run } = await asyncRun()
  expect(ids.map((id) => run.judgedNowMs(id))).toEqual([undefined, undefined, 400, 400])
})
