/** Consecutive leader crashes under async replication, each after any number of committed entries. */
import { assert, expect, test } from 'vitest'
import { exposureOf, LossReport } from '../../../src/broker/cluster/loss-report.ts'
import { EarlyGate } from '../../../src/broker/replication/early-gate.ts'
import type { Command } from '../../../src/broker/common/ports.ts'
import { lossCommands, Losses } from '../../../src/broker/metadata/losses.ts'
import { silentLog } from '../../../src/lib/log.ts'
import type { Early } from '../../../src/store/directory/early-ack-file.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** The early-acknowledgement limit configured on the leader of `term`. Distinct for each term. */
const boundOf = (term: number): number => 10 ** term

/** Waits for all pending promise callbacks. */
const done = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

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
    save(value: Early) {
      early.value = value
      return Promise.resolve()
    },
  }
  const gate = new EarlyGate({
    file: early,
    group: {
      earlyTerm: () => losses.early.term,
      tell: (of) => propose(lossCommands.early({ term: of, maxBytes: boundOf(of) })),
    },
    opened: () => undefined,
    fatal: () => assert.fail(),
  })
  const report = new LossReport({
    ownId: `n${term}`,
    leadership: { isReady: true, term },
    proposals: { command: propose },
    early,
    lost: { settle: () => Promise.resolve(), count: () => Promise.resolve({ messages: 0, bytes: 0 }) },
    logSettled: () => Promise.resolve(),
    exposure: () => exposureOf(losses.early, 0),
    declared: () => undefined,
    clock: new ManualClock(),
    log: silentLog,
    fatal: () => assert.fail(),
  })
  report.settle()
  for (let count = 0; count < commits; count++) {
    // A message arrives that is eligible for early acknowledgement.
    gate.isOpen(term, true)
    await done()
    const next = proposed.shift()
    if (next === undefined) break
    committed.push(next.command)
    losses.apply(next.command.op, next.command.args)
    next.resolve(undefined)
    await done()
  }
  return { acknowledgesEarly: gate.isOpen(term, true) }
}

test('declares a loss, with that leader’s own limit, for every crashed leader that acknowledged early', async () => {
  const counts = [0, 1, 2, 3]
  const lives = counts.flatMap((one) => counts.flatMap((two) => counts.map((three) => [one, two, three])))
  let most = 0
  for (const commits of lives) {
    const committed: Command[] = []
    const tails: number[] = []
    for (const [at, count] of commits.entries()) {
      const { acknowledgesEarly } = await lead(at + 1, committed, count)
      if (acknowledgesEarly) tails.push(boundOf(at + 1))
    }
    // The last leader survives and declares any remaining loss.
    await lead(9, committed, 1)
    const table = new Losses()
    for (const { op, args } of committed) table.apply(op, args)
    const declared = table.all.map(({ maxBytes }) => maxBytes)
    expect(declared, `after ${commits.join()} entries`).toEqual(tails)
    most = Math.max(most, tails.length)
  }
  expect(most).toBe(3)
})
