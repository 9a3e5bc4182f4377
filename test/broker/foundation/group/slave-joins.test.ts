import { expect, test } from 'vitest'
import type { MemberList } from '../../../../src/broker/foundation/group/members.ts'
import { SlaveJoins } from '../../../../src/broker/foundation/group/slave-joins.ts'
import type { MemberRow } from '../../../../src/domain/contracts/nodes.ts'
import { raftErrors } from '../../../../src/raft/protocol/errors.ts'
import type { MemberChange } from '../../../../src/raft/membership/member-change.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const row = (id: string, peerAddress: string, role: MemberRow['role'] = 'learner'): MemberRow => ({
  id,
  role,
  peerAddress,
  isLeader: role === 'voter',
  isSynced: true,
  matchIndex: 1,
  lagEntries: 0,
  lastContactMs: 0,
})

interface Fixture {
  readonly clock: ManualClock
  readonly joins: SlaveJoins
  readonly changes: MemberChange[]
  list: MemberList
  /** Changes take effect, but their callers time out. */
  timesOut: boolean
}

/** A master with `slaves`. Membership changes take effect immediately. */
function fixture(slaves: readonly MemberRow[], removed: readonly string[] = [], isMaster = true): Fixture {
  const changes: MemberChange[] = []
  const clock = new ManualClock()
  const fixture: Fixture = {
    clock,
    list: { term: 1, isChanging: false, members: [row('n0', 'm:1', 'voter'), ...slaves], removed },
    changes,
    timesOut: false,
    joins: new SlaveJoins(
      fakeDeps({
        clusterId: () => 'c',
        isMaster,
        clock,
        members: {
          list: () => fixture.list,
          change(change) {
            changes.push(change)
            if (change.kind === 'add' && fixture.list.members.length === 15) {
              return Promise.reject(raftErrors.create('RAFT_TOO_MANY_MEMBERS', 'the group is full'))
            }
            const others = fixture.list.members.filter(({ id }) => id !== change.id)
            const removedNow = change.kind === 'remove' ? [change.id] : []
            const added = 'peerAddress' in change ? [row(change.id, change.peerAddress)] : []
            const removed = [...fixture.list.removed, ...removedNow]
            fixture.list = { ...fixture.list, members: [...others, ...added], removed }
            return fixture.timesOut
              ? Promise.reject(raftErrors.create('RAFT_CHANGE_UNDERWAY', 'late'))
              : Promise.resolve()
          },
        },
      }),
    ),
  }
  return fixture
}

const empty = { id: undefined, clusterId: undefined }

test('adds an empty slave as a learner with a never-used id', async () => {
  const { joins, changes } = fixture([row('n1', 's:1')], ['n4'])
  expect(await joins.join({ ...empty, peerAddress: 't:1' })).toBe('n5')
  expect(changes).toEqual([{ kind: 'add', id: 'n5', peerAddress: 't:1' }])
})

test('replaces the previous learner when a wiped slave rejoins, and assigns a new id', async () => {
  const { joins, list } = fixture([row('n1', 's:1'), row('n2', 't:1')])
  expect(list.members).toHaveLength(3)
  expect(await joins.join({ ...empty, peerAddress: 's:1' })).toBe('n3')
  expect(await joins.join({ ...empty, peerAddress: 's:1' })).toBe('n4')
})

test('backs off id assignment for a crash-looping slave, and resets the backoff after a quiet period', async () => {
  const { joins, clock, changes } = fixture([])
  const assignedAt: number[] = []
  for (let second = 0; second < 70; second++) {
    await joins.join({ ...empty, peerAddress: 's:1' }).then(
      () => assignedAt.push(second),
      (error: unknown) => expect(error).toMatchObject({ code: 'BROKER_BUSY' }),
    )
    clock.advance(1_000)
  }
  expect(assignedAt).toEqual([0, 1, 2, 4, 8, 16, 32, 64])
  expect(changes).toHaveLength(15)
  clock.advance(200_000)
  for (const id of ['n9', 'n10']) expect(await joins.join({ ...empty, peerAddress: 's:1' })).toBe(id)
})

test('assigns distinct ids to two empty slaves that join concurrently', async () => {
  const { joins } = fixture([])
  const ids = await Promise.all(['s:1', 't:1'].map((peerAddress) => joins.join({ ...empty, peerAddress })))
  expect(ids).toEqual(['n1', 'n2'])
})

test('returns the same id to a slave that retries after a timeout, until it has replicated something', async () => {
  const at = fixture([])
  const join = (): Promise<string> => at.joins.join({ ...empty, peerAddress: 's:1' })
  at.timesOut = true
  await expect(join()).rejects.toMatchObject({ code: 'RAFT_CHANGE_UNDERWAY' })
  at.timesOut = false
  at.list = { ...at.list, members: at.list.members.map((each) => ({ ...each, matchIndex: 0 })) }
  expect([await join(), await join()]).toEqual(['n1', 'n2'])
})

test('keeps the id of a known slave and updates its address', async () => {
  const { joins, changes } = fixture([row('n1', 's:1')])
  expect(await joins.join({ id: 'n1', clusterId: 'c', peerAddress: 'new:1' })).toBe('n1')
  expect(changes).toEqual([{ kind: 'move', id: 'n1', peerAddress: 'new:1' }])
})

test('rejects a removed slave, a slave of another cluster, and any slave of a Raft group', async () => {
  const { joins } = fixture([], ['n1'])
  await expect(joins.join({ id: 'n1', clusterId: 'c', peerAddress: 's:1' })).rejects.toMatchObject({
    code: 'BROKER_REMOVED',
  })
  await expect(joins.join({ id: 'n2', clusterId: 'other', peerAddress: 's:1' })).rejects.toMatchObject({
    code: 'BROKER_REJECTED',
    message: "the slave's log belongs to cluster other, but the master's cluster is c",
  })
  const group = fixture([], [], false)
  await expect(group.joins.join({ ...empty, peerAddress: 's:1' })).rejects.toThrow('raftmq member add')
})

test('evicts the longest-unreachable slave from a full group, but none seen in the last ten minutes', async () => {
  const lastContact = new Map([
    ['n4', 700_000],
    ['n9', 900_000],
  ])
  const slaves = Array.from({ length: 14 }, (_, at) => row(`n${at + 1}`, `s${at}:1`))
  const { joins, changes } = fixture(
    slaves.map((slave) => ({ ...slave, lastContactMs: lastContact.get(slave.id) ?? 600_000 })),
  )
  expect(await joins.join({ ...empty, peerAddress: 't:1' })).toBe('n15')
  expect(changes.slice(1)).toEqual([
    { kind: 'remove', id: 'n9' },
    { kind: 'add', id: 'n15', peerAddress: 't:1' },
  ])
  expect(await joins.join({ ...empty, peerAddress: 'u:1' })).toBe('n16')
  await expect(joins.join({ ...empty, peerAddress: 'v:1' })).rejects.toMatchObject({ code: 'RAFT_TOO_MANY_MEMBERS' })
})
