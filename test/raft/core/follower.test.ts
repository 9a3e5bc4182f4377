/** What a follower keeps of its leader's word while it loses sight of it. */
import { expect, test } from 'vitest'
import { OneCore, only } from '../one-core.ts'

test('a follower that asked in vain for another leader learns the commit of what it holds, without a new entry', () => {
  const node = new OneCore({ log: [1] })
  expect(only(node.append('b', { term: 1, after: [1, 1], terms: [1] }), 'appendReply')).toMatchObject([{ match: 2 }])
  node.wait(1040)
  expect(node.core.role).toBe('preCandidate')
  // Its leader knows by the answer above that it has entry 2, and sends that no more.
  const beat = { type: 'heartbeat', term: 1, session: 1, round: 0, sent: 2, commit: 2, durable: true } as const
  expect(node.hear<'heartbeat'>('b', beat)).toMatchObject([{ type: 'heartbeatReply', received: 2, match: 2 }])
  expect(node.core.node.commit).toBe(2)
})

test('what one leader said counts for nothing once there is another', () => {
  const node = new OneCore({ log: [1] })
  node.append('b', { term: 1, after: [1, 1], terms: [1] })
  const beat = { type: 'heartbeat', term: 2, session: 1, round: 0, sent: 2, commit: 2, durable: true } as const
  expect(node.hear<'heartbeat'>('c', beat)).toMatchObject([{ type: 'heartbeatReply', received: 0, match: 0 }])
  expect(node.core.node.commit).toBe(0)
})
