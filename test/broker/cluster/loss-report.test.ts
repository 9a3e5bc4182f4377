import { expect, test } from 'vitest'
import { exposureOf, LossReport } from '../../../src/broker/cluster/loss-report.ts'
import type { Command } from '../../../src/broker/common/ports.ts'
import { silentLog } from '../../../src/lib/log.ts'
import type { Early } from '../../../src/store/directory/early-ack-file.ts'
import { ManualClock } from '../../support/manual-clock.ts'

interface World {
  readonly report: LossReport
  readonly told: Command[]
  /** The terms whose possible loss was declared, or found to be zero. */
  readonly declared: number[]
  readonly clock: ManualClock
  readonly leadership: { isReady: boolean; term: number }
  readonly early: { value: Early }
  failures: number
  /** How many times the quarantined messages were counted. */
  reads: number
  /** Resolves when all log truncations have completed. */
  logSettled: () => Promise<void>
}

function world(earlyTerm: number, exposure: { maxBytes: number; inDoubt: boolean } | undefined): World {
  const clock = new ManualClock()
  const told: Command[] = []
  const declared: number[] = []
  const leadership = { isReady: false, term: 0 }
  const early = {
    value: { term: earlyTerm, all: true },
    save(value: Early) {
      early.value = value
      return Promise.resolve()
    },
  }
  const made: Omit<World, 'report'> = {
    told,
    declared,
    clock,
    leadership,
    early,
    failures: 0,
    reads: 0,
    logSettled: () => Promise.resolve(),
  }
  const report = new LossReport({
    ownId: 'n0',
    leadership,
    proposals: {
      command: (command) => {
        if (made.failures-- > 0) return Promise.reject(new Error('no leader'))
        told.push(command)
        return Promise.resolve(undefined)
      },
    },
    early,
    lost: { settle: () => Promise.resolve(), count: () => Promise.resolve({ messages: made.reads++, bytes: 0 }) },
    logSettled: () => made.logSettled(),
    exposure: () => exposure,
    declared: () => declared.push(leadership.term),
    clock,
    log: silentLog,
    fatal: (error) => {
      throw error
    },
  })
  return Object.assign(made, { report })
}

async function settled(): Promise<void> {
  for (let round = 0; round < 20; round++) await Promise.resolve()
}

test.each([
  ['nothing', 0, 0, undefined],
  ['the early-acknowledgement limit of the previous leader', 70, 0, { maxBytes: 70, inDoubt: false }],
  ['the unflushed window, if possibly incomplete logs decided it', 0, 500, { maxBytes: 500, inDoubt: true }],
  ['the sum of both', 70, 500, { maxBytes: 570, inDoubt: true }],
  ['any amount, after single-node recovery', 70, Infinity, { maxBytes: Infinity, inDoubt: true }],
])('an election may have lost %s', (_what, earlyBytes, unflushedBytes, exposure) => {
  expect(exposureOf({ term: 4, maxBytes: earlyBytes }, unflushedBytes)).toEqual(exposure)
})

test('a new leader declares its election’s possible loss once', async () => {
  const { report, told, declared, leadership } = world(0, { maxBytes: 64, inDoubt: false })
  report.settle()
  Object.assign(leadership, { isReady: true, term: 5 })
  report.settle()
  report.settle()
  await settled()
  expect(told).toEqual([{ table: 'losses', op: 'open', args: [5, 64, false] }])
  expect(declared).toEqual([5])
})

test('retries the declaration for an election with possibly incomplete logs until it is committed', async () => {
  const made = world(0, { maxBytes: 64, inDoubt: true })
  made.failures = 2
  Object.assign(made.leadership, { isReady: true, term: 5 })
  made.report.settle()
  await settled()
  made.clock.advance(250)
  await settled()
  expect(made.declared).toEqual([])
  made.clock.advance(250)
  await settled()
  expect(made.declared).toEqual([5])
})

test('a leader re-elected in the next term declares no loss', async () => {
  const { report, told, leadership } = world(4, { maxBytes: 64, inDoubt: false })
  Object.assign(leadership, { isReady: true, term: 5 })
  report.settle()
  await settled()
  expect(told).toEqual([])
})

test('a former leader reports its loss after applying an entry of a later term, and retries until it is committed', async () => {
  const made = world(4, undefined)
  made.failures = 1
  made.report.applied(4)
  await settled()
  expect(made.told).toEqual([])
  made.report.applied(6)
  await settled()
  expect(made.told).toEqual([])
  made.clock.advance(1000)
  await settled()
  expect(made.told).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0] }])
  expect(made.early.value.term).toBe(0)
})

test('a former leader counts its quarantined messages only once, however long there is no leader', async () => {
  const made = world(4, undefined)
  made.failures = 100
  made.report.applied(6)
  for (let quarter = 0; quarter < 100; quarter++) {
    await settled()
    made.clock.advance(250)
  }
  await settled()
  expect(made.reads).toBe(1)
  expect(made.told).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0] }])
  expect(made.early.value.term).toBe(0)
})

test('reports an upper bound for entries that were too corrupt to quarantine', async () => {
  const { report, told, early } = world(4, undefined)
  early.value = { ...early.value, rotten: [1000, 1700] }
  report.applied(6)
  await settled()
  expect(told).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0, 700] }])
  expect(early.value).toEqual({ term: 0, all: false })
})

test('a re-elected leader reports the entries that an intervening leader truncated', async () => {
  const { report, told, leadership, early } = world(4, undefined)
  Object.assign(leadership, { isReady: true, term: 6 })
  report.applied(6)
  await settled()
  expect(told).toEqual([{ table: 'losses', op: 'seen', args: [4, 'n0', 0, 0] }])
  expect(early.value.term).toBe(0)
})

test('does not retry or report after the log has failed', async () => {
  const made = world(4, undefined)
  let asked = 0
  made.logSettled = () => {
    asked++
    // An endless retry loop in one turn would keep the process from ever handling the fatal error.
    return asked < 10 ? Promise.reject(new Error('STORE_SYNC_FAILED')) : new Promise(() => undefined)
  }
  made.report.applied(6)
  for (let round = 0; round < 10; round++) await settled()
  made.clock.advance(5_000)
  made.report.applied(7)
  await settled()
  expect([asked, made.told]).toEqual([1, []])
})
