/** Tests the flush rule through the leader: which entries must be fsynced before they are held, or commit. */
import { describe, expect, test } from 'vitest'
import { type CommitPoint, toleratesFailure } from '../../../src/raft/replication/flush-rule.ts'
import { CoreHarness, ofType } from '../core-harness.ts'

/** A leader of `a`, `b`, `c` in term 2, with its no-op entry committed and the given flush policy. */
function leader(policy: 'durable' | 'written' | 'writtenWhileHealthy', commitPoint?: CommitPoint): CoreHarness {
  const node = new CoreHarness({ log: [1], hardState: { term: 1 } })
  node.elect(['b', 'c'])
  node.ack('b', 2)
  node.ack('c', 2)
  expect(node.core.node.commit).toBe(2)
  node.core.leaderState?.setFlushPolicy(policy, commitPoint)
  return node
}

describe('the flush rule', () => {
  test('a new leader commits its first entry only once it is durable on a quorum, whatever the mode was', () => {
    const node = new CoreHarness({ log: [1], hardState: { term: 1 } })
    node.elect()
    node.ack('b', 2, 1)
    expect(node.core.node.commit).toBe(0)
    node.ack('b', 2, 2)
    expect(node.core.node.commit).toBe(2)
  })

  test('with async flush an entry is held once a quorum has written it, and commits once a quorum has fsynced it', () => {
    const node = leader('written')
    node.isDurable = false
    node.propose()
    node.drain()
    node.ack('b', 3, 2)
    expect([node.core.leaderState?.heldIndex, node.core.node.commit]).toEqual([3, 2])
    node.ack('b', 3, 3)
    expect(node.core.node.commit).toBe(2)
    node.core.flushed(3)
    node.drain()
    expect(node.core.node.commit).toBe(3)
  })

  test('beside the previous release, it commits once it is held', () => {
    const node = leader('written', 'held')
    node.isDurable = false
    node.propose()
    node.drain()
    node.ack('b', 3, 2)
    expect(node.core.node.commit).toBe(3)
    expect(node.setDurableCalls.at(-1)).toBe(false)
  })

  test('a membership change must be durable on a quorum even under async flush', () => {
    const node = leader('written')
    node.isDurable = false
    node.core.leaderState?.changeMembership({ voters: ['a', 'b', 'c'], learners: ['d'] })
    expect(node.setDurableCalls.at(-1)).toBe(true)
    node.drain()
    node.ack('b', 3, 2)
    expect(node.core.node.commit).toBe(2)
    for (const peer of ['b', 'c']) node.ack(peer, 3, 3)
    expect(node.core.node.commit).toBe(3)
    // A second entry leaves the joint configuration.
    node.drain()
    for (const peer of ['b', 'c']) node.ack(peer, 4, 4)
    node.wait(20)
    expect(node.setDurableCalls.at(-1)).toBe(false)
  })

  test('a requested flush holds back the next entry until it is durable, whatever policy is set meanwhile', () => {
    const node = leader('written', 'held')
    expect(node.core.leaderState?.flushCommitted()).toBe(true)
    node.isDurable = false
    node.propose()
    node.drain()
    node.ack('b', 3, 2)
    expect(node.core.leaderState?.flushCommitted()).toBe(false)
    node.core.leaderState?.setFlushPolicy('written', 'held')
    node.propose()
    node.drain()
    for (const peer of ['b', 'c']) node.ack(peer, 4, 2)
    expect(node.core.node.commit).toBe(3)
    for (const peer of ['b', 'c']) node.ack(peer, 4, 4)
    node.wait(20)
    expect([node.core.node.commit, node.setDurableCalls.at(-1)]).toEqual([4, false])
  })

  test('after a switch to sync flush, new entries commit only once all earlier ones are durable', () => {
    const node = leader('written', 'held')
    node.isDurable = false
    node.propose() // 3: written on all nodes, fsynced on none
    node.drain()
    node.ack('b', 3, 2)
    expect(node.core.node.commit).toBe(3)
    node.core.leaderState?.setFlushPolicy('durable')
    node.propose() // 4: the mode change
    node.drain()
    node.ack('b', 4, 2)
    node.ack('c', 4, 2)
    expect(node.core.node.commit).toBe(3)
    node.isDurable = true
    node.ack('b', 4, 4)
    node.drain()
    expect(node.core.node.commit).toBe(3)
    node.ack('c', 4, 4)
    expect(node.core.node.commit).toBe(4)
  })

  test('entries appended before the switch are still held once written', () => {
    const node = leader('written')
    node.isDurable = false
    node.propose() // 3
    node.drain()
    node.core.leaderState?.setFlushPolicy('durable')
    node.propose() // 4
    node.drain()
    node.ack('b', 4, 2)
    expect(node.core.leaderState?.heldIndex).toBe(3)
  })

  test('appends and heartbeats carry the flush requirement to followers', () => {
    const node = leader('written')
    expect(ofType(node.wait(120), 'heartbeat').map(({ durable }) => durable)).toEqual([false, false])
    node.core.leaderState?.setFlushPolicy('durable')
    expect(ofType(node.wait(120), 'heartbeat').map(({ durable }) => durable)).toEqual([true, true])
    const follower = new CoreHarness({ id: 'b', log: [1] })
    follower.append('a', { term: 2, after: [1, 1], terms: [2], durable: false })
    follower.append('a', { term: 2, after: [2, 2], terms: [2] })
    expect(follower.setDurableCalls).toEqual([false, true])
  })

  test('a reply reports only fsynced entries as durable', () => {
    const follower = new CoreHarness({ id: 'b', log: [1] })
    follower.isDurable = false
    follower.append('a', { term: 2, after: [1, 1], terms: [2, 2], durable: false })
    const [reply] = ofType(
      follower.receive<'heartbeat'>('a', {
        type: 'heartbeat',
        term: 2,
        session: 1,
        round: 0,
        sent: 3,
        commit: 0,
        durable: false,
      }),
      'heartbeatReply',
    )
    expect(reply).toMatchObject({ match: 3, durable: 1 })
  })

  test('truncation lowers the durable index', () => {
    const follower = new CoreHarness({ id: 'b', log: [1, 1, 1] })
    expect(follower.core.node.durable).toBe(3)
    follower.isDurable = false
    follower.append('a', { term: 2, after: [1, 1], terms: [2, 2], durable: false })
    expect(follower.core.node.durable).toBe(1)
  })
})

/** A leader that has sent entry 3 to `b` only, and the nodes that it asks to flush now. */
function sent() {
  const node = leader('written')
  node.isDurable = false
  node.propose()
  const { leaderState } = node.core
  const range = leaderState?.sendableRange('b')
  expect(range && leaderState?.append('b', range, 3, 1)).not.toHaveProperty('flush')
  const asked = (): string[] => {
    leaderState?.requestFlushes()
    const peers = ofType(node.drain(), 'heartbeat').flatMap(({ to, flush }) => (flush ? [to] : []))
    return node.core.takeFlushRequest() ? ['a', ...peers] : peers
  }
  return { node, leaderState, asked }
}

describe('flush requests', () => {
  test('are sent only when somebody waits, once, and with the entries if those are unsent', () => {
    const { node, leaderState, asked } = sent()
    expect(asked()).toEqual([])
    leaderState?.expedite()
    expect([asked(), asked()]).toEqual([['a', 'b'], []])
    const range = leaderState?.sendableRange('c')
    expect(range && leaderState?.append('c', range, 3, 1)).toMatchObject({ flush: true })
    expect(asked()).toEqual([])
    node.ack('b', 3, 3)
    expect(ofType(node.wait(100), 'heartbeat').map(({ flush }) => flush)).toEqual([undefined, true])
  })

  test('are sent while somebody waits on a follower that is connected', () => {
    const { node, asked } = sent()
    const session = node.core.leaderState?.progress.get('c')?.session ?? 0
    const follower = new CoreHarness({ id: 'c', log: [1, 2] })
    follower.receive<'heartbeat'>('a', {
      type: 'heartbeat',
      term: 2,
      session,
      round: 0,
      sent: 2,
      commit: 2,
      durable: false,
    })
    follower.core.setAwaited(true)
    for (const message of follower.drain()) node.core.step(message)
    expect(asked()).toEqual(['a', 'b'])
    node.core.peerLost('c')
    node.propose()
    expect(asked()).toEqual([])
  })
})

describe('an unclean election', () => {
  test.each([
    ['power losses', { keptDurable: true }, { keptDurable: true }, false],
    ['a damaged voter', { keptDurable: true }, {}, true],
    ['a damaged candidate', {}, { keptDurable: true }, true],
    ['a recovered candidate', { keptDurable: true, wasForced: true }, { keptDurable: true }, true],
  ] as const)('with %s', (_name, own, voter, mayLackDurable) => {
    const node = new CoreHarness({ log: [1], hardState: { trusted: false, ...own } })
    node.wait(1040)
    for (const type of ['preVoteReply', 'voteReply'] as const) {
      const kept = { keptDurable: true }
      const vote = { type, term: 2, granted: true, untrustedIncarnation: 7 }
      node.receive('b', { ...vote, ...kept })
      node.receive('c', { ...vote, ...voter })
    }
    expect(node.core.leaderState).toMatchObject({ isUnclean: true, mayLackDurable })
  })
})

describe('async flush while a peer is down', () => {
  test('requires fsync only while the group cannot tolerate another failure', () => {
    const node = leader('writtenWhileHealthy', 'held')
    node.isDurable = false
    node.ack('b', 2)
    node.ack('c', 2)
    node.wait(20)
    node.propose() // 3
    node.drain()
    node.ack('b', 3, 2)
    expect(node.core.node.commit).toBe(3)

    node.core.peerLost('c')
    expect(node.core.leaderState?.requiresFsync).toBe(true)
    node.propose() // 4
    node.drain()
    node.ack('b', 4, 2)
    expect(node.core.node.commit).toBe(3)
    node.isDurable = true
    node.ack('b', 4, 4)
    node.drain()
    node.propose()
    node.drain()
    node.ack('b', 5, 5)
    expect(node.core.node.commit).toBe(5)

    node.ack('c', 5, 3)
    node.wait(20)
    expect(node.core.leaderState?.requiresFsync).toBe(false)
  })

  test('treats a peer as down after an election timeout without contact', () => {
    const node = leader('writtenWhileHealthy')
    node.wait(20)
    expect(node.core.leaderState?.requiresFsync).toBe(false)
    for (let ms = 0; ms < 600; ms += 100) {
      node.wait(100)
      node.ack('b', 2)
    }
    node.wait(20)
    expect(node.core.leaderState?.requiresFsync).toBe(true)
  })

  test.each([
    [1, 1, true],
    [3, 3, true],
    [3, 2, false],
    [5, 4, true],
    [5, 3, false],
  ])('%i voters with %i up tolerate another failure: %s', (count, up, expected) => {
    const voters = Array.from({ length: count }, (_, at) => `n${at}`)
    expect(toleratesFailure({ voters, outgoing: [], learners: [] }, (id) => voters.indexOf(id) < up)).toBe(expected)
  })
})
