import { expect, test } from 'vitest'
import { exposureOf, LossDeclaration } from '../../../../src/broker/foundation/group/loss-declaration.ts'
import { LossReport } from '../../../../src/broker/foundation/group/loss-report.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type { Command } from '../../../../src/broker/foundation/common/ports.ts'
import { Losses } from '../../../../src/broker/foundation/metadata/losses.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import type { EarlyAckState } from '../../../../src/store/directory/early-ack-file.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { testTerms } from '../../../support/tasks.ts'

interface Fixture {
  readonly report: LossReport
  readonly roleChanged: () => void
  readonly proposed: Command[]
  /** The terms whose possible loss was declared, or found to be zero. */
  readonly declared: number[]
  readonly clock: ManualClock
  readonly leadership: { isReady: boolean; term: number }
  readonly early: { value: EarlyAckState }
  failures: number
  /** How many times the quarantined messages were counted. */
  reads: number
  /** Resolves when all log truncations have completed. */
  logSettled: () => Promise<void>
}

function setup(earlyTerm: number, exposure: { maxBytes: number; isUnclean: boolean } | undefined): Fixture {
  const clock = new ManualClock()
  const startMs = clock.monotonicMs()
  const proposed: Command[] = []
  const declared: number[] = []
  const leadership = { isReady: false, term: 0 }
  const early = {
    value: { term: earlyTerm, all: true },
    save(value: EarlyAckState) {
      early.value = value
      return Promise.resolve()
    },
  }
  const fixture: Omit<Fixture, 'report' | 'roleChanged'> = {
    proposed,
    declared,
    clock,
    leadership,
    early,
    failures: 0,
    reads: 0,
    logSettled: () => Promise.resolve(),
  }
  const proposals = {
    command: (command: Command) => {
      if (fixture.failures-- > 0) return Promise.reject(new Error('no leader'))
      proposed.push(command)
      return Promise.resolve(trusted(undefined))
    },
  }
  const report = new LossReport(
    fakeDeps({
      ownId: 'n0',
      leadership,
      proposals,
      early,
      lost: {
        resolvePending: () => Promise.resolve(),
        count: () => Promise.resolve({ messages: fixture.reads++, bytes: 0 }),
      },
      flushLog: () => fixture.logSettled(),
      clock,
      log: silentLog,
      fatal: (error) => {
        throw error
      },
    }),
  )
  const { terms } = testTerms(fakeDeps({ clock, leadership }), fakeDeps(proposals))
  const declaration = terms.local(
    (term) =>
      new LossDeclaration(
        fakeDeps({
          term,
          early,
          clock,
          exposure: () => exposure,
          interval: () => ({ acknowledgedFromMs: 10, acknowledgedUntilMs: 20 + clock.monotonicMs() - startMs }),
          leaseMs: 1_000,
          losses: new Losses(),
          onDeclared: () => declared.push(leadership.term),
        }),
      ),
  )
  return Object.assign(fixture, { report, roleChanged: () => declaration.current?.declare() })
}

async function flushPromises(): Promise<void> {
  for (let round = 0; round < 20; round++) await Promise.resolve()
}

test.each([
  ['nothing', 0, 0, undefined],
  ['the early-acknowledgement limit of the previous leader', 70, 0, { maxBytes: 70, isUnclean: false }],
  ['the unflushed window, if possibly incomplete logs decided it', 0, 500, { maxBytes: 500, isUnclean: true }],
  ['the sum of both', 70, 500, { maxBytes: 570, isUnclean: true }],
  ['any amount, after single-node recovery', 70, Infinity, { maxBytes: Infinity, isUnclean: true }],
])('an election may have lost %s', (_name, earlyBytes, unflushedBytes, exposure) => {
  expect(exposureOf({ term: 4, maxBytes: earlyBytes }, unflushedBytes)).toEqual(exposure)
})

test('a new leader declares its election’s possible loss once', async () => {
  const { roleChanged, proposed, declared, leadership } = setup(0, { maxBytes: 64, isUnclean: false })
  roleChanged()
  Object.assign(leadership, { isReady: true, term: 5 })
  roleChanged()
  roleChanged()
  await flushPromises()
  expect(proposed).toEqual([{ table: 'losses', op: 'declare', args: [5, 64, false, 1_000, 10, 20] }])
  expect(declared).toEqual([5])
})

test('retries the declaration for an election with possibly incomplete logs until it is committed', async () => {
  const fixture = setup(0, { maxBytes: 64, isUnclean: true })
  fixture.failures = 2
  Object.assign(fixture.leadership, { isReady: true, term: 5 })
  fixture.roleChanged()
  await flushPromises()
  fixture.clock.advance(250)
  await flushPromises()
  expect(fixture.declared).toEqual([])
  fixture.clock.advance(250)
  await flushPromises()
  expect(fixture.declared).toEqual([5])
})

test('a retried declaration keeps the interval of the election', async () => {
  const fixture = setup(0, { maxBytes: 64, isUnclean: true })
  fixture.failures = 1
  Object.assign(fixture.leadership, { isReady: true, term: 5 })
  fixture.roleChanged()
  await flushPromises()
  fixture.clock.advance(250)
  expect(fixture.proposed).toEqual([{ table: 'losses', op: 'declare', args: [5, 64, true, 1_000, 10, 20] }])
})

test('a node that leads again does not repeat the declaration of its earlier term', async () => {
  const fixture = setup(0, undefined)
  fixture.failures = 1
  Object.assign(fixture.leadership, { isReady: true, term: 5 })
  fixture.roleChanged()
  await flushPromises()
  fixture.leadership.term = 7
  fixture.roleChanged()
  fixture.clock.advance(250)
  await flushPromises()
  expect(fixture.proposed.map(({ args }) => args[0])).toEqual([7])
  expect(fixture.declared).toEqual([7])
})

test('a leader also declares that nothing was lost', () => {
  const { roleChanged, proposed, leadership } = setup(0, undefined)
  Object.assign(leadership, { isReady: true, term: 5 })
  roleChanged()
  expect(proposed).toEqual([{ table: 'losses', op: 'declare', args: [5, 0, false, 1_000] }])
})

test('a leader re-elected in the next term declares no loss', async () => {
  const { roleChanged, proposed, leadership } = setup(4, { maxBytes: 64, isUnclean: false })
  Object.assign(leadership, { isReady: true, term: 5 })
  roleChanged()
  await flushPromises()
  expect(proposed).toEqual([{ table: 'losses', op: 'declare', args: [5, 0, false, 1_000] }])
})

test('a former leader reports its loss after applying an entry of a later term, and retries until it is committed', async () => {
  const fixture = setup(4, undefined)
  fixture.failures = 1
  fixture.report.applied(4)
  await flushPromises()
  expect(fixture.proposed).toEqual([])
  fixture.report.applied(6)
  await flushPromises()
  expect(fixture.proposed).toEqual([])
  fixture.clock.advance(1000)
  await flushPromises()
  expect(fixture.proposed).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0] }])
  expect(fixture.early.value.term).toBe(0)
})

test('a former leader counts its quarantined messages only once, however long there is no leader', async () => {
  const fixture = setup(4, undefined)
  fixture.failures = 100
  fixture.report.applied(6)
  for (let quarter = 0; quarter < 100; quarter++) {
    await flushPromises()
    fixture.clock.advance(250)
  }
  await flushPromises()
  expect(fixture.reads).toBe(1)
  expect(fixture.proposed).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0] }])
  expect(fixture.early.value.term).toBe(0)
})

test('reports an upper bound for entries that were too corrupt to quarantine', async () => {
  const { report, proposed, early } = setup(4, undefined)
  early.value = { ...early.value, corrupt: [1000, 1700] }
  report.applied(6)
  await flushPromises()
  expect(proposed).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0, 700] }])
  expect(early.value).toEqual({ term: 0, all: false })
})

test('a re-elected leader reports the entries that an intervening leader truncated', async () => {
  const { report, proposed, leadership, early } = setup(4, undefined)
  Object.assign(leadership, { isReady: true, term: 6 })
  report.applied(6)
  await flushPromises()
  expect(proposed).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0] }])
  expect(early.value.term).toBe(0)
})

test('does not retry or report after the log has failed', async () => {
  const fixture = setup(4, undefined)
  let calls = 0
  fixture.logSettled = () => {
    calls++
    // An endless retry loop in one turn would keep the process from ever handling the fatal error.
    return calls < 10 ? Promise.reject(new Error('STORE_SYNC_FAILED')) : new Promise(() => undefined)
  }
  fixture.report.applied(6)
  for (let round = 0; round < 10; round++) await flushPromises()
  fixture.clock.advance(5_000)
  fixture.report.applied(7)
  await flushPromises()
  expect([calls, fixture.proposed]).toEqual([1, []])
})
