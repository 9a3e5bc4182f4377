import { describe, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { replicaStatus } from '../../src/raft/core/status.ts'
import { ofType, CoreHarness } from './core-harness.ts'

describe('a node with unrepairable corruption after the commit index', () => {
  test('does not campaign until the corrupt entries are truncated', () => {
    const node = new CoreHarness({ log: [1, 1, 1] })
    node.core.setHealth({ corruptFrom: 3 })
    node.wait(5000)
    expect(node.core.role).toBe('follower')
    node.append('b', { term: 2, after: [2, 1], terms: [2] })
    expect(node.truncations).toEqual([2])
    expect(ofType(node.wait(5000), 'preVote')).not.toEqual([])
  })

  test('transfers leadership or steps down if it is the leader', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.ack('b', 1)
    leader.core.setHealth({ corruptFrom: 2 })
    expect(ofType(leader.drain(), 'timeoutNow')).toEqual([])
    leader.wait(600)
    expect(leader.core.role).toBe('follower')
  })

  test('abandons its candidacy', () => {
    const node = new CoreHarness({ log: [1, 1] })
    node.wait(1040)
    expect(node.core.role).toBe('preCandidate')
    node.core.setHealth({ corruptFrom: 2 })
    expect(node.core.role).toBe('follower')
  })

  test('votes for a log that covers its intact prefix, and marks the vote as untrusted', () => {
    const node = new CoreHarness({ log: [1, 1, 1] })
    node.core.setHealth({ corruptFrom: 3 })
    const vote = { type: 'vote', lastTerm: 1, transfer: false } as const
    const denied = node.receive<'vote'>('b', { ...vote, term: 2, lastIndex: 1 })
    expect(denied).toMatchObject([{ type: 'voteReply', granted: false }])
    const granted = node.receive<'vote'>('b', { ...vote, term: 3, lastIndex: 2 })
    expect(granted).toMatchObject([
      { type: 'voteReply', granted: true, untrustedIncarnation: node.core.node.incarnation },
    ])
  })
})

test('a node that cannot apply a committed entry neither leads nor campaigns, but casts a trusted vote', () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  leader.core.setHealth({ unrepairableIndex: 1 })
  expect(leader.core.role).toBe('follower')
  const vote = { type: 'vote', term: 7, lastIndex: 2, lastTerm: 2, transfer: false } as const
  const [granted] = ofType(leader.receive<'vote'>('b', vote), 'voteReply')
  expect(granted).toMatchObject({ granted: true })
  expect(granted).not.toHaveProperty('untrustedIncarnation')
  expect(ofType(leader.wait(5000), 'preVote')).toEqual([])
  leader.core.setHealth({ unrepairableIndex: undefined })
  expect(ofType(leader.wait(5000), 'preVote')).not.toEqual([])
})

test('a leader keeps sending a repair snapshot until the follower confirms installation', () => {
  const leader = new CoreHarness({ log: [1, 1, 1] })
  leader.elect()
  leader.ack('b', 4)
  leader.core.logCompacted({ index: 2, term: 1 })
  const heartbeat = present(ofType(leader.wait(100), 'heartbeat').at(0), 'a heartbeat')
  const state = (): string | undefined => replicaStatus(leader.core, 0, 0).progress['b']?.state
  leader.replyToHeartbeat('b', heartbeat, { unrepairableIndex: 3 })
  expect(state()).toBe('replicate')
  leader.replyToHeartbeat('b', heartbeat, { unrepairableIndex: 2 })
  expect(state()).toBe('snapshot')
  // The follower's report changes during the transfer, for example after a peer repaired the entry.
  leader.replyToHeartbeat('b', heartbeat, { unrepairableIndex: 4 })
  leader.replyToHeartbeat('b', heartbeat)
  expect(state()).toBe('snapshot')
  const { term, session } = heartbeat
  const done = { transferId: 1, position: 512, done: true, match: 2, syncIncarnation: 0 }
  leader.receive<'snapshotReply'>('b', { type: 'snapshotReply', term, session, ...done })
  expect(state()).toBe('probe')
})

test('drops an append whose truncation is not possible yet, and accepts the retry', () => {
  const node = new CoreHarness({ log: [1, 1, 1] })
  node.canTruncate = false
  expect(node.append('b', { term: 2, after: [1, 1], terms: [2] })).toEqual([])
  expect(node.terms).toEqual([1, 1, 1])
  node.canTruncate = true
  expect(node.append('b', { term: 2, after: [1, 1], terms: [2] })).toMatchObject([
    { type: 'appendReply', match: 2, end: 2 },
  ])
  expect(node.truncations).toEqual([1])
  expect(node.terms).toEqual([1, 2])
})

test('prefers a healthy successor over an equally up-to-date unhealthy one', () => {
  const leader = new CoreHarness({ log: [1] })
  leader.elect()
  for (const voter of ['b', 'c']) leader.ack(voter, 2)
  expect(leader.core.leaderState?.bestSuccessor()).toBe('b')
  const heartbeats = ofType(leader.wait(100), 'heartbeat')
  for (const heartbeat of heartbeats) {
    leader.replyToHeartbeat(heartbeat.to, heartbeat, heartbeat.to === 'b' ? { diskBad: true } : {})
  }
  expect(leader.core.leaderState?.bestSuccessor()).toBe('c')
})

describe('a node that avoids leadership', () => {
  const heartbeat = { type: 'heartbeat', term: 2, session: 1, round: 1, sent: 1, commit: 0, durable: true } as const

  test('reports it to the leader but still campaigns', () => {
    const node = new CoreHarness({ log: [1] })
    expect(ofType(node.receive<'heartbeat'>('b', heartbeat), 'heartbeatReply')[0]).not.toHaveProperty('diskBad')
    node.core.setHealth({ avoidsLeadership: true })
    expect(node.receive<'heartbeat'>('b', heartbeat)).toMatchObject([{ type: 'heartbeatReply', diskBad: true }])
    expect(ofType(node.wait(5000), 'preVote')).not.toEqual([])
  })

  test.each([{ diskFull: true }, { corruptFrom: 1 }, { unrepairableIndex: 1 }])(
    'reports other health problems in the same way: %o',
    (health) => {
      const node = new CoreHarness({ log: [1] })
      node.core.setHealth(health)
      expect(node.receive<'heartbeat'>('b', heartbeat)).toMatchObject([{ type: 'heartbeatReply', diskBad: true }])
    },
  )

  test('is considered healthy only after a heartbeat reply confirms it', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    const isHealthy = (): boolean | undefined => replicaStatus(leader.core, 0, 0).progress['b']?.isHealthy
    const heartbeat = present(ofType(leader.wait(100), 'heartbeat').at(0), 'a heartbeat')
    expect(isHealthy()).toBe(false)
    leader.replyToHeartbeat('b', { ...heartbeat, sent: 2 })
    expect(isHealthy()).toBe(true)
    leader.replyToHeartbeat('b', { ...heartbeat, sent: 2 }, { diskBad: true })
    expect(isHealthy()).toBe(false)
  })
})
