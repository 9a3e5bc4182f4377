/** Consecutive leader crashes under async replication, each after any number of committed entries. */
import { assert, expect, test } from 'vitest'
import { exposureOf, LossDeclaration } from '../../../../src/broker/foundation/group/loss-declaration.ts'
import { EarlyGate } from '../../../../src/broker/foundation/replication/early-gate.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type { Command } from '../../../../src/broker/foundation/common/ports.ts'
import { lossCommands, Losses } from '../../../../src/broker/foundation/metadata/losses.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import type { EarlyAckState } from '../../../../src/store/directory/early-ack-file.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { testTerms } from '../../../support/tasks.ts'

/** The early-acknowledgement limit configured on the leader of `term`. Distinct for each term. */
const boundOf = (term: number): number => 10 ** term

/** Waits for all pending promise callbacks. */
const flushPromises = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** Runs a leader in `term` on top of `committed`, and commits up to `commits` more of its entries. */
async function lead(term: number, committed: Command[], commits: number): Promise<{ acknowledgesEarly: boolean }> {
  const losses = new Losses()
  for (const { op, args } of committed) losses.apply(op, args)
  const proposed: { readonly command: Command; readonly resolve: (result: undefined) => void }[] = []
  const propose = (command: Command): Promise<undefined> =>
    new Promise((resolve) => {
      proposed.push({ command, resolve })
    })
  const early = {
    value: { term: 0, all: false },
    save(value: EarlyAckState) {
      early.value = value
      return Promise.resolve()
    },
  }
  const gate = new EarlyGate({
    file: early,
    group: {
      earlyTerm: () => losses.early.term,
      announce: (earlyTerm) => propose(lossCommands.early({ term: earlyTerm, maxBytes: boundOf(earlyTerm) })),
    },
    isAsync: () => true,
    changed: () => undefined,
    fatal: () => assert.fail(),
  })
  const clock = new ManualClock()
  const { terms } = testTerms(
    fakeDeps({ clock, leadership: { isReady: true, term } }),
    fakeDeps({ command: (command: Command) => trusted(propose(command)) }),
  )
  const declaration = new LossDeclaration(
    fakeDeps({
      term: terms.require(),
      early,
      exposure: () => exposureOf(losses.early, 0),
      interval: () => ({}),
      leaseMs: 1_000,
      losses,
      onDeclared: () => undefined,
      clock,
      log: silentLog,
    }),
  )
  declaration.declare()
  for (let count = 0; count < commits; count++) {
    // A message arrives that is eligible for early acknowledgement.
    gate.isOpen(term)
    await flushPromises()
    const next = proposed.shift()
    if (next === undefined) break
    committed.push(next.command)
    losses.apply(next.command.op, next.command.args)
    next.resolve(undefined)
    await flushPromises()
  }
  return { acknowledgesEarly: gate.isOpen(term) }
}

test('declares a loss, with that leader’s own limit, for every crashed leader that acknowledged early', async () => {
  const counts = [0, 1, 2, 3]
  const histories = counts.flatMap((one) => counts.flatMap((two) => counts.map((three) => [one, two, three])))
  let maxLosses = 0
  for (const commits of histories) {
    const committed: Command[] = []
    const bounds: number[] = []
    for (const [at, count] of commits.entries()) {
      const { acknowledgesEarly } = await lead(at + 1, committed, count)
      if (acknowledgesEarly) bounds.push(boundOf(at + 1))
    }
    // The last leader survives and declares any remaining loss.
    await lead(9, committed, 1)
    const table = new Losses()
    for (const { op, args } of committed) table.apply(op, args)
    const declared = table.all.map(({ maxBytes }) => maxBytes)
    expect(declared, `after ${commits.join()} entries`).toEqual(bounds)
    maxLosses = Math.max(maxLosses, bounds.length)
  }
  expect(maxLosses).toBe(3)
})
