import { expect, test } from 'vitest'
import type { MemberList, MemberRow } from '../../../src/broker/cluster/members.ts'
import { SlaveJoins } from '../../../src/broker/cluster/slave-joins.ts'
import { raftErrors } from '../../../src/raft/protocol/errors.ts'
import type { MemberChange } from '../../../src/raft/membership/member-change.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const row = (id: string, place: string, role: MemberRow['role'] = 'learner'): MemberRow => ({
  id,
  role,
  place,
  isLeader: role === 'voter',
  isFilled: true,
  matchIndex: 1,
  lagEntries: 0,
  lastContactMs: 0,
})

interface World {
  readonly clock: ManualClock
  readonly joins: SlaveJoins
  readonly changes: MemberChange[]
  list: MemberList
  /** Changes are made, and do not end in time. */
  isLate: boolean
}

/** A master with `slaves`, whose changes take effect at once. */
function world(slaves: readonly MemberRow[], removed: readonly string[] = [], isMaster = true): World {
  const changes: MemberChange[] = []
  const clock = new ManualClock()
  const world: World = {
    clock,
    list: { term: 1, isChanging: false, members: [row('n0', 'm:1', 'voter'), ...slaves], removed },
    changes,
    isLate: false,
    joins: new SlaveJoins({
      clusterId: () => 'c',
      isMaster,
      clock,
      members: {
        list: () => world.list,
        change(change) {
          changes.push(change)
          if (change.kind === 'add' && world.list.members.length === 15) {
            return Promise.reject(raftErrors.create('RAFT_TOO_MANY_MEMBERS', 'no room'))
          }
          const others = world.list.members.filter(({ id }) => id !== change.id)
          const gone = change.kind === 'remove' ? [change.id] : []
          const come = 'place' in change ? [row(change.id, change.place)] : []
          const removed = [...world.list.removed, ...gone]
          world.list = { ...world.list, members: [...others, ...come], removed }
          return world.isLate ? Promise.reject(raftErrors.create('RAFT_CHANGE_UNDERWAY', 'late')) : Promise.resolve()
        },
      },
    }),
  }
  return world
}

const empty = { id: undefined, clusterId: undefined }

test('an empty slave becomes a learner under an id that nobody ever had', async () => {
  const { joins, changes } = world([row('n1', 's:1')], ['n4'])
  expect(await joins.join({ ...empty, place: 't:1' })).toBe('n5')
  expect(changes).toEqual([{ kind: 'add', id: 'n5', place: 't:1' }])
})

test('a slave whose disk was wiped takes the place of the learner it was, under a new id', async () => {
  const { joins, list } = world([row('n1', 's:1'), row('n2', 't:1')])
  expect(list.members).toHaveLength(3)
  expect(await joins.join({ ...empty, place: 's:1' })).toBe('n3')
  expect(await joins.join({ ...empty, place: 's:1' })).toBe('n4')
})

test('a slave that crashes at each start and loses its disk is given ids ever more seldom, and at once after a calm while', async () => {
  const { joins, clock, changes } = world([])
  const givenMs: number[] = []
  for (let second = 0; second < 70; second++) {
    await joins.join({ ...empty, place: 's:1' }).then(
      () => givenMs.push(second),
      (error: unknown) => expect(error).toMatchObject({ code: 'BROKER_BUSY' }),
    )
    clock.advance(1_000)
  }
  expect(givenMs).toEqual([0, 1, 2, 4, 8, 16, 32, 64])
  expect(changes).toHaveLength(15)
  clock.advance(200_000)
  for (const id of ['n9', 'n10']) expect(await joins.join({ ...empty, place: 's:1' })).toBe(id)
})

test('two empty slaves that come at once get an id each', async () => {
  const { joins } = world([])
  const ids = await Promise.all(['s:1', 't:1'].map((place) => joins.join({ ...empty, place })))
  expect(ids).toEqual(['n1', 'n2'])
})

test('a slave whose id came too late, as where disks are slow, asks again and has that one, until it was heard', async () => {
  const at = world([])
  const ask = (): Promise<string> => at.joins.join({ ...empty, place: 's:1' })
  at.isLate = true
  await expect(ask()).rejects.toMatchObject({ code: 'RAFT_CHANGE_UNDERWAY' })
  at.isLate = false
  at.list = { ...at.list, members: at.list.members.map((each) => ({ ...each, matchIndex: 0 })) }
  expect([await ask(), await ask()]).toEqual(['n1', 'n2'])
})

test('a slave that knows its id keeps it, and is reached where it is now', async () => {
  const { joins, changes } = world([row('n1', 's:1')])
  expect(await joins.join({ id: 'n1', clusterId: 'c', place: 'new:1' })).toBe('n1')
  expect(changes).toEqual([{ kind: 'move', id: 'n1', place: 'new:1' }])
})

test('a slave that was removed, that holds another master’s log, or comes to a group that votes is refused', async () => {
  const { joins } = world([], ['n1'])
  await expect(joins.join({ id: 'n1', clusterId: 'c', place: 's:1' })).rejects.toMatchObject({ code: 'BROKER_REMOVED' })
  await expect(joins.join({ id: 'n2', clusterId: 'other', place: 's:1' })).rejects.toMatchObject({
    code: 'BROKER_REFUSED',
    message: 'the slave holds a log of cluster other, this is c',
  })
  const group = world([], [], false)
  await expect(group.joins.join({ ...empty, place: 's:1' })).rejects.toThrow('raftmq member add')
})

test('a slave that comes to a full group takes the place of who was away for longest, of nobody within ten minutes', async () => {
  const away = new Map([
    ['n4', 700_000],
    ['n9', 900_000],
  ])
  const slaves = Array.from({ length: 14 }, (_, at) => row(`n${at + 1}`, `s${at}:1`))
  const { joins, changes } = world(slaves.map((slave) => ({ ...slave, lastContactMs: away.get(slave.id) ?? 600_000 })))
  expect(await joins.join({ ...empty, place: 't:1' })).toBe('n15')
  expect(changes.slice(1)).toEqual([
    { kind: 'remove', id: 'n9' },
    { kind: 'add', id: 'n15', place: 't:1' },
  ])
  expect(await joins.join({ ...empty, place: 'u:1' })).toBe('n16')
  await expect(joins.join({ ...empty, place: 'v:1' })).rejects.toMatchObject({ code: 'RAFT_TOO_MANY_MEMBERS' })
})
