import { expect, test } from 'vitest'
import { type Cell, checkDelay, withEarlier } from '../../bench/workloads/cells.ts'
import { delaysTitle, select, turnsOf } from '../../bench/workloads/rows.ts'
import { comparisonOf, tableOf } from '../../bench/workloads/tables.ts'
import { cell } from './cell.ts'

test('the systems take turns in an order that is reversed after every round', () => {
  const turns = turnsOf(['x', 'y'], 2, ['A', 'B']).map(({ row, round, contender }) => `${row}${round}${contender}`)
  expect(turns.join(' ')).toBe('x1A x1B x2B x2A y1A y1B y2B y2A')
})

test('a repeated row replaces that row for all systems, and keeps the other rows', () => {
  const kept = [cell('loopback raftmq plain'), cell('deployed raftmq pop')]
  const again = cell('loopback raftmq pop', { sent: 7 })
  expect(withEarlier([...kept, cell('loopback raftmq pop'), cell('loopback pair pop')], [again])).toEqual([
    ...kept,
    again,
  ])
})

test.each([
  ['another commit', { commit: 'def456' }, {}],
  ['another Node.js', { node: 'v20.0.0' }, {}],
  ['another machine', { machine: 'four cores' }, {}],
  ['a commit with local changes', { commit: 'abc123+' }, { commit: 'abc123+' }],
])('results of %s are not published beside new ones', (_, before, now) => {
  const cells = [cell('loopback raftmq pop', {}, now)]
  expect(withEarlier([cell('loopback raftmq plain', {}, before)], cells)).toEqual(cells)
})

test('ratios compare the measurements of one round, and a lost round is bold', () => {
  const cells = [
    cell('loopback raftmq plain 1', { delivered: 1_000 }),
    cell('loopback pair plain 1', { delivered: 500, compilingPercent: 9 }),
    cell('loopback controller plain 1', { sent: 1_250, delivered: 1_250 }),
    // Deliveries beyond the sends are left over from the warm-up.
    cell('loopback raftmq plain 2', { sent: 3_000, delivered: 4_000, notIdle: 'busy' }),
    cell('loopback pair plain 2', { sent: 2_000, delivered: 2_000 }),
    cell('loopback controller plain 2', 'failed'),
    cell('deployed raftmq plain 1', { delivered: 1 }),
  ]
  const text = comparisonOf(cells, 'en')
  expect(text).toContain('| Plain | 1,000–3,000 | 1.50–2.00 | **0.80** |\n\n')
  expect(text).toMatch(/2 rounds on commit abc123, Node.js v24.0.0. .* in 1 of 3 .* disturbed measurements: 2\.$/)
  expect(comparisonOf(cells, 'zh')).toContain('| 普通消息 | 1,000–3,000 | 1.50–2.00 | **0.80** |')
  expect(tableOf(cells)).toContain('| | Master/slave | 1.50–2.00 | 1,000–2,000 | 500–2,000 | 20 | JIT 9% |')
})

test('the tables show failed rounds, a busy machine, failed sends and missing deliveries', () => {
  const text = tableOf([
    cell('loopback raftmq plain 1', 'a consumer has not started\nstack'),
    cell('loopback raftmq plain 2', { notIdle: 'busy' }),
    cell('loopback raftmq pop', { undelivered: 1_200, failures: { 'refused: busy': 3 } }),
  ])
  expect(text).toContain('| **round 1 failed:** `a consumer has not started`; **not idle** before round 2: busy |')
  expect(text).toContain('| 1,200 undelivered; 3 failed sends |')
  expect(text).toContain('- Push consumer in POP mode, RaftMQ: 3 × `refused: busy`')
})

test('rejects an unknown name, and lists the known ones', () => {
  expect(() => select('layout', ['loopback', 'deployed'], ['cloud'])).toThrow(
    'unknown layout cloud; choose from loopback, deployed',
  )
})

const slow = (system: string, senders: number, delivered: number, roundTripMs = 0): Cell => ({
  ...cell(`slow ${system}`, { delivered }),
  layout: delaysTitle({ syncMs: 4, roundTripMs }),
  row: `Plain × ${senders}`,
})
const SLOW = [slow('raftmq', 16, 1_000), slow('pair', 16, 500), slow('floor', 2, 900), slow('pair', 16, 100, 2)]

test('a send that is faster than the delay of a sync fails the measurement', () => {
  const counts = { sent: 1, delivered: 1, failures: {}, undelivered: 0, duplicates: 0 }
  const measurement = { ...counts, sendP50Ms: 1.3, sendP99Ms: 6, delayP50Ms: 2, delayP99Ms: 7 }
  expect(checkDelay(measurement, 4)).toMatch(/^a send took 1.3 ms, so syncs were not delayed by 4 ms/)
  expect(checkDelay(measurement, 1)).toBe(measurement)
})

test('slow disks have ratios within a pair of delays, and the fewest senders first', () => {
  expect(tableOf(SLOW).split('\n').slice(2, 6)).toEqual([
    '| Plain × 2, syncs +4 ms | Floor | | 1,000 | 900 | 20 | |',
    '| Plain × 16, syncs +4 ms | RaftMQ | | 1,000 | 1,000 | 20 | |',
    '| | Master/slave | 2.00 | 1,000 | 500 | 20 | |',
    '| Plain × 16, syncs +4 ms, round trips +2 ms | Master/slave | | 1,000 | 100 | 20 | |',
  ])
})

test("the README's table has the slow disks, and only the rows and systems that were measured", () => {
  const lines = comparisonOf([...SLOW, slow('raftmq', 16, 80, 2)], 'en').split('\n')
  expect(lines.slice(2, 5)).toEqual([
    '| 4 ms syncs, 16 senders | 1,000 | 2.00 |',
    '| 4 ms syncs, 2 ms round trips, 16 senders | 80 | **0.80** |',
    '',
  ])
})
