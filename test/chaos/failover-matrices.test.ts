import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { PARTIAL_CELLS, TOTAL_CELLS } from '../../chaos/failover/cells.ts'
import { PARTIAL, planStages, TOTAL } from '../../chaos/failover/matrices.ts'

/** The first `columns` cells of each row of a recorded table. */
function recordedRows(section: string, columns: number): string[] {
  const [, table = ''] = readFileSync('docs/reference/failover.md', 'utf8').split(new RegExp(`<!-- /?${section} -->`))
  const rows = table.split('\n').filter((line) => line.startsWith('| '))
  return rows.slice(2).map((line) => line.slice(2).split(' | ').slice(0, columns).join(' | '))
}

test('a full run measures every recorded row', () => {
  const total = planStages(TOTAL, {}, false)
    .flat()
    .flatMap(({ clients, cells }) =>
      TOTAL_CELLS.filter(({ name }) => cells.includes(name)).flatMap(({ client, title }) =>
        (client === undefined ? clients : [client]).map((name) => `${TOTAL.titles[name]} | ${title}`),
      ),
    )
  expect(total.toSorted()).toEqual(recordedRows('matrix', 2).toSorted())
  expect(PARTIAL_CELLS.map(({ title }) => title)).toEqual(recordedRows('partial', 1))
  expect(planStages(PARTIAL, {}, false)).toMatchObject([
    [{ cells: PARTIAL_CELLS.map(({ name }) => name), isStrict: true, allowsStalls: false }],
  ])
})

test('the smoke run covers both matrices, and requires recovery during a partial failure', () => {
  expect([TOTAL, PARTIAL].flatMap((matrix) => planStages(matrix, {}, true).flat())).toMatchObject([
    { clients: ['own', 'java-stable'], cells: ['kill-leader', 'drop-leader'], rounds: 1 },
    { clients: ['own', 'java-stable', 'mqtt'], cells: ['fsync-hang-leader', 'dns-slow'], allowsStalls: false },
  ])
})
