import { expect, test } from 'vitest'
import { OneCore } from './one-core.ts'

const alone = { voters: ['a'], outgoing: [], learners: [], removed: ['b', 'c'] }

test('the survivor of a forced recovery ignores the removed majority from startup', () => {
  const node = new OneCore({ log: [1, 1, 9], memberships: [{ index: 3, membership: alone }] })
  expect(node.append('b', { term: 20, after: [2, 1], terms: [20] })).toEqual([])
  expect(node.hear<'vote'>('c', { type: 'vote', term: 30, lastIndex: 9, lastTerm: 20, transfer: false })).toEqual([])
  expect([node.truncations, node.terms]).toEqual([[], [1, 1, 9]])
  node.core.begin()
  node.drain()
  expect(node.core.role).toBe('leader')
  expect(node.core.node.commit).toBe(4)
})

test('the survivor flag is cleared once the loss is reported', () => {
  const node = new OneCore({
    log: [1],
    hardState: { trusted: false, survivor: true },
    memberships: [{ index: 1, membership: alone }],
  })
  node.core.begin()
  node.drain()
  expect(node.core.leading?.isInDoubt).toBe(true)
  expect(node.core.node.trusted).toBe(false)
  node.core.leading?.lossTold()
  const { hardState } = node.ready()
  expect(hardState).toMatchObject({ trusted: true })
  expect(hardState).not.toHaveProperty('survivor')
})
