/** How long a follower remembers that its log matches the leader's. */
import { expect, test } from 'vitest'
import { CoreHarness, ofType } from '../core-harness.ts'

test('a follower advances its commit index after a failed PreVote without receiving a new entry', () => {
  const node = new CoreHarness({ log: [1] })
  expect(ofType(node.append('b', { term: 1, after: [1, 1], terms: [1] }), 'appendReply')).toMatchObject([{ match: 2 }])
  node.wait(1040)
  expect(node.core.role).toBe('preCandidate')
  // The leader knows from the reply above that the follower has entry 2, and does not resend it.
  const heartbeat = { type: 'heartbeat', term: 1, session: 1, round: 0, sent: 2, commit: 2, durable: true } as const
  expect(node.receive<'heartbeat'>('b', heartbeat)).toMatchObject([{ type: 'heartbeatReply', received: 2, match: 2 }])
  expect(node.core.node.commit).toBe(2)
})

test('a follower forgets the verified index when the term changes', () => {
  const node = new CoreHarness({ log: [1] })
  node.append('b', { term: 1, after: [1, 1], terms: [1] })
  const heartbeat = { type: 'heartbeat', term: 2, session: 1, round: 0, sent: 2, commit: 2, durable: true } as const
  expect(node.receive<'heartbeat'>('c', heartbeat)).toMatchObject([{ type: 'heartbeatReply', received: 0, match: 0 }])
  expect(node.core.node.commit).toBe(0)
})
