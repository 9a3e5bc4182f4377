import { expect, test } from 'vitest'
import { CoreHarness } from './core-harness.ts'

const survivorOnly = { voters: ['a'], outgoing: [], learners: [], removed: ['b', 'c'] }

test('the survivor of a forced recovery ignores the removed majority from startup', () => {
  const node = new CoreHarness({ log: [1, 1, 9], memberships: [{ index: 3, membership: survivorOnly }] })
  expect(node.append('b', { term: 20, after: [2, 1], terms: [20] })).toEqual([])
  expect(node.receive<'vote'>('c', { type: 'vote', term: 30, lastIndex: 9, lastTerm: 20, transfer: false })).toEqual([])
  expect([node.truncations, node.terms]).toEqual([[], [1, 1, 9]])
  node.core.start()
  node.drain()
  expect(node.core.role).toBe('leader')
  expect(node.core.node.commit).toBe(4)
})

test('the survivor flag is cleared once the loss is reported', () => {
  const node = new CoreHarness({
    log: [1],
    hardState: { trusted: false, wasForced: true },
    memberships: [{ index: 1, membership: survivorOnly }],
  })
  node.core.start()
  node.drain()
  expect(node.core.leaderState?.isUnclean).toBe(true)
  expect(node.core.node.trusted).toBe(false)
  node.core.leaderState?.lossReported()
  const { hardState } = node.ready()
  expect(hardState).toMatchObject({ trusted: true })
  expect(hardState).not.toHaveProperty('wasForced')
})
