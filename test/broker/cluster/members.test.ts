import { expect, test } from 'vitest'
import { Members } from '../../../src/broker/cluster/members.ts'
import type { Log } from '../../../src/lib/log.ts'
import type { ChangeRefusal } from '../../../src/raft/membership/member-rules.ts'
import type { FollowerStatus, ReplicaStatus } from '../../../src/raft/core/status.ts'
import type { Membership, MembershipTarget } from '../../../src/raft/protocol/types.ts'
import { heldByMembers } from '../../../src/broker/maintenance/replica-progress.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const follower = {
  match: 9,
  next: 10,
  state: 'replicate',
  filled: true,
  lagEntries: 1,
  lastContactMs: 10,
  isLost: false,
  isDiskGood: true,
} as const

interface World {
  readonly members: Members
  readonly clock: ManualClock
  readonly asked: MembershipTarget[]
  readonly moved: string[]
  readonly said: string[]
  readonly progress: Record<string, FollowerStatus>
  /** Simulates a membership entry at `index`. */
  readonly become: (index: number, membership: Membership, committed?: number) => void
  isReady: boolean
  isFilled: boolean
  answer: ChangeRefusal | undefined
}

function world(first: Membership, isOfMaster = false): World {
  const clock = new ManualClock()
  const asked: MembershipTarget[] = []
  const moved: string[] = []
  const said: string[] = []
  const log: Log = { debug() {}, info() {}, warn: (_, text) => said.push(text), error() {} }
  let membership = first
  const progress: World['progress'] = {
    n1: { ...follower, match: 8 },
    n2: follower,
    n3: { ...follower, filled: false },
  }
  const status = (): ReplicaStatus => ({
    id: 'n0',
    role: 'leader',
    term: 3,
    leader: 'n0',
    startIndex: 0,
    lastIndex: 10,
    commitIndex: 10,
    stableIndex: 10,
    appliedIndex: 10,
    filled: made.isFilled,
    trusted: true,
    durableIndex: 10,
    isFlushing: false,
    electedInDoubt: false,
    clusterId: 'c',
    members: membership,
    progress,
    heardWithinMs: 500,
  })
  const made: World = {
    members: new Members({
      ownId: 'n0',
      replica: {
        status,
        changeMembership: (target) => {
          asked.push(target)
          return made.answer ?? 11
        },
        transferLeadership: (to) => {
          moved.push(to)
          return Promise.resolve()
        },
      },
      leadership: {
        get isReady() {
          return made.isReady
        },
      },
      placesOfFile: new Map([
        ['n0', 'a:1'],
        ['n1', 'b:1'],
        ['n2', 'c:1'],
      ]),
      isOfMaster,
      clock,
      log,
    }),
    clock,
    asked,
    moved,
    said,
    progress,
    become(index, next, committed = index) {
      membership = next
      made.members.changed({ index, membership: next }, { index: committed, membership: next })
    },
    isReady: true,
    isFilled: true,
    answer: undefined,
  }
  made.become(1, first)
  return made
}

const three: Membership = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }

test('a change resolves once committed and records the addresses of all members', async () => {
  const { members, asked, become } = world(three)
  const done = members.change({ kind: 'add', id: 'n3', place: 'd:1' })
  expect(asked).toEqual([
    { voters: ['n0', 'n1', 'n2'], learners: ['n3'], places: { n0: 'a:1', n1: 'b:1', n2: 'c:1', n3: 'd:1' } },
  ])
  const after = { ...three, learners: ['n3'], places: asked[0]?.places ?? {} }
  become(11, { ...after, outgoing: three.voters }, 1)
  become(12, after, 11)
  become(12, after)
  await done
  // Repeating the change is a no-op.
  await members.change({ kind: 'add', id: 'n3', place: 'd:1' })
  expect(asked).toHaveLength(1)
})

test('a leader being removed transfers leadership to the most up-to-date remaining voter', async () => {
  const { members, moved, asked } = world(three)
  await expect(members.change({ kind: 'remove', id: 'n0' })).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
  expect(moved).toEqual(['n2'])
  expect(asked).toEqual([])
})

test('a leader being removed prefers a successor with a healthy disk', async () => {
  const { members, moved, progress } = world(three)
  progress['n2'] = { ...follower, isDiskGood: false }
  await expect(members.change({ kind: 'remove', id: 'n0' })).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
  expect(moved).toEqual(['n1'])
})

test('rejects with the reason if a change cannot start, and with RAFT_CHANGE_UNDERWAY if it times out', async () => {
  const at = world(three)
  at.answer = 'RAFT_WOULD_LOSE_QUORUM'
  await expect(at.members.change({ kind: 'remove', id: 'n1' })).rejects.toMatchObject({
    code: 'RAFT_WOULD_LOSE_QUORUM',
  })
  await expect(at.members.change({ kind: 'promote', id: 'n9' })).rejects.toMatchObject({ code: 'RAFT_UNKNOWN_MEMBER' })
  await expect(at.members.change({ kind: 'add', id: 'n3', place: 'b:1' })).rejects.toMatchObject({
    message: 'b:1 is the address of another member',
  })
  at.answer = undefined
  const waits = at.members.change({ kind: 'remove', id: 'n1' })
  at.become(11, { ...three, voters: ['n0', 'n2'], outgoing: three.voters }, 1)
  const over = expect(waits).rejects.toMatchObject({ code: 'RAFT_CHANGE_UNDERWAY' })
  at.clock.advance(2_000)
  await over
  at.isReady = false
  await expect(at.members.change({ kind: 'remove', id: 'n1' })).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
})

/** The brokerIds that 1, 2 and 5 map to in a group with these voters. */
function found(voters: readonly string[]): readonly number[] {
  const { members } = world({ voters, outgoing: [], learners: ['n9'] })
  return [1, 2, 5].map((told) => members.followerFor(told))
}

test('maps a suggested brokerId to an existing follower, even after the original nodes were replaced', () => {
  // n0 is the leader. A client directed to 1 also tries 2, which is n1.
  expect(found(['n0', 'n1', 'n2'])).toEqual([1, 2, 2])
  expect(found(['n0', 'n4', 'n7'])).toEqual([5, 5, 5])
  expect(found(['n0'])).toEqual([1, 2, 5])
})

test('warns once if dLegerPeers differs from the log, showing both', () => {
  const { said, become } = world(three)
  expect(said).toEqual([])
  const other = world({ ...three, voters: ['n0', 'n1', 'n4'], places: { n4: 'e:1' } })
  other.become(20, three)
  expect(other.said).toEqual([
    'dLegerPeers is n0-a:1;n1-b:1;n2-c:1 in the configuration file; using the membership from the log: n0-a:1;n1-b:1;n4-e:1',
  ])
  become(21, three)
  expect(said).toEqual([])
})

test('warns once about an existing voter with an empty data directory, but not during bootstrap or for a new learner', () => {
  const at = world(three)
  at.isFilled = false
  at.become(0, three)
  at.become(1, { ...three, clusterId: 'c', voters: ['n1', 'n2'], learners: ['n0'] })
  expect(at.said.filter((text) => text.includes('empty'))).toEqual([])
  at.become(2, { ...three, clusterId: 'c' })
  at.become(3, { ...three, clusterId: 'c' })
  expect(at.said.filter((text) => text.includes('its data directory was empty'))).toHaveLength(1)
  const whole = world({ ...three, clusterId: 'c' })
  expect(whole.said).toEqual([])
})

test('under disk pressure, retains entries needed by a voter or an active learner', () => {
  const members = { ...three, learners: ['n3'] }
  const progress = { n1: { ...follower, match: 7 }, n3: { ...follower, match: 2 } }
  expect(heldByMembers({ members, progress })).toBe(2)
  expect(heldByMembers({ members, progress: { ...progress, n3: { ...progress.n3, lastContactMs: 60_000 } } })).toBe(7)
})

const heldAfter = (lastContactMs: number, patienceMs?: number): number => {
  const progress = { n1: { ...follower, match: 2, lastContactMs }, n2: { ...follower, match: 8 } }
  return heldByMembers({ members: three, progress }, patienceMs)
}

test('under disk pressure, waits only ten minutes for an unreachable voter', () => {
  expect([60_000, 599_000, 600_000].map((lastContactMs) => heldAfter(lastContactMs))).toEqual([2, 2, 8])
  expect([29_000, 30_000].map((lastContactMs) => heldAfter(lastContactMs, 30_000))).toEqual([2, 8])
})

test('a slave cannot be promoted, and keeps its id when its address changes', async () => {
  const pair: Membership = { voters: ['n0'], outgoing: [], learners: ['n1'], places: { n0: 'a:1', n1: 'b:1' } }
  const { members, asked, said } = world(pair, true)
  await expect(members.change({ kind: 'promote', id: 'n1' })).rejects.toThrow('slaves cannot vote')
  await members.change({ kind: 'move', id: 'n1', place: 'b:1' })
  expect(asked).toEqual([])
  void members.change({ kind: 'move', id: 'n1', place: 'elsewhere:1' }).catch(() => undefined)
  expect(asked).toEqual([{ voters: ['n0'], learners: ['n1'], places: { n0: 'a:1', n1: 'elsewhere:1' } }])
  // Slaves are not listed in any configuration file, so there is nothing to compare.
  expect(said).toEqual([])
})

test('slaves can take over each other’s and their master’s addresses after a reassignment', async () => {
  const places = { n0: 'a:1', n1: 'b:1', n2: 'c:1' }
  const swapped: Membership = { voters: ['n0'], outgoing: [], learners: ['n1', 'n2'], places }
  const { members, asked, become } = world(swapped, true)
  const first = members.change({ kind: 'move', id: 'n1', place: 'c:1' })
  become(11, { ...swapped, places: { ...places, n1: 'c:1' } })
  await first
  const second = members.change({ kind: 'move', id: 'n2', place: 'a:1' })
  become(12, { ...swapped, places: { ...places, n1: 'c:1', n2: 'a:1' } })
  await second
  expect(asked.map((target) => target.places)).toEqual([
    { n0: 'a:1', n1: 'c:1', n2: 'c:1' },
    { n0: 'a:1', n1: 'c:1', n2: 'a:1' },
  ])
})
