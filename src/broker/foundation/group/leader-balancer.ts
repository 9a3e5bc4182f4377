/**
 * Spreads the leaders of groups that share hosts (`raftBalanceLeaders`). There is no coordinator. Every leader reads
 * the same table from a name server and derives the same list of moves, of which only the first is made. If its group
 * does not move, for example because it has a preferred leader or its target is down, the next one gets its turn.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Base } from '../base/base.ts'
import type { BrokerGroups } from '../cluster/broker-groups.ts'
import type { PeriodicTask } from '../tasks/tasks.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'

/** By group name: broker id → host. Id 0 is the leader, and id N is node `n<N-1>`. */
export type GroupHosts = ReadonlyMap<string, ReadonlyMap<number, string>>

export interface LeaderBalancerDeps extends Base {
  readonly brokerGroups: BrokerGroups
  /** Undefined if no name server responds. Never rejects. */
  readonly groupHosts: () => Promise<GroupHosts | undefined>
  /** Transfers leadership to the first of these nodes that is caught up. */
  readonly prefer: (nodeIds: readonly string[]) => Promise<void>
}

interface Move {
  readonly group: string
  /** The nodes that should lead it instead, best first. */
  readonly to: readonly string[]
}

const PERIOD_MS = 5_000
/** The leaders do not check at the same time, so one period may end before the group ahead has finished its move. */
const CHECKS_PER_TURN = 2

export class LeaderBalancer {
  readonly #deps: LeaderBalancerDeps
  readonly #task: PeriodicTask
  #moves: readonly Move[] = []
  /** How many checks in a row have found `#moves` again. */
  #idleChecks = 0

  constructor(deps: LeaderBalancerDeps) {
    this.#deps = deps
    this.#task = deps.tasks.every({ name: 'leader-balancing', periodMs: PERIOD_MS, isLeaderOnly: true }, () =>
      this.#check(),
    )
  }

  close(): void {
    this.#task.close()
  }

  async #check(): Promise<void> {
    const { options, brokerGroups, groupHosts, prefer } = this.#deps
    if (!(options.raftBalanceLeaders ?? (brokerGroups.size > 1 && options.preferredLeaderId === undefined))) return
    const groups = await groupHosts()
    if (groups === undefined || !this.#task.isActive) return
    const moves = leaderMoves(groups)
    this.#idleChecks = isDeepStrictEqual(moves, this.#moves) ? this.#idleChecks + 1 : 0
    this.#moves = moves
    const due = moves.slice(0, 1 + Math.floor(this.#idleChecks / CHECKS_PER_TURN))
    const own = due.find(({ group }) => group === options.brokerName)
    if (own !== undefined) await prefer(own.to)
  }
}

/**
 * The moves that bring the leaders closer to an even spread, best first. A host should pass a leader to one that has at
 * least two fewer. If it leads no group with a member there, the hosts on a shortest path between them pass one on,
 * the last one first. So no move widens the spread, even if the others never follow.
 */
function leaderMoves(groups: GroupHosts): Move[] {
  const led = [...groups.keys()].sort().flatMap((group) => {
    const members = [...(groups.get(group) ?? [])]
    const host = groups.get(group)?.get(LEADER_ID)
    return host === undefined ? [] : { group, host, members }
  })
  const ledAt = Map.groupBy(led, ({ host }) => host)
  const countAt = (host: string): number => ledAt.get(host)?.length ?? 0
  /** The number of moves by which each host can get a leader from one that has more than `count`. */
  const distancesAbove = (count: number): ReadonlyMap<string, number> => {
    const distances = new Map([...ledAt.keys()].filter((host) => countAt(host) > count).map((host) => [host, 0]))
    for (const [host, distance] of distances) {
      for (const [, next] of ledAt.get(host)?.flatMap(({ members }) => members) ?? []) {
        distances.getOrInsert(next, distance + 1)
      }
    }
    return distances
  }
  const distancesByCount = new Map<number, ReadonlyMap<string, number>>()
  const steps = led.flatMap(({ group, host, members }) =>
    members.flatMap(([brokerId, target]) => {
      const gain = countAt(host) - countAt(target)
      if (gain < 1) return []
      const distances = distancesByCount.getOrInsertComputed(countAt(target) + 1, distancesAbove)
      const distance = distances.get(host)
      return distance !== undefined && distances.get(target) === distance + 1 ? { group, brokerId, gain, distance } : []
    }),
  )
  const ranked = steps.toSorted((a, b) => a.distance - b.distance || b.gain - a.gain)
  return Array.from(
    Map.groupBy(ranked, ({ group }) => group),
    ([group, own]) => ({ group, to: own.map(({ brokerId }) => `n${brokerId - 1}`) }),
  )
}
