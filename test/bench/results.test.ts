import { expect, test } from 'vitest'
import { reportPage } from '../../bench/report.ts'
import { compareResults, parseResults, type Result } from '../../bench/results.ts'

function result(unit: string, values: readonly number[], cpu = 'cpu'): Result {
  const machine = { cpu, cores: 2, memoryGiB: 8, system: 'linux' }
  return {
    scenario: 'send',
    title: '<title>',
    takenAt: '2026-01-01T00:00:00Z',
    isQuick: false,
    environment: { commit: 'abc', machine, node: 'v20', fsyncMs: 0.2, loadBefore: 0 },
    metrics: [{ name: 'metric', unit, values }],
    notes: [],
  }
}

test.each([
  ['/s', [70, 75], true],
  ['/s', [70, 90], false],
  ['/s', [200], false],
  ['ns', [130, 140], true],
  ['ns', [120, 140], false],
  ['ns', [50], false],
])('100 %s followed by %j is a regression: %s', (unit, values, expected) => {
  expect(compareResults(result(unit, [100]), result(unit, values)).regressions).toEqual(expected ? ['metric'] : [])
})

test('results from another CPU are never a regression', () => {
  expect(compareResults(result('/s', [100]), result('/s', [1], 'other')).regressions).toEqual([])
})

test('only files written by --json are accepted as a baseline', () => {
  expect(parseResults(JSON.stringify([result('/s', [1])]))).toEqual([result('/s', [1])])
  expect(() => parseResults('[{}]')).toThrow('--compare needs a file written by --json')
})

test('the report escapes text', () => {
  expect(reportPage([result('/s', [1])])).toContain('<p>&lt;title&gt;</p>')
})
