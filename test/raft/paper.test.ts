/**
 * One test for each rule of the Raft paper ("In Search of an Understandable Consensus Algorithm", extended version).
 */
import { describe, expect, test } from 'vitest'
import { CoreHarness, ofType } from './core-harness.ts'

describe('terms', () => {
  test('if one server’s current term is smaller than the other’s, it updates its term to the larger value (§5.1)', () => {
    const node = new CoreHarness({ log: [1] })
    node.receive<'heartbeat'>('b', {
      type: 'heartbeat',
      term: 3,
      session: 1,
      round: 0,
      sent: 1,
      commit: 0,
      durable: true,
    })
    expect(node.core.term).toBe(3)
    expect(node.core.leader).toBe('b')
  })

  test('if a candidate or leader discovers that its term is out of date, it immediately reverts to follower state (§5.1)', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    expect(leader.core.role).toBe('leader')
    leader.receive<'stale'>('b', { type: 'stale', term: 7 })
    expect(leader.core.role).toBe('follower')

    const candidate = new CoreHarness({ log: [1] })
    candidate.wait(1040)
    candidate.receive<'preVoteReply'>('b', { type: 'preVoteReply', term: 2, granted: true })
    expect(candidate.core.role).toBe('candidate')
    candidate.receive<'voteReply'>('b', { type: 'voteReply', term: 5, granted: false })
    expect(candidate.core.role).toBe('follower')
    expect(candidate.core.term).toBe(5)
  })

  test('if a server receives a request with a stale term number, it rejects the request (§5.1)', () => {
    const node = new CoreHarness({ log: [1, 1, 4] })
    expect(node.append('b', { term: 3, after: [1, 1], terms: [3] })).toEqual([
      { type: 'stale', from: 'a', to: 'b', term: 4 },
    ])
    expect(node.terms).toEqual([1, 1, 4])
    const vote = node.receive<'vote'>('b', { type: 'vote', term: 3, lastIndex: 9, lastTerm: 3, transfer: false })
    expect(vote).toEqual([{ type: 'voteReply', from: 'a', to: 'b', term: 4, granted: false }])
  })

  test('servers begin as followers (§5.2)', () => {
    expect(new CoreHarness().core.role).toBe('follower')
  })
})

describe('elections', () => {
  test('a leader sends periodic heartbeats to all followers in order to maintain their authority (§5.2)', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    const heartbeats = ofType(leader.wait(100), 'heartbeat')
    expect(heartbeats.map((heartbeat) => heartbeat.to).sort()).toEqual(['b', 'c'])
  })

  test('a follower that receives no communication over the election timeout begins an election (§5.2) with a PreVote (thesis §9.6)', () => {
    const node = new CoreHarness({ log: [1] })
    const preVotes = ofType(node.wait(1040), 'preVote')
    expect(preVotes.map((preVote) => preVote.to)).toEqual(['b', 'c'])
    expect(preVotes[0]).toMatchObject({ term: 2, lastIndex: 1, lastTerm: 1 })
    expect(node.core.term).toBe(1)
  })

  test('to begin an election, a follower increments its term, votes for itself and issues RequestVote in parallel (§5.2)', () => {
    const node = new CoreHarness({ log: [1] })
    node.wait(1040)
    node.core.step({ type: 'preVoteReply', from: 'b', to: 'a', term: 2, granted: true })
    const ready = node.ready()
    expect(ready.hardState).toMatchObject({ term: 2, vote: 'a' })
    expect(ofType(ready.messages, 'vote').map((vote) => vote.to)).toEqual(['b', 'c'])
  })

  test('a candidate counts its own vote only after it is persisted (figure 2, persistent state)', () => {
    const node = new CoreHarness({ log: [1] })
    node.wait(1040)
    node.core.step({ type: 'preVoteReply', from: 'b', to: 'a', term: 2, granted: true })
    const ready = node.ready()
    node.core.step({ type: 'voteReply', from: 'b', to: 'a', term: 2, granted: true })
    expect(node.core.role).toBe('candidate')
    const selfVote = ready.messages.find((message) => message.to === 'a')
    expect(selfVote).toMatchObject({ type: 'voteReply', granted: true })
    if (selfVote !== undefined) node.core.step(selfVote)
    expect(node.core.role).toBe('leader')
  })

  for (const [size, granted, role] of [
    [1, 0, 'leader'],
    [3, 1, 'leader'],
    [3, 0, 'candidate'],
    [5, 2, 'leader'],
    [5, 1, 'candidate'],
  ] as const) {
    test(`a candidate wins with votes from a majority: ${granted} of ${size - 1} others make a ${role} (§5.2)`, () => {
      const voters = ['a', 'b', 'c', 'd', 'e'].slice(0, size)
      const node = new CoreHarness({ voters, log: [1] })
      node.wait(1040)
      for (const voter of voters.slice(1)) {
        node.receive<'preVoteReply'>(voter, { type: 'preVoteReply', term: 2, granted: true })
      }
      for (const voter of voters.slice(1, 1 + granted)) {
        node.receive<'voteReply'>(voter, { type: 'voteReply', term: 2, granted: true })
      }
      expect(node.core.role).toBe(role)
    })
  }

  test('each server votes for at most one candidate in a term, first come, first served (§5.2)', () => {
    const node = new CoreHarness({ log: [1] })
    const request = { type: 'vote', term: 2, lastIndex: 1, lastTerm: 1, transfer: false } as const
    expect(node.receive<'vote'>('b', request)).toMatchObject([{ granted: true }])
    expect(node.receive<'vote'>('c', request)).toMatchObject([{ granted: false }])
    expect(node.receive<'vote'>('b', request)).toMatchObject([{ granted: true }])
  })

  test('a vote is in the hard state of the same Ready as its reply (figure 2: updated on stable storage before responding)', () => {
    const node = new CoreHarness({ log: [1] })
    node.core.step({ type: 'vote', from: 'b', to: 'a', term: 2, lastIndex: 1, lastTerm: 1, transfer: false })
    const ready = node.ready()
    expect(ready.hardState).toMatchObject({ term: 2, vote: 'b' })
    expect(ready.messages).toMatchObject([{ type: 'voteReply', granted: true }])
  })

  test('a candidate that receives AppendEntries from a leader of its term returns to follower state (§5.2)', () => {
    const node = new CoreHarness({ log: [1] })
    node.wait(1040)
    node.receive<'preVoteReply'>('b', { type: 'preVoteReply', term: 2, granted: true })
    node.append('c', { term: 2, after: [1, 1] })
    expect(node.core.role).toBe('follower')
    expect(node.core.leader).toBe('c')
  })

  test('after a split vote, each candidate times out and starts a new election (§5.2)', () => {
    const node = new CoreHarness({ log: [1] })
    node.wait(1040)
    node.receive<'preVoteReply'>('b', { type: 'preVoteReply', term: 2, granted: true })
    expect(node.core.role).toBe('candidate')
    expect(ofType(node.wait(1040), 'preVote')[0]).toMatchObject({ term: 3 })
  })

  test('election timeouts are chosen randomly from a fixed interval (§5.2)', () => {
    const times = new Set<number>()
    for (let seed = 1; seed <= 50; seed++) {
      const node = new CoreHarness({ seed, log: [1] })
      while (node.core.role === 'follower') node.wait(20)
      times.add(node.nowMs)
      expect(node.nowMs).toBeGreaterThanOrEqual(500)
      expect(node.nowMs).toBeLessThanOrEqual(1020)
    }
    expect(times.size).toBeGreaterThan(10)
  })
})

describe('replication', () => {
  test('a leader replicates an entry in parallel with its own disk write (§5.3, thesis §10.2.1)', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.ack('b', 2)
    leader.ack('c', 2)
    const index = leader.propose()
    const range = leader.core.leaderState?.sendableRange('b')
    expect(range).toMatchObject({ first: index, last: index })
    if (range === undefined) return
    expect(leader.core.leaderState?.append('b', range, index, 10)).toMatchObject({
      prevIndex: 2,
      prevTerm: 2,
      runs: [{ term: 2, first: 3, last: 3 }],
    })
    expect(leader.core.node.stable).toBe(2)
  })

  test('an entry is committed once the leader has replicated it on a majority, and with it all that precede it (§5.3)', () => {
    const leader = new CoreHarness({ log: [1, 1] })
    leader.elect()
    expect(leader.core.node.commit).toBe(0)
    leader.propose()
    leader.drain()
    leader.ack('b', 4)
    expect(leader.core.node.commit).toBe(4)
  })

  test('two followers can commit an entry before it is on the leader’s disk (thesis §10.2.1)', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.ack('b', 2)
    leader.ack('c', 2)
    leader.propose()
    leader.core.ready()
    const session = (id: string): number => leader.core.leaderState?.progress.get(id)?.session ?? 0
    const ack = { type: 'appendReply', to: 'a', term: 2, match: 3, end: 3, durable: 3, syncIncarnation: 0 } as const
    leader.core.step({ ...ack, from: 'b', session: session('b') })
    expect(leader.core.node.commit).toBe(2)
    leader.core.step({ ...ack, from: 'c', session: session('c') })
    expect(leader.core.node.commit).toBe(3)
    expect(leader.core.node.stable).toBe(2)
  })

  test('the leader includes the highest index it knows to be committed in future messages (§5.3)', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.ack('b', 2)
    leader.ack('c', 2)
    expect(ofType(leader.wait(120), 'heartbeat')).toMatchObject([{ commit: 2 }, { commit: 2 }])
  })

  test('a follower’s commit is min(leaderCommit, index of last new entry) (figure 2, AppendEntries 5)', () => {
    const node = new CoreHarness({ log: [1, 1] })
    node.append('b', { term: 2, after: [1, 1], commit: 2 })
    expect(node.core.node.commit).toBe(1)
    node.append('b', { term: 2, after: [2, 1], terms: [2], commit: 9 })
    expect(node.core.node.commit).toBe(3)
  })

  test('a follower without an entry of the same index and term rejects the new entries (§5.3)', () => {
    const node = new CoreHarness({ log: [1, 2] })
    expect(node.append('b', { term: 3, after: [3, 2], terms: [3] })).toMatchObject([
      { type: 'appendReject', prevIndex: 3, hintIndex: 2, hintTerm: 2 },
    ])
    expect(node.append('b', { term: 3, after: [2, 1], terms: [3] })).toMatchObject([
      { type: 'appendReject', prevIndex: 2, hintIndex: 1, hintTerm: 1 },
    ])
    expect(node.terms).toEqual([1, 2])
  })

  test('if an existing entry conflicts with a new one, it and all that follow it are deleted (figure 2, AppendEntries 3)', () => {
    const node = new CoreHarness({ log: [1, 2, 2, 2] })
    const out = node.append('b', { term: 3, after: [1, 1], terms: [3] })
    expect(node.truncations).toEqual([1])
    expect(node.terms).toEqual([1, 3])
    expect(out).toMatchObject([{ type: 'appendReply', match: 2 }])
  })

  test('a delayed append from the same leader truncates nothing (§5.3)', () => {
    const node = new CoreHarness({ log: [1] })
    node.append('b', { term: 2, after: [1, 1], terms: [2, 2, 2] })
    node.append('b', { term: 2, after: [1, 1], terms: [2] })
    expect(node.terms).toEqual([1, 2, 2, 2])
    expect(node.truncations).toEqual([])
  })

  test('an acknowledgement is sent only after its entries are stable (figure 2)', () => {
    const node = new CoreHarness({ log: [1] })
    node.core.step({
      type: 'append',
      from: 'b',
      to: 'a',
      term: 2,
      session: 1,
      prevIndex: 1,
      prevTerm: 1,
      runs: [{ term: 2, first: 2, last: 2 }],
      memberships: [],
      commit: 0,
      durable: true,
    })
    const ready = node.ready()
    expect(ready.messages).toEqual([])
    expect(ready.afterStable).toMatchObject([{ type: 'appendReply', match: 2 }])
  })

  const figure7: readonly (readonly [name: string, log: readonly number[]])[] = [
    ['a', [1, 1, 1, 4, 4, 5, 5, 6, 6]],
    ['b', [1, 1, 1, 4]],
    ['c', [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]],
    ['d', [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]],
    ['e', [1, 1, 1, 4, 4, 4, 4]],
    ['f', [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]],
  ]
  for (const [name, log] of figure7) {
    test(`the leader forces follower (${name}) of figure 7 to duplicate its log, with one probe per term (§5.3)`, () => {
      const leader = new CoreHarness({ log: [1, 1, 1, 4, 4, 5, 5, 6, 6, 6], hardState: { term: 7 } })
      leader.elect()
      const follower = new CoreHarness({ id: 'b', log, hardState: { term: Math.max(7, log.at(-1) ?? 0) } })
      let probes = 0
      for (let progress = leader.core.leaderState?.progress.get('b'); progress?.state !== 'replicate'; probes++) {
        const index = (progress?.next ?? 1) - 1
        const term = leader.core.node.log.termAt(index) ?? 0
        for (const reply of follower.append('a', { term: 8, after: [index, term] })) {
          leader.core.step({
            ...reply,
            to: 'a',
            from: 'b',
            ...('session' in reply ? { session: progress?.session ?? 0 } : {}),
          })
        }
        expect(probes).toBeLessThan(5)
        progress = leader.core.leaderState?.progress.get('b')
      }
      const { match, next } = leader.core.leaderState?.progress.get('b') ?? { match: 0, next: 0 }
      expect(next).toBe(match + 1)
      const term = leader.core.node.log.termAt(match) ?? 0
      follower.append('a', { term: 8, after: [match, term], terms: leader.terms.slice(match) })
      expect(follower.terms).toEqual(leader.terms)
    })
  }

  test('a leader never overwrites or deletes entries in its log (§5.3, figure 3 Leader Append-Only)', () => {
    const leader = new CoreHarness({ log: [1, 1] })
    leader.elect()
    expect(() => leader.append('b', { term: 2, after: [1, 1], terms: [2] })).toThrow('two leaders in term 2')
    expect(leader.truncations).toEqual([])
  })
})

describe('safety', () => {
  for (const [ours, theirs, granted] of [
    [[1], { index: 1, term: 1 }, true],
    [[1], { index: 2, term: 1 }, true],
    [[1, 1], { index: 1, term: 1 }, false],
    [[1], { index: 1, term: 2 }, true],
    [[1, 1, 1], { index: 1, term: 2 }, true],
    [[2], { index: 9, term: 1 }, false],
  ] as const) {
    test(`a voter denies its vote if its own log is more up-to-date: ${ours.join()} against (${theirs.index}, ${theirs.term}) (§5.4.1)`, () => {
      const node = new CoreHarness({ log: ours, hardState: { term: 5 } })
      const last = { lastIndex: theirs.index, lastTerm: theirs.term }
      expect(node.receive<'preVote'>('b', { type: 'preVote', term: 6, ...last })).toMatchObject([{ granted }])
      expect(node.receive<'vote'>('b', { type: 'vote', term: 6, transfer: false, ...last })).toMatchObject([
        { granted },
      ])
    })
  }

  test('only entries of the leader’s current term are committed by counting replicas (§5.4.2)', () => {
    const leader = new CoreHarness({ log: [1, 1, 2, 2] })
    leader.elect(['b'])
    leader.ack('b', 4)
    leader.ack('c', 4)
    expect(leader.core.node.commit).toBe(0)
    leader.ack('b', 5)
    expect(leader.core.node.commit).toBe(5)
  })

  test('a leader commits a blank no-op entry at the start of its term (§8)', () => {
    const leader = new CoreHarness({ log: [1, 1] })
    leader.elect()
    expect(leader.terms).toEqual([1, 1, 2])
  })

  test('RPCs are idempotent: a duplicate append is acknowledged again (§5.5)', () => {
    const node = new CoreHarness({ log: [1] })
    node.append('b', { term: 2, after: [1, 1], terms: [2] })
    expect(node.append('b', { term: 2, after: [1, 1], terms: [2] })).toMatchObject([{ type: 'appendReply', match: 2 }])
    expect(node.terms).toEqual([1, 2])
  })
})

describe('RaftMQ extensions', () => {
  test('a follower does not time out immediately after a process pause', () => {
    const node = new CoreHarness({ log: [1] })
    node.append('b', { term: 1, after: [1, 1] })
    node.nowMs += 30_000
    node.core.tick(node.nowMs)
    expect(node.core.role).toBe('follower')
    expect(node.core.leader).toBe('b')
  })

  test('a leader does not step down immediately after a process pause', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.nowMs += 30_000
    leader.core.tick(leader.nowMs)
    expect(leader.core.role).toBe('leader')
  })

  test('contact after a pause but before the next tick is not extended by the pause', () => {
    const node = new CoreHarness({ log: [1] })
    node.append('b', { term: 1, after: [1, 1] })
    node.nowMs += 30_000
    node.core.advanceClock(node.nowMs)
    node.append('b', { term: 1, after: [1, 1] })
    expect(ofType(node.wait(1040), 'preVote')).toHaveLength(2)

    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.nowMs += 30_000
    leader.core.advanceClock(leader.nowMs)
    leader.ack('b', 2)
    leader.wait(900)
    expect(leader.core.role).toBe('leader')
    leader.wait(300)
    expect(leader.core.role).toBe('follower')
  })

  test('a node with an empty disk neither votes nor campaigns, and reports initial sync in its replies', () => {
    const node = new CoreHarness({ hardState: { isSynced: false, term: 1 } })
    node.wait(5000)
    expect(node.core.role).toBe('follower')
    expect(node.receive<'preVote'>('b', { type: 'preVote', term: 2, lastIndex: 1, lastTerm: 1 })).toMatchObject([
      { granted: false },
    ])
    const vote = node.receive<'vote'>('b', { type: 'vote', term: 2, lastIndex: 1, lastTerm: 1, transfer: true })
    expect(vote).toMatchObject([{ granted: false }])
    const [ack] = ofType(node.append('b', { term: 2, after: [0, 0], terms: [2] }), 'appendReply')
    expect(ack?.syncIncarnation).toBe(node.core.node.incarnation)
  })

  test('acknowledgements count only after initial sync, which completes once the others commit the barrier entry', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    const reply = (match: number, syncIncarnation: number): ReturnType<CoreHarness['receive']> => {
      const session = leader.core.leaderState?.progress.get('b')?.session ?? 0
      return leader.receive<'appendReply'>('b', {
        type: 'appendReply',
        term: 2,
        session,
        match,
        end: match,
        durable: match,
        syncIncarnation,
      })
    }
    reply(0, 77)
    expect(leader.core.node.log.lastIndex).toBe(3)
    expect(ofType(reply(3, 77), 'syncComplete')).toEqual([])
    expect(leader.core.node.commit).toBe(0)
    expect(ofType(leader.ack('c', 3), 'syncComplete')).toMatchObject([{ to: 'b', syncIncarnation: 77 }])
    leader.propose()
    leader.drain()
    reply(4, 77)
    expect(leader.core.node.commit).toBe(3)
    reply(4, 0)
    expect(leader.core.node.commit).toBe(4)
  })

  test('ignores replies from a peer’s previous incarnation', () => {
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    const session = leader.core.leaderState?.progress.get('b')?.session ?? 0
    leader.core.peerStarted('b')
    leader.receive<'appendReply'>('b', {
      type: 'appendReply',
      term: 2,
      session,
      match: 2,
      end: 2,
      durable: 2,
      syncIncarnation: 0,
    })
    expect(leader.core.leaderState?.progress.get('b')?.match).toBe(0)
    expect(leader.core.node.commit).toBe(0)
  })

  test('does not reply to frames that the store rejects, which would cause a resend loop', () => {
    const node = new CoreHarness({ log: [1] })
    node.acceptsFrames = false
    expect(node.append('b', { term: 2, after: [1, 1], terms: [2] })).toEqual([])
    expect(node.terms).toEqual([1])
  })

  test('a follower with a full disk campaigns last, and a leader with one transfers leadership or steps down', () => {
    const follower = new CoreHarness({ log: [1] })
    follower.core.setHealth({ diskFull: true })
    follower.append('b', { term: 1, after: [1, 1] })
    follower.core.peerLost('b')
    expect(ofType(follower.wait(1000), 'preVote')).toEqual([])
    expect(ofType(follower.wait(1100), 'preVote')).not.toEqual([])
    const leader = new CoreHarness({ log: [1] })
    leader.elect()
    leader.ack('b', 2)
    leader.core.setHealth({ diskFull: true })
    expect(ofType(leader.drain(), 'timeoutNow')).toMatchObject([{ to: 'b' }])
    leader.wait(400)
    for (const peer of ['b', 'c']) leader.ack(peer, 2)
    leader.wait(200)
    expect(leader.core.role).toBe('follower')
  })

  test('a follower campaigns early when its connection to the leader breaks', () => {
    const node = new CoreHarness({ log: [1] })
    node.append('b', { term: 1, after: [1, 1] })
    node.core.peerLost('b')
    expect(ofType(node.wait(140), 'preVote').length).toBeGreaterThan(0)
  })
})
