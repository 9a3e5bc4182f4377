import { expect, test } from 'vitest'
import { Members } from '../../../../src/broker/foundation/group/members.ts'
import type { Log } from '../../../../src/lib/log.ts'
import type { ChangeRejection } from '../../../../src/raft/membership/change-validation.ts'
import type { FollowerStatus, ReplicaStatus } from '../../../../src/raft/core/status.ts'
import type { Membership, MembershipTarget } from '../../../../src/raft/protocol/types.ts'
import { minMatchIndex } from '../../../../src/broker/foundation/maintenance/replica-progress.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import type { Fitness } from '../../../../src/broker/foundation/group/fitness.ts'

const allFit = fakeDeps<Fitness>({ isFit: () => true, isCaughtUp: () => true })

const follower = {
  match: 9,
  next: 10,
  state: 'replicate',
  isSynced: true,
  lagEntries: 1,
  lastContactMs: 10,
  isDisconnected: false,
  isHealthy: true,
} as const

interface Fixture {
  readonly members: Members
  readonly clock: ManualClock
  readonly requested: MembershipTarget[]
  readonly transfers: string[]
  readonly warnings: string[]
  readonly progress: Record<string, FollowerStatus>
  /** Simulates a membership entry at `index`. */
  readonly setMembership: (index: number, membership: Membership, committed?: number) => void
  isReady: boolean
  isSynced: boolean
  rejection: ChangeRejection | undefined
}

function setup(first: Membership, isMasterSlave = false): Fixture {
  const clock = new ManualClock()
  const requested: MembershipTarget[] = []
  const transfers: string[] = []
  const warnings: string[] = []
  const log: Log = { debug() {}, info() {}, warn: (_, text) => warnings.push(text), error() {} }
  let membership = first
  const progress: Fixture['progress'] = {
    n1: { ...follower, match: 8 },
    n2: follower,
    n3: { ...follower, isSynced: false },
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
    isSynced: fixture.isSynced,
    trusted: true,
    durableIndex: 10,
    isFlushing: false,
    electedUncleanly: false,
    mayLackDurable: false,
    heldIndex: 0,
    clusterId: 'c',
    members: membership,
    progress,
    contactTimeoutMs: 500,
  })
  const fixture: Fixture = {
    members: new Members(
      fakeDeps({
        ownId: 'n0',
        replica: {
          status,
          changeMembership: (target) => {
            requested.push(target)
            return fixture.rejection ?? 11
          },
          transferLeadership: (to) => {
            transfers.push(to)
            return Promise.resolve()
          },
        },
        leadership: {
          get isReady() {
            return fixture.isReady
          },
        },
        configuredAddresses: new Map([
          ['n0', 'a:1'],
          ['n1', 'b:1'],
          ['n2', 'c:1'],
        ]),
        isMasterSlave,
        clock,
        log,
      }),
    ),
    clock,
    requested,
    transfers,
    warnings,
    progress,
    setMembership(index, next, committed = index) {
      membership = next
      fixture.members.changed({ index, membership: next }, { index: committed, membership: next })
    },
    isReady: true,
    isSynced: true,
    rejection: undefined,
  }
  fixture.setMembership(1, first)
  return fixture
}

const three: Membership = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }

test('a change resolves once committed and records the addresses of all members', async () => {
  const { members, requested, setMembership } = setup(three)
  const done = members.change({ kind: 'add', id: 'n3', peerAddress: 'd:1' }, allFit)
  expect(requested).toEqual([
    { voters: ['n0', 'n1', 'n2'], learners: ['n3'], addresses: { n0: 'a:1', n1: 'b:1', n2: 'c:1', n3: 'd:1' } },
  ])
  const after = { ...three, learners: ['n3'], addresses: requested[0]?.addresses ?? {} }
  setMembership(11, { ...after, outgoing: three.voters }, 1)
  setMembership(12, after, 11)
  setMembership(12, after)
  await done
  // Repeating the change is a no-op.
  await members.change({ kind: 'add', id: 'n3', peerAddress: 'd:1' }, allFit)
  expect(requested).toHaveLength(1)
})

test('a leader being removed transfers leadership to the most up-to-date remaining voter', async () => {
  const { members, transfers, requested } = setup(three)
  await expect(members.change({ kind: 'remove', id: 'n0' }, allFit)).rejects.toMatchObject({
    code: 'BROKER_NOT_LEADER',
  })
  expect(transfers).toEqual(['n2'])
  expect(requested).toEqual([])
})

test('a leader being removed prefers a successor with a healthy disk', async () => {
  const { members, transfers, progress } = setup(three)
  progress['n2'] = { ...follower, isHealthy: false }
  await expect(members.change({ kind: 'remove', id: 'n0' }, allFit)).rejects.toMatchObject({
    code: 'BROKER_NOT_LEADER',
  })
  expect(transfers).toEqual(['n1'])
})

test('rejects with the reason if a change cannot start, and with RAFT_CHANGE_UNDERWAY if it times out', async () => {
  const group = setup(three)
  group.rejection = 'RAFT_WOULD_LOSE_QUORUM'
  await expect(group.members.change({ kind: 'remove', id: 'n1' }, allFit)).rejects.toMatchObject({
    code: 'RAFT_WOULD_LOSE_QUORUM',
  })
  await expect(group.members.change({ kind: 'promote', id: 'n9' }, allFit)).rejects.toMatchObject({
    code: 'RAFT_UNKNOWN_MEMBER',
  })
  await expect(group.members.change({ kind: 'add', id: 'n3', peerAddress: 'b:1' }, allFit)).rejects.toMatchObject({
    message: 'b:1 is the address of another member',
  })
  group.rejection = undefined
  const pending = group.members.change({ kind: 'remove', id: 'n1' }, allFit)
  group.setMembership(11, { ...three, voters: ['n0', 'n2'], outgoing: three.voters }, 1)
  const timedOut = expect(pending).rejects.toMatchObject({ code: 'RAFT_CHANGE_UNDERWAY' })
  group.clock.advance(2_000)
  await timedOut
  group.isReady = false
  await expect(group.members.change({ kind: 'remove', id: 'n1' }, allFit)).rejects.toMatchObject({
    code: 'BROKER_NOT_LEADER',
  })
})

/** The brokerIds that 1, 2 and 5 map to in a group with these voters. */
function mappedIds(voters: readonly string[]): readonly number[] {
  const { members } = setup({ voters, outgoing: [], learners: ['n9'] })
  return [1, 2, 5].map((suggestedId) => members.followerFor(suggestedId, allFit))
}

test('maps a suggested brokerId to an existing follower, even after the original nodes were replaced', () => {
  // n0 is the leader. A client directed to 1 also tries 2, which is n1.
  expect(mappedIds(['n0', 'n1', 'n2'])).toEqual([1, 2, 2])
  expect(mappedIds(['n0', 'n4', 'n7'])).toEqual([5, 5, 5])
  expect(mappedIds(['n0'])).toEqual([1, 2, 5])
})

test('warns once if dLegerPeers differs from the log, showing both', () => {
  const { warnings, setMembership } = setup(three)
  expect(warnings).toEqual([])
  const other = setup({ ...three, voters: ['n0', 'n1', 'n4'], addresses: { n4: 'e:1' } })
  other.setMembership(20, three)
  expect(other.warnings).toEqual([
    'dLegerPeers is n0-a:1;n1-b:1;n2-c:1 in the configuration file; using the membership from the log: n0-a:1;n1-b:1;n4-e:1',
  ])
  setMembership(21, three)
  expect(warnings).toEqual([])
})

test('warns once about an existing voter with an empty data directory, but not during bootstrap or for a new learner', () => {
  const group = setup(three)
  group.isSynced = false
  group.setMembership(0, three)
  group.setMembership(1, { ...three, clusterId: 'c', voters: ['n1', 'n2'], learners: ['n0'] })
  expect(group.warnings.filter((text) => text.includes('empty'))).toEqual([])
  group.setMembership(2, { ...three, clusterId: 'c' })
  group.setMembership(3, { ...three, clusterId: 'c' })
  expect(group.warnings.filter((text) => text.includes('its data directory was empty'))).toHaveLength(1)
  const synced = setup({ ...three, clusterId: 'c' })
  expect(synced.warnings).toEqual([])
})

test('under disk pressure, retains entries needed by a voter or an active learner', () => {
  const members = { ...three, learners: ['n3'] }
  const progress = { n1: { ...follower, match: 7 }, n3: { ...follower, match: 2 } }
  expect(minMatchIndex({ members, progress })).toBe(2)
  expect(minMatchIndex({ members, progress: { ...progress, n3: { ...progress.n3, lastContactMs: 60_000 } } })).toBe(7)
})

const retainedAfter = (lastContactMs: number, graceMs?: number): number => {
  const progress = { n1: { ...follower, match: 2, lastContactMs }, n2: { ...follower, match: 8 } }
  return minMatchIndex({ members: three, progress }, graceMs)
}

test('under disk pressure, waits only ten minutes for an unreachable voter', () => {
  expect([60_000, 599_000, 600_000].map((lastContactMs) => retainedAfter(lastContactMs))).toEqual([2, 2, 8])
  expect([29_000, 30_000].map((lastContactMs) => retainedAfter(lastContactMs, 30_000))).toEqual([2, 8])
})

test('a slave cannot be promoted, and keeps its id when its address changes', async () => {
  const pair: Membership = { voters: ['n0'], outgoing: [], learners: ['n1'], addresses: { n0: 'a:1', n1: 'b:1' } }
  const { members, requested, warnings } = setup(pair, true)
  await expect(members.change({ kind: 'promote', id: 'n1' }, allFit)).rejects.toThrow('slaves cannot vote')
  await members.change({ kind: 'move', id: 'n1', peerAddress: 'b:1' }, allFit)
  expect(requested).toEqual([])
  void members.change({ kind: 'move', id: 'n1', peerAddress: 'elsewhere:1' }, allFit).catch(() => undefined)
  expect(requested).toEqual([{ voters: ['n0'], learners: ['n1'], addresses: { n0: 'a:1', n1: 'elsewhere:1' } }])
  // Slaves are not listed in any configuration file, so there is nothing to compare.
  expect(warnings).toEqual([])
})

test('slaves can take over each other’s and their master’s addresses after a reassignment', async () => {
  const addresses = { n0: 'a:1', n1: 'b:1', n2: 'c:1' }
  const swapped: Membership = { voters: ['n0'], outgoing: [], learners: ['n1', 'n2'], addresses }
  const { members, requested, setMembership } = setup(swapped, true)
  const first = members.change({ kind: 'move', id: 'n1', peerAddress: 'c:1' }, allFit)
  setMembership(11, { ...swapped, addresses: { ...addresses, n1: 'c:1' } })
  await first
  const second = members.change({ kind: 'move', id: 'n2', peerAddress: 'a:1' }, allFit)
  setMembership(12, { ...swapped, addresses: { ...addresses, n1: 'c:1', n2: 'a:1' } })
  await second
  expect(requested.map((target) => target.addresses)).toEqual([
    { n0: 'a:1', n1: 'c:1', n2: 'c:1' },
    { n0: 'a:1', n1: 'c:1', n2: 'a:1' },
  ])
})
