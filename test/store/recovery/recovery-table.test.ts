import { describe, expect, test } from 'vitest'
import {
  type Case,
  DIRECTORY_CASES,
  DIRECTORY_FACTS,
  FRAME_CASES,
  FRAME_FACTS,
  SEGMENT_CASES,
  SEGMENT_FACTS,
  decide,
  matches,
} from '../../../src/store/recovery/recovery-table.ts'

/** All combinations of fact values. */
function combinations(facts: Readonly<Record<string, readonly string[]>>): Record<string, string>[] {
  let all: Record<string, string>[] = [{}]
  for (const [fact, values] of Object.entries(facts)) {
    all = all.flatMap((row) => values.map((value) => ({ ...row, [fact]: value })))
  }
  return all
}

const TABLES: [string, readonly Case<string>[], Readonly<Record<string, readonly string[]>>][] = [
  ['directory', DIRECTORY_CASES, DIRECTORY_FACTS],
  ['segment', SEGMENT_CASES, SEGMENT_FACTS],
  ['frame', FRAME_CASES, FRAME_FACTS],
]

describe.each(TABLES)('the %s recovery table', (_name, table, facts) => {
  test('matches every combination of facts with exactly one row', () => {
    for (const combination of combinations(facts)) {
      expect(
        table.filter((row) => matches(row, combination)),
        JSON.stringify(combination),
      ).toHaveLength(1)
    }
  })

  test('uses only declared facts and values', () => {
    for (const row of table) {
      for (const [fact, values] of Object.entries(row.when)) {
        for (const value of values) expect(facts[fact]).toContain(value)
      }
    }
  })
})

test('throws for facts that match no row', () => {
  expect(() => decide(FRAME_CASES, { zone: 'nowhere', frame: 'invalid' })).toThrow('recovery case')
})
