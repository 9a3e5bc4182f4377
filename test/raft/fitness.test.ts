import { describe, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { statusOf } from '../../src/raft/core/status.ts'
import { only, OneCore } from './one-core.ts'

describe('a node with unrepairable corruption after the commit index', () => {
  test('does not campaign until the corrupt entries are truncated', () => {
    const node = new OneCore({ log: [1, 1, 1] })
    node.core.setFitness({ damagedFrom: 3 })
    node.wait(5000)
    expect(node.core.role).toBe('follower')
    node.append('b', { term: 2, after: [2, 1], terms: [2] })
    expect(node.truncations).toEqual([2])
    expect(only(node.wait(5000), 'preVote')).not.toEqual([])
  })

  test('transfers leadership or steps down if it is the leader', () => {
    const leader = new OneCore({ log: [1] })
    leader.elect()
    leader.ack('b', 1)
    leader.core.setFitness({ damagedFrom: 2 })
    expect(only(leader.drain(), 'timeoutNow')).toEqual([])
    leader.wait(600)
    expect(leader.core.role).toBe('follower')
  })

  test('abandons its candidacy', () => {
    const node = new OneCore({ log: [1, 1] })
    node.wait(1040)
    expect(node.core.role).toBe('preCandidate')
    node.core.setFitness({ damagedFrom: 2 })
    expect(node.core.role).toBe('follower')
  })

  test('votes for a log that covers its intact prefix, and marks the vote as untrusted', () => {
    const node = new OneCore({ log: [1, 1, 1] })
    node.core.setFitness({ damagedFrom: 3 })
    const vote = { type: 'vote', lastTerm: 1, transfer: false } as const
    const denied = node.hear<'vote'>('b', { ...vote, term: 2, lastIndex: 1 })
    expect(denied).toMatchObject([{ type: 'voteReply', granted: false }])
    const granted = node.hear<'vote'>('b', { ...vote, term: 3, lastIndex: 2 })
    expect(granted).toMatchObject([{ type: 'voteReply', granted: true, doubt: node.core.node.start }])
  })
})

test('a node that cannot apply a committed entry neither leads nor campaigns, but casts a trusted vote', () => {
  const leader = new OneCore({ log: [1] })
  leader.elect()
  leader.core.setFitness({ stuckAt: 1 })
  expect(leader.core.role).toBe('follower')
  const vote = { type: 'vote', term: 7, lastIndex: 2, lastTerm: 2, transfer: false } as const
  const [granted] = only(leader.hear<'vote'>('b', vote), 'voteReply')
  expect(granted).toMatchObject({ granted: true })
  expect(granted).not.toHaveProperty('doubt')
  expect(only(leader.wait(5000), 'preVote')).toEqual([])
  leader.core.setFitness({ stuckAt: undefined })
  expect(only(leader.wait(5000), 'preVote')).not.toEqual([])
})

test('a leader keeps sending a repair snapshot until the follower confirms installation', () => {
  const leader = new OneCore({ log: [1, 1, 1] })
  leader.elect()
  leader.ack('b', 4)
  leader.core.logStartMoved({ index: 2, term: 1 })
  const beat = present(only(leader.wait(100), 'heartbeat').at(0), 'a heartbeat')
  const state = (): string | undefined => statusOf(leader.core, 0, 0).progress['b']?.state
  leader.answer('b', beat, { stuckAt: 3 })
  expect(state()).toBe('replicate')
  leader.answer('b', beat, { stuckAt: 2 })
  expect(state()).toBe('snapshot')
  // The follower's report changes during the transfer, for example after a peer repaired the entry.
  leader.answer('b', beat, { stuckAt: 4 })
  leader.answer('b', beat)
  expect(state()).toBe('snapshot')
  const { term, session } = beat
  const done = { reset: 1, position: 512, done: true, match: 2, filling: 0 }
  leader.hear<'resetReply'>('b', { type: 'resetReply', term, session, ...done })
  expect(state()).toBe('probe')
})

test('drops an append whose truncation is not possible yet, and accepts the retry', () => {
  const node = new OneCore({ log: [1, 1, 1] })
  node.canCut = false
  expect(node.append('b', { term: 2, after: [1, 1], terms: [2] })).toEqual([])
  expect(node.terms).toEqual([1, 1, 1])
  node.canCut = true
  expect(node.append('b', { term: 2, after: [1, 1], terms: [2] })).toMatchObject([
    { type: 'appendReply', match: 2, end: 2 },
  ])
  expect(node.truncations).toEqual([1])
  expect(node.terms).toEqual([1, 2])
})

test('prefers a healthy successor over an equally up-to-date unhealthy one', () => {
  const leader = new OneCore({ log: [1] })
  leader.elect()
  for (const voter of ['b', 'c']) leader.ack(voter, 2)
  expect(leader.core.leading?.bestSuccessor()).toBe('b')
  const beats = only(leader.wait(100), 'heartbeat')
  for (const beat of beats) leader.answer(beat.to, beat, beat.to === 'b' ? { diskBad: true } : {})
  expect(leader.core.leading?.bestSuccessor()).toBe('c')
})

describe('a node with a slow disk', () => {
  const beat = { type: 'heartbeat', term: 2, session: 1, round: 1, sent: 1, commit: 0, durable: true } as const

  test('reports it to the leader but still campaigns', () => {
    const node = new OneCore({ log: [1] })
    expect(only(node.hear<'heartbeat'>('b', beat), 'heartbeatReply')[0]).not.toHaveProperty('diskBad')
    node.core.setFitness({ diskSlow: true })
    expect(node.hear<'heartbeat'>('b', beat)).toMatchObject([{ type: 'heartbeatReply', diskBad: true }])
    expect(only(node.wait(5000), 'preVote')).not.toEqual([])
  })

  test.each([{ diskFull: true }, { damagedFrom: 1 }, { stuckAt: 1 }, { isLate: true }])(
    'reports other health problems in the same way: %o',
    (fitness) => {
      const node = new OneCore({ log: [1] })
      node.core.setFitness(fitness)
      expect(node.hear<'heartbeat'>('b', beat)).toMatchObject([{ type: 'heartbeatReply', diskBad: true }])
    },
  )

  test('is considered healthy only after a heartbeat reply confirms it', () => {
    const leader = new OneCore({ log: [1] })
    leader.elect()
    const isGood = (): boolean | undefined => statusOf(leader.core, 0, 0).progress['b']?.isDiskGood
    const beat = present(only(leader.wait(100), 'heartbeat').at(0), 'a heartbeat')
    expect(isGood()).toBe(false)
    leader.answer('b', { ...beat, sent: 2 })
    expect(isGood()).toBe(true)
    leader.answer('b', { ...beat, sent: 2 }, { diskBad: true })
    expect(isGood()).toBe(false)
  })
})
