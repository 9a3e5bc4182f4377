import { expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { raftConfig, type RaftConfig } from '../../../src/raft/protocol/config.ts'
import { EntrySender } from '../../../src/raft/driver/entry-sender.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { OneCore, only } from '../one-core.ts'

interface Group {
  /** How long each follower takes to answer an append. */
  readonly answerMs: Record<string, number>
  readonly learners?: readonly string[]
  readonly config?: Partial<RaftConfig>
}

const ENTRY_BYTES = 1_000

/** The leader `a`, whose disk takes no time, with its shipper. Times are milliseconds since it leads. */
function led({ answerMs, learners = [], config }: Group) {
  const followers = Object.keys(answerMs)
  const voters = followers.filter((id) => !learners.includes(id))
  const node = new OneCore({ log: [1], membership: { voters: ['a', ...voters], outgoing: [], learners } })
  node.elect(voters)
  for (const id of followers) node.ack(id, 2)
  const leader = present(node.core.leading, 'a leader')
  const clock = new ManualClock()
  const [clockMs, nodeMs] = [clock.monotonicMs(), node.nowMs]
  const nowMs = (): number => clock.monotonicMs() - clockMs
  const appends: { to: string; atMs: number; entries: number }[] = []
  const proposedMs = new Map<number, number>()
  /** Of each entry, from its proposal to its commit. */
  const tookMs: number[] = []
  const turn = (work: () => void): void => {
    node.core.at(nodeMs + nowMs())
    work()
    shipper.ship(leader)
    node.drain()
    for (const [index, atMs] of proposedMs) {
      if (index <= node.core.node.commit && proposedMs.delete(index)) tookMs.push(nowMs() - atMs)
    }
  }
  const shipper = new EntrySender({
    core: node.core,
    config: raftConfig({ commitDelayMs: 5, spareDelayMs: 20, ...config }),
    clock,
    log: silentLog,
    store: {
      read: (first, last) => ({ first, last, bytes: [] }),
      byteLength: (first, last) => (last - first + 1) * ENTRY_BYTES,
      openReset: () => Promise.reject(new Error('not asked for')),
      state: () => ({ start: { index: 0, term: 0 }, runs: [], memberships: [] }),
    },
    send(message) {
      if (message.type !== 'append') return
      const { to, prevIndex, runs } = message
      const last = runs.at(-1)?.last ?? prevIndex
      appends.push({ to, atMs: nowMs(), entries: last - prevIndex })
      clock.after(answerMs[to] ?? 0, () => turn(() => node.ack(to, last)))
    },
    later: turn,
  })
  return {
    leader,
    tookMs,
    sentTo: (id: string, fromMs = 0) => appends.filter(({ to, atMs }) => to === id && atMs >= fromMs),
    pass: (ms: number) => clock.advance(ms),
    /** An entry every `everyMs`, for `ms`. */
    load(ms: number, everyMs = 2): void {
      for (let left = ms; left > 0; left -= everyMs) {
        turn(() => proposedMs.set(node.propose(), nowMs()))
        clock.advance(everyMs)
      }
    },
  }
}

test('a voter that the quickest majority does without gets many entries at once, and no commit is later for it', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(100)
  expect(group.sentTo('b')).toHaveLength(50)
  expect(group.sentTo('c', 10).map(({ atMs }) => atMs)).toEqual([20, 40, 60, 80, 100])
  expect(new Set(group.tookMs)).toEqual(new Set([1]))
})

test('when the load ends the spare voter has every entry, and all know the commit, after three looks', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(26)
  group.pass(15)
  expect(group.leader.progress.get('c')).toMatchObject({ match: 15, toldCommit: 15 })
  expect(group.leader.hasUntoldCommit).toBe(false)
})

test('entries that come seldom go to everybody at once', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(100, 20)
  expect(group.sentTo('c').map(({ atMs }) => atMs)).toEqual([0, 20, 40, 60, 80])
})

test.each([20, 22, 24, 26, 28, 30, 32, 34, 36, 38])(
  'a follower that stops after %i ms holds commits up for two looks at most, once',
  (stopsMs) => {
    const answerMs = { b: 1, c: 1.5 }
    const group = led({ answerMs })
    group.load(stopsMs)
    answerMs.b = 10_000
    group.load(100)
    expect(group.tookMs).toHaveLength(stopsMs / 2 + 50)
    expect(Math.max(...group.tookMs)).toBeLessThanOrEqual(10 + answerMs.c)
    expect(new Set(group.tookMs.slice(-44))).toEqual(new Set([answerMs.c]))
  },
)

test.each([
  { b: 1, c: 3 },
  { b: 3, c: 1 },
])('of two followers that both keep up, %o, commits wait for the quicker', (answerMs) => {
  const group = led({ answerMs })
  group.load(200, 4)
  expect(new Set(group.tookMs)).toEqual(new Set([1]))
})

test('of five voters two are spare', () => {
  const group = led({ answerMs: { b: 1.8, c: 1, d: 1.6, e: 1.2 } })
  group.load(100)
  expect(['b', 'c', 'd', 'e'].map((id) => group.sentTo(id, 10).length)).toEqual([5, 45, 5, 45])
})

test('a spare voter takes the place of one whose connection broke with the next entry', () => {
  const answerMs = { b: 1, c: 1.5 }
  const group = led({ answerMs })
  group.load(30)
  answerMs.b = 10_000
  group.leader.peerLost('b')
  group.load(10)
  expect(Math.max(...group.tookMs)).toBe(1.5)
})

test('a voter that has to catch up does not wait', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  const late = present(group.leader.progress.get('c'), 'a follower')
  late.becomeProbe(3)
  group.load(26)
  late.becomeReplicate()
  group.load(2)
  expect(group.sentTo('c')).toEqual([{ to: 'c', atMs: 26, entries: 14 }])
})

test('no more than maxSpareBytes wait for a spare voter', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 }, config: { maxSpareBytes: 4 * ENTRY_BYTES } })
  group.load(100)
  expect(Math.max(...group.sentTo('c').map(({ entries }) => entries))).toBe(4)
})

test('a learner gets every entry at once, as a master may wait for its slave', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 }, learners: ['c'] })
  group.load(100)
  expect(group.sentTo('c')).toHaveLength(50)
})

test('a voter that is to take over gets what waited for it with the next turn', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(28)
  group.leader.transferTo('c')
  group.load(2)
  expect(group.leader.progress.get('c')?.match).toBe(17)
})

test('where entries count without a flush, every voter gets each at once', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.leader.demand('written')
  group.load(100)
  expect(group.sentTo('c')).toHaveLength(50)
})

test('with a spareDelayMs of 0 every voter gets each entry at once', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 }, config: { spareDelayMs: 0 } })
  group.load(100)
  expect(group.sentTo('c')).toHaveLength(50)
})

/** A follower of `b` that holds entry 2, and the question of `c`, which does not. */
function askedBySpare(voters: readonly string[], meanwhile: (node: OneCore) => void): string[] {
  const node = new OneCore({ log: [1], voters })
  node.append('b', { term: 1, after: [1, 1], terms: [1] })
  meanwhile(node)
  const said = node.hear<'preVote'>('c', { type: 'preVote', term: 2, lastIndex: 1, lastTerm: 1 })
  return only(said, 'preVote').map(({ to }) => to)
}

test('where a spare voter misses the leader first, the one that has more asks for the election at once', () => {
  expect(askedBySpare(['a', 'b', 'c'], (node) => node.core.peerLost('b'))).toEqual(['b', 'c'])
  expect(askedBySpare(['a', 'b', 'c'], (node) => node.wait(500))).toEqual(['b', 'c'])
})

test('it does not while it hears its leader, nor of five, where two would at once', () => {
  expect(askedBySpare(['a', 'b', 'c'], (node) => node.wait(499))).toEqual([])
  expect(askedBySpare(['a', 'b', 'c', 'd', 'e'], (node) => node.core.peerLost('b'))).toEqual([])
})
