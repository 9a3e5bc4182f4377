/** Tests the flush rule through the leader: which entries must be fsynced before they commit. */
import { describe, expect, test } from 'vitest'
import { toleratesFailure } from '../../../src/raft/replication/flush-rule.ts'
import { CoreHarness, ofType } from '../core-harness.ts'

/** A leader of `a`, `b`, `c` in term 2, with its no-op entry committed and the given flush policy. */
function leader(policy: 'durable' | 'written' | 'writtenWhileHealthy'): CoreHarness {
  const node = new CoreHarness({ log: [1], hardState: { term: 1 } })
  node.elect(['b', 'c'])
  node.ack('b', 2)
  node.ack('c', 2)
  expect(node.core.node.commit).toBe(2)
  node.core.leaderState?.setFlushPolicy(policy)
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

  test('with async flush an entry is committed once a quorum has written it', () => {
    const node = leader('written')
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
    const node = leader('written')
    expect(node.core.leaderState?.flushCommitted()).toBe(true)
    node.isDurable = false
    node.propose()
    node.drain()
    node.ack('b', 3, 2)
    expect(node.core.leaderState?.flushCommitted()).toBe(false)
    node.core.leaderState?.setFlushPolicy('written')
    node.propose()
    node.drain()
    for (const peer of ['b', 'c']) node.ack(peer, 4, 2)
    expect(node.core.node.commit).toBe(3)
    for (const peer of ['b', 'c']) node.ack(peer, 4, 4)
    node.wait(20)
    expect([node.core.node.commit, node.setDurableCalls.at(-1)]).toEqual([4, false])
  })

  test('after a switch to sync flush, new entries commit only once all earlier ones are durable', () => {
    const node = leader('written')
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

  test('entries appended before the switch still commit once written', () => {
    const node = leader('written')
    node.isDurable = false
    node.propose() // 3
    node.drain()
    node.core.leaderState?.setFlushPolicy('durable')
    node.propose() // 4
    node.drain()
    node.ack('b', 4, 2)
    expect(node.core.node.commit).toBe(3)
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

describe('async flush while a peer is down', () => {
  test('requires fsync only while the group cannot tolerate another failure', () => {
    const node = leader('writtenWhileHealthy')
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
