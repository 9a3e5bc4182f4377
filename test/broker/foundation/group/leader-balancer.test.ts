import { expect, test } from 'vitest'
import { type GroupHosts, LeaderBalancer } from '../../../../src/broker/foundation/group/leader-balancer.ts'
import { placeGroups } from '../../../../src/tools/init/placement.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { testTasks } from '../../../support/tasks.ts'

interface Group {
  readonly hosts: readonly string[]
  leader: number
  readonly options?: { readonly raftBalanceLeaders?: boolean; readonly preferredLeaderId?: string }
}

/** Groups with a balancer each, which all check at the same time. Name servers still list the hosts that are down. */
function cluster(groups: readonly Group[]) {
  const clock = new ManualClock()
  const state = { down: '', hasNameServer: true, lookups: 0, transfers: 0 }
  const table = (): GroupHosts =>
    new Map(
      groups.map(({ hosts, leader }, index) => [
        `g${index}`,
        new Map(hosts.map((host, at) => [at === leader ? 0 : at + 1, host])),
      ]),
    )
  const balancers = groups.map(
    (group, index) =>
      new LeaderBalancer(
        fakeDeps({
          tasks: testTasks({ clock }),
          options: {
            brokerName: `g${index}`,
            raftBalanceLeaders: undefined,
            preferredLeaderId: undefined,
            ...group.options,
          },
          brokerGroups: { size: groups.length },
          groupHosts() {
            state.lookups++
            return Promise.resolve(state.hasNameServer ? table() : undefined)
          },
          prefer(ids) {
            const to = ids.map((id) => Number(id.slice(1))).find((at) => group.hosts[at] !== state.down)
            if (to !== undefined) state.transfers++
            group.leader = to ?? group.leader
            return Promise.resolve()
          },
        }),
      ),
  )
  return {
    state,
    /** Returns the number of leaders on each host that has one, highest first. */
    async run(checks: number): Promise<number[]> {
      for (let check = 0; check < checks; check++) {
        clock.advance(5_000)
        for (let turn = 0; turn < 12; turn++) await Promise.resolve()
      }
      const ledAt = Map.groupBy(groups, ({ hosts, leader }) => hosts[leader])
      return Array.from(ledAt.values(), ({ length }) => length).sort((a, b) => b - a)
    },
    [Symbol.dispose]() {
      for (const balancer of balancers) balancer.close()
    },
  }
}

const placed = (hosts: string, groups: number): Group[] =>
  Array.from(placeGroups(hosts.split(''), groups, 3).values(), (members) => ({ hosts: members, leader: 0 }))

test.each([
  ['abc', 6, [2, 2, 2]],
  ['abcd', 5, [2, 1, 1, 1]],
  ['abcde', 5, [1, 1, 1, 1, 1]],
])('on the hosts %s, the leaders of %i groups spread evenly from any start, and stay', async (hosts, count, even) => {
  for (let start = 0; start < 3 ** count; start++) {
    const groups = placed(hosts, count).map((group, at) => ({ ...group, leader: Math.floor(start / 3 ** at) % 3 }))
    using running = cluster(groups)
    expect(await running.run(count), `start ${start}`).toEqual(even)
    const { transfers } = running.state
    await running.run(2)
    expect(running.state.transfers).toBe(transfers)
  }
})

test('the leaders spread over the hosts that remain after a failover, and return with the host', async () => {
  const groups = placed('abcde', 20)
  using running = cluster(groups)
  expect(await running.run(20)).toEqual([4, 4, 4, 4, 4])
  running.state.down = 'c'
  for (const group of groups) if (group.hosts[group.leader] === 'c') group.leader = group.leader === 0 ? 1 : 0
  expect(await running.run(150)).toEqual([5, 5, 5, 5])
  running.state.down = ''
  expect(await running.run(20)).toEqual([4, 4, 4, 4, 4])
})

test.each([{ raftBalanceLeaders: false }, { preferredLeaderId: 'n0' }])(
  'a group with %j stays, and does not hold up the others',
  async (options) => {
    for (const pinned of [0, 1, 2]) {
      const groups = placed('abc', 3).map((group, at) => (at === pinned ? { ...group, options } : group))
      using running = cluster(groups)
      expect(await running.run(8)).toEqual([1, 1, 1])
      expect([groups[pinned]?.leader, running.state.transfers]).toEqual([0, 2])
    }
  },
)

test('nothing moves without a name server, and a single group asks none', async () => {
  using several = cluster(placed('abc', 3))
  several.state.hasNameServer = false
  expect(await several.run(5)).toEqual([3])
  using single = cluster(placed('abc', 1))
  await single.run(5)
  expect(single.state.lookups).toBe(0)
})
