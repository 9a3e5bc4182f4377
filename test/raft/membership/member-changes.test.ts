import { expect, test } from 'vitest'
import { targetMembership, type MemberChange } from '../../../src/raft/membership/member-change.ts'
import { enterJoint, leaveJoint } from '../../../src/raft/membership/memberships.ts'
import { CoreHarness } from '../core-harness.ts'

test('rejects a change that depends on a voter until that voter has reported its match index', () => {
  const node = new CoreHarness({ log: [1] })
  node.elect()
  node.ack('b', 2)
  expect(node.core.node.commit).toBe(2)
  // The leader is new, so c has not timed out yet, although it may have lost its disk.
  expect(node.core.changeMembership({ voters: ['a', 'c'], learners: [] })).toBe('RAFT_WOULD_LOSE_QUORUM')
  node.ack('c', 2)
  expect(node.core.changeMembership({ voters: ['a', 'c'], learners: [] })).toBe(3)
})

test.each(['b', 'c'])('rejects replacing c by %s, which is already a voter', (by) => {
  const before = { voters: ['a', 'b', 'c'], outgoing: [], learners: ['d'] }
  expect(() => targetMembership(before, { kind: 'replace', id: 'c', by })).toThrow(`${by} is already a voter`)
})

test.each<MemberChange>([
  { kind: 'remove', id: 'c' },
  { kind: 'replace', id: 'c', by: 'd' },
])('a $kind request is idempotent during and after the change', (change) => {
  const before = { voters: ['a', 'b', 'c'], outgoing: [], learners: ['d'] }
  const target = targetMembership(before, change)
  expect(target?.voters).not.toContain('c')
  const joint = enterJoint(before, target ?? before)
  expect(targetMembership(joint, change)).toBeUndefined()
  expect(targetMembership(leaveJoint(joint), change)).toBeUndefined()
})
