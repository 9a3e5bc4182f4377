/** One test for each rule of the Raft thesis ("Consensus: Bridging Theory and Practice"). See also `paper.test.ts`. */
import { expect, test } from 'vitest'
import { CoreHarness, ofType } from './core-harness.ts'

test('a server neither updates its term nor grants a vote within the minimum election timeout of leader contact (thesis §4.2.3)', () => {
  const node = new CoreHarness({ log: [1] })
  node.append('b', { term: 1, after: [1, 1] })
  expect(node.receive<'vote'>('c', { type: 'vote', term: 9, lastIndex: 9, lastTerm: 9, transfer: false })).toEqual([])
  expect(node.core.term).toBe(1)
  expect(node.receive<'preVote'>('c', { type: 'preVote', term: 9, lastIndex: 9, lastTerm: 9 })).toMatchObject([
    { granted: false },
  ])
})

test('a vote for a leadership transfer is granted despite a live leader (thesis §3.10)', () => {
  const node = new CoreHarness({ log: [1] })
  node.append('b', { term: 1, after: [1, 1] })
  const vote = node.receive<'vote'>('c', { type: 'vote', term: 2, lastIndex: 1, lastTerm: 1, transfer: true })
  expect(vote).toMatchObject([{ granted: true }])
})

test('the prior leader brings the target up to date, then sends TimeoutNow; it accepts no requests meanwhile (thesis §3.10)', () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  leader.ack('b', 1)
  leader.core.leaderState?.transferTo('b')
  expect(leader.core.proposalRejection()).toBe('transferring')
  expect(ofType(leader.drain(), 'timeoutNow')).toEqual([])
  expect(ofType(leader.ack('b', 2), 'timeoutNow')).toMatchObject([{ to: 'b' }])
})

test('a transfer that does not complete within an election timeout is aborted, and the leader resumes (thesis §3.10)', () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  leader.ack('b', 2)
  leader.core.leaderState?.transferTo('b')
  leader.wait(400)
  leader.ack('c', 2)
  leader.wait(120)
  expect(leader.core.role).toBe('leader')
  expect(leader.core.proposalRejection()).toBeUndefined()
})

test('a server that receives TimeoutNow campaigns immediately, without a PreVote (thesis §3.10)', () => {
  const node = new CoreHarness({ log: [1] })
  const out = node.receive<'timeoutNow'>('b', { type: 'timeoutNow', term: 1 })
  expect(ofType(out, 'vote')).toMatchObject([
    { term: 2, transfer: true },
    { term: 2, transfer: true },
  ])
})

test('a leader steps down if an election timeout passes without a round of heartbeats to a majority (thesis §6.2)', () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  leader.wait(900)
  expect(leader.core.role).toBe('leader')
  leader.wait(300)
  expect(leader.core.role).toBe('follower')
})

test('a leader serves a read once a majority has acknowledged a later heartbeat (thesis §6.4)', async () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  leader.ack('b', 2)
  const leading = leader.core.leaderState
  const read = new Promise<number>((resolve, reject) => leading?.reads.add({ resolve, reject }))
  leading?.startReads()
  const [heartbeat] = ofType(leader.drain(), 'heartbeat')
  expect(heartbeat).toMatchObject({ round: 1 })
  let done = false
  void read.then(() => {
    done = true
  })
  await Promise.resolve()
  expect(done).toBe(false)
  if (heartbeat !== undefined) leader.replyToHeartbeat('b', heartbeat)
  leading?.confirmReads()
  expect(await read).toBe(2)
})

test('a leader serves no read before it has committed an entry of its term (thesis §6.4)', () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  const leading = leader.core.leaderState
  leading?.reads.add({ resolve() {}, reject() {} })
  leading?.startReads()
  expect(leading?.reads.hasQueuedReads).toBe(true)
  leader.ack('b', 2)
  leading?.startReads()
  expect(leading?.reads.hasQueuedReads).toBe(false)
})

test('a partitioned server does not raise the term: its PreVote is rejected and it rejoins as a follower (thesis §9.6)', () => {
  const partitioned = new CoreHarness({ log: [1] })
  partitioned.wait(10_000)
  expect(partitioned.core.term).toBe(1)
  const follower = new CoreHarness({ id: 'b', log: [1] })
  follower.append('c', { term: 1, after: [1, 1] })
  expect(follower.receive<'preVote'>('a', { type: 'preVote', term: 2, lastIndex: 1, lastTerm: 1 })).toMatchObject([
    { granted: false },
  ])
  partitioned.append('c', { term: 1, after: [1, 1] })
  expect(partitioned.core.leader).toBe('c')
})

test('a late vote elects a candidate in its original term during the next PreVote', () => {
  const node = new CoreHarness({ log: [1] })
  node.wait(1040)
  node.receive<'preVoteReply'>('b', { type: 'preVoteReply', term: 2, granted: true })
  expect(node.core.role).toBe('candidate')
  expect(ofType(node.wait(3000), 'preVote')[0]).toMatchObject({ term: 3 })
  node.receive<'voteReply'>('c', { type: 'voteReply', term: 2, granted: false })
  expect(node.core.role).toBe('preCandidate')
  node.receive<'voteReply'>('b', { type: 'voteReply', term: 2, granted: true })
  expect([node.core.role, node.core.term]).toEqual(['leader', 2])
})

test('an entry commits under joint consensus only with both majorities (thesis §4.3)', () => {
  const membership = { voters: ['a', 'b', 'c'], outgoing: ['a', 'd', 'e'], learners: [] }
  const leader = new CoreHarness({ membership, log: [1] })
  leader.elect(['b', 'd'])
  leader.ack('b', 2)
  leader.ack('c', 2)
  expect(leader.core.node.commit).toBe(0)
  leader.ack('e', 2)
  expect(leader.core.node.commit).toBe(2)
})

test('a membership takes effect when appended and is reverted when truncated (thesis §4.1)', () => {
  const node = new CoreHarness({ log: [1] })
  const membership = { voters: ['a', 'b'], outgoing: [], learners: [] }
  node.receiveMembership('b', membership, 0)
  expect(node.core.node.membership.voters).toEqual(['a', 'b'])
  node.append('c', { term: 3, after: [1, 1], terms: [3] })
  expect(node.core.node.membership.voters).toEqual(['a', 'b', 'c'])
})

test('a removed server can still be elected until its removal is committed (thesis §4.2.2)', () => {
  const node = new CoreHarness({ log: [1] })
  const without = { voters: ['b', 'c'], outgoing: [], learners: [] }
  node.receiveMembership('b', without, 1)
  expect(ofType(node.wait(1040), 'preVote')).toHaveLength(2)
  node.receive<'preVoteReply'>('b', { type: 'preVoteReply', term: 3, granted: true })
  expect(node.core.role).toBe('preCandidate')
  node.receive<'preVoteReply'>('c', { type: 'preVoteReply', term: 3, granted: true })
  expect(node.core.role).toBe('candidate')
  node.append('b', { term: 4, after: [2, 2], commit: 2 })
  expect(ofType(node.wait(3000), 'preVote')).toEqual([])
})

test('learners receive entries but neither count toward commits nor campaign (thesis §4.2.1)', () => {
  const membership = { voters: ['a', 'b', 'c'], outgoing: [], learners: ['l'] }
  const leader = new CoreHarness({ membership, log: [1] })
  leader.elect()
  leader.ack('l', 2)
  expect(leader.core.node.commit).toBe(0)
  leader.ack('c', 2)
  expect(leader.core.node.commit).toBe(2)
  const learner = new CoreHarness({ id: 'l', membership, log: [1] })
  learner.wait(5000)
  expect(learner.core.role).toBe('follower')
})
