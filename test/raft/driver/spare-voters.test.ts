import { expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { raftConfig, type RaftConfig } from '../../../src/raft/protocol/config.ts'
import { EntrySender } from '../../../src/raft/driver/entry-sender.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { OneCore, only } from '../one-core.ts'

interface Group {
  /** Each follower's append latency. */
  readonly answerMs: Record<string, number>
  readonly learners?: readonly string[]
  readonly config?: Partial<RaftConfig>
}

const ENTRY_BYTES = 1_000

/** Creates leader `a` with an instantaneous disk and an `EntrySender`. Times are milliseconds since its election. */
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
  /** The commit latency of each entry. */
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
      openReset: () => Promise.reject(new Error('unexpected call')),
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
    /** Proposes an entry every `everyMs` for `ms`. */
    load(ms: number, everyMs = 2): void {
      for (let left = ms; left > 0; left -= everyMs) {
        turn(() => proposedMs.set(node.propose(), nowMs()))
        clock.advance(everyMs)
      }
    },
  }
}

test('batches entries for a spare voter without delaying commits', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(100)
  expect(group.sentTo('b')).toHaveLength(50)
  expect(group.sentTo('c', 10).map(({ atMs }) => atMs)).toEqual([20, 40, 60, 80, 100])
  expect(new Set(group.tookMs)).toEqual(new Set([1]))
})

test('sends all entries and the commit index within three checks after the load stops', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(26)
  group.pass(15)
  expect(group.leader.progress.get('c')).toMatchObject({ match: 15, toldCommit: 15 })
  expect(group.leader.hasUntoldCommit).toBe(false)
})

test('sends infrequent entries to all voters immediately', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(100, 20)
  expect(group.sentTo('c').map(({ atMs }) => atMs)).toEqual([0, 20, 40, 60, 80])
})

test.each([20, 22, 24, 26, 28, 30, 32, 34, 36, 38])(
  'a follower that stalls after %i ms delays commits once, by at most two checks',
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
])('commits wait only for the faster of two followers: %o', (answerMs) => {
  const group = led({ answerMs })
  group.load(200, 4)
  expect(new Set(group.tookMs)).toEqual(new Set([1]))
})

test('two of five voters are spare', () => {
  const group = led({ answerMs: { b: 1.8, c: 1, d: 1.6, e: 1.2 } })
  group.load(100)
  expect(['b', 'c', 'd', 'e'].map((id) => group.sentTo(id, 10).length)).toEqual([5, 45, 5, 45])
})

test('a spare voter replaces a disconnected follower from the next entry on', () => {
  const answerMs = { b: 1, c: 1.5 }
  const group = led({ answerMs })
  group.load(30)
  answerMs.b = 10_000
  group.leader.peerLost('b')
  group.load(10)
  expect(Math.max(...group.tookMs)).toBe(1.5)
})

test('does not delay a voter that is catching up', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  const late = present(group.leader.progress.get('c'), 'a follower')
  late.becomeProbe(3)
  group.load(26)
  late.becomeReplicate()
  group.load(2)
  expect(group.sentTo('c')).toEqual([{ to: 'c', atMs: 26, entries: 14 }])
})

test('holds back at most maxSpareBytes', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 }, config: { maxSpareBytes: 4 * ENTRY_BYTES } })
  group.load(100)
  expect(Math.max(...group.sentTo('c').map(({ entries }) => entries))).toBe(4)
})

test('never delays a learner, because a master may wait for its slave', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 }, learners: ['c'] })
  group.load(100)
  expect(group.sentTo('c')).toHaveLength(50)
})

test('sends held entries to a leadership transfer target immediately', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.load(28)
  group.leader.transferTo('c')
  group.load(2)
  expect(group.leader.progress.get('c')?.match).toBe(17)
})

test('delays no voter under async flush', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 } })
  group.leader.demand('written')
  group.load(100)
  expect(group.sentTo('c')).toHaveLength(50)
})

test('delays no voter when spareDelayMs is 0', () => {
  const group = led({ answerMs: { b: 1, c: 1.5 }, config: { spareDelayMs: 0 } })
  group.load(100)
  expect(group.sentTo('c')).toHaveLength(50)
})

/**
 * Sends a PreVote from the lagging `c` to a follower of `b` that has entry 2. Returns whom that follower then asks for
 * votes.
 */
function askedBySpare(voters: readonly string[], meanwhile: (node: OneCore) => void): string[] {
  const node = new OneCore({ log: [1], voters })
  node.append('b', { term: 1, after: [1, 1], terms: [1] })
  meanwhile(node)
  const said = node.hear<'preVote'>('c', { type: 'preVote', term: 2, lastIndex: 1, lastTerm: 1 })
  return only(said, 'preVote').map(({ to }) => to)
}

test('the up-to-date follower campaigns immediately when a lagging spare voter times out first', () => {
  expect(askedBySpare(['a', 'b', 'c'], (node) => node.core.peerLost('b'))).toEqual(['b', 'c'])
  expect(askedBySpare(['a', 'b', 'c'], (node) => node.wait(500))).toEqual(['b', 'c'])
})

test('it does not campaign early while the leader is alive, or in a group of five', () => {
  expect(askedBySpare(['a', 'b', 'c'], (node) => node.wait(499))).toEqual([])
  expect(askedBySpare(['a', 'b', 'c', 'd', 'e'], (node) => node.core.peerLost('b'))).toEqual([])
})
