import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { recordedMatrix } from '../../chaos/failover/table.ts'

test('recording a part of the matrix replaces its rows and keeps the others', () => {
  const [, recorded = ''] =
    /<!-- matrix -->\n([^]*)<!-- \/matrix -->/.exec(readFileSync('docs/reference/failover.md', 'utf8')) ?? []
  expect(recordedMatrix(recorded, [], 'Unused.')).toBe(recorded)
  const counts = { acknowledged: 7, failedSends: 0, duplicates: 0, lost: 0, reordered: 0 }
  const gaps = { sendGapMs: 100, deliveryGapMs: 200, isStalled: false }
  const sample = { client: 'grpc-direct', ...gaps, ...counts } as const
  const result = {
    title: 'kill -9, its node',
    samples: [sample],
    failedSends: 0,
    elections: 1,
    diagnosis: '',
    problems: [],
  }
  const before = new Set(recorded.split('\n'))
  const after = recordedMatrix(recorded, [result], 'A new run.').split('\n')
  expect([after.length - recorded.split('\n').length, ...after.filter((line) => !before.has(line))]).toEqual([
    1,
    expect.stringContaining('node list | kill -9, its node | 1 | 0.10 / 0.10 | 0.20 / 0.20 | 7 |'),
    expect.stringMatching(/^\d\. A new run\.$/),
  ])
})
