import { expect, test } from 'vitest'
import { TableRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'

test('a snapshot records the deletion of a short-lived row only if an earlier one has the row', () => {
  const rows = new TableRows<number>({ exempt: 'a test' })
  rows.isShortLived = true
  rows.set('saved', 1)
  rows.takeChanges(String)
  for (const key of ['saved', 'unsaved', 'saved', 'unsaved']) {
    rows.set(key, 2)
    rows.delete(key)
  }
  expect([...rows.takeChanges(String)]).toEqual([['saved', undefined]])
})
