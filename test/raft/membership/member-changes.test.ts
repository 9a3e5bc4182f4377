import { expect, test } from 'vitest'
import { targetOf, type MemberChange } from '../../../src/raft/membership/member-change.ts'
import { enterJoint, leaveJoint } from '../../../src/raft/membership/memberships.ts'
import { OneCore } from '../one-core.ts'

test('no change that needs a voter is begun before that voter told this leader what it holds', () => {
  const node = new OneCore({ log: [1] })
  node.elect()
  node.ack('b', 2)
  expect(node.core.node.commit).toBe(2)
  // Its election is young: c, which may have lost its disk, is not called silent yet.
  expect(node.core.changeMembership({ voters: ['a', 'c'], learners: [] })).toBe('RAFT_WOULD_LOSE_QUORUM')
  node.ack('c', 2)
  expect(node.core.changeMembership({ voters: ['a', 'c'], learners: [] })).toBe(3)
})

test.each(['b', 'c'])('c is not replaced by %s, which has a vote of its own: the group would have one less', (by) => {
  const before = { voters: ['a', 'b', 'c'], outgoing: [], learners: ['d'] }
  expect(() => targetOf(before, { kind: 'replace', id: 'c', by })).toThrow(`${by} is already a voter`)
})

test.each<MemberChange>([
  { kind: 'remove', id: 'c' },
  { kind: 'replace', id: 'c', by: 'd' },
])('to $kind a member is no mistake when it is asked for again, neither under way nor when it is done', (change) => {
  const before = { voters: ['a', 'b', 'c'], outgoing: [], learners: ['d'] }
  const target = targetOf(before, change)
  expect(target?.voters).not.toContain('c')
  const underWay = enterJoint(before, target ?? before)
  expect(targetOf(underWay, change)).toBeUndefined()
  expect(targetOf(leaveJoint(underWay), change)).toBeUndefined()
})
