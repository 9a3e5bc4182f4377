/**
 * Spreads the leaders of groups that share hosts (`raftBalanceLeaders`). There is no coordinator. Every leader reads
 * the same table from a name server and applies the same rule, which selects at most one leader per host to move.
 */
import type { Base } from '../base/base.ts'
import type { PeriodicTask } from '../tasks/tasks.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'

/** By group name: broker id → host. Id 0 is the leader, and id N is node `n<N-1>`. */
export type GroupHosts = ReadonlyMap<string, ReadonlyMap<number, string>>

export interface LeaderBalancerDeps extends Base {
  /** Undefined if no name server responds. Never rejects. */
  readonly groupHosts: () => Promise<GroupHosts | undefined>
  /** Transfers leadership to the first of these nodes that is caught up. */
  readonly prefer: (nodeIds: readonly string[]) => Promise<void>
}

const PERIOD_MS = 5_000

export class LeaderBalancer {
  readonly #deps: LeaderBalancerDeps
  readonly #task: PeriodicTask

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
    const { options, groupHosts, prefer } = this.#deps
    if (!options.raftBalanceLeaders) return
    const groups = await groupHosts()
    if (groups !== undefined && this.#task.isActive) await prefer(betterLeaders(options.brokerName, groups))
  }
}

/**
 * The nodes to which the leader of `brokerName` should move, best first. The target's host must have at least two
 * leaders fewer than the current host, so that a move always reduces the imbalance: 3 and 1 become 2 and 2.
 */
export function betterLeaders(brokerName: string, groups: GroupHosts): readonly string[] {
  const leaderHostOf = (name: string): string | undefined => groups.get(name)?.get(LEADER_ID)
  const leadersAt = new Map<string | undefined, readonly string[]>()
  for (const name of [...groups.keys()].sort()) {
    leadersAt.set(leaderHostOf(name), [...(leadersAt.get(leaderHostOf(name)) ?? []), name])
  }
  const countAt = (host: string): number => leadersAt.get(host)?.length ?? 0
  const ownHost = leaderHostOf(brokerName)
  if (ownHost === undefined) return []
  const targetsOf = (name: string): readonly string[] =>
    [...(groups.get(name) ?? [])]
      .filter(([, host]) => countAt(host) + 2 <= countAt(ownHost))
      .sort(([a, hostA], [b, hostB]) => countAt(hostA) - countAt(hostB) || a - b)
      .map(([brokerId]) => `n${brokerId - 1}`)
  const moving = leadersAt.get(ownHost)?.findLast((name) => targetsOf(name).length > 0)
  return moving === brokerName ? targetsOf(brokerName) : []
}
