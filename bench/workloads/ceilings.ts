/** Derives the rate at which a cluster runs out of CPU from the CPU times of one group. */
import { median } from '../../src/tools/report/statistics.ts'
import type { CpuTimes } from './cpu-times.ts'

/** Microseconds of CPU time per message. */
export interface Costs {
  readonly leader: number
  /** Of each follower. */
  readonly follower: number
  readonly proxy: number
  readonly busiestThread: number
}

export interface Deployment {
  readonly hosts: number
  /** Of each host. */
  readonly cores: number
  readonly groups: number
  /** Of each group. */
  readonly replicas: number
}

export interface Ceiling {
  /** Messages per second, of all groups. */
  readonly rate: number
  readonly limit: 'thread' | 'cores'
}

/**
 * Every group gets the same load, and leaders and nodes are spread evenly. A thread cannot use more than one core, nor
 * a host more than its own. Proxies may run on whichever host has time left.
 */
export function ceilingOf(costs: Costs, { hosts, cores, groups, replicas }: Deployment): Ceiling {
  const { leader, follower, proxy, busiestThread } = costs
  const leaders = Math.ceil(groups / hosts)
  const followers = Math.ceil((groups * replicas) / hosts) - leaders
  const busiestHost = leaders * leader + followers * follower
  const meanHost = (groups * (leader + (replicas - 1) * follower + proxy)) / hosts
  const busiestCore = Math.max(busiestHost, meanHost) / cores
  return {
    rate: (groups * 1e6) / Math.max(busiestThread, busiestCore),
    limit: busiestThread >= busiestCore ? 'thread' : 'cores',
  }
}

/** The medians of the rounds, each multiplied by `factorOf`. Undefined if no round has CPU times. */
export function costsOf<T extends CpuTimes>(
  rounds: readonly T[],
  factorOf: (round: T) => number = () => 1,
): Costs | undefined {
  const measured = rounds.filter((one) => one.busiestThreadMicros !== undefined && Number.isFinite(factorOf(one)))
  if (measured.length === 0) return undefined
  const of = (key: Exclude<keyof CpuTimes, 'busiestThread'>): number =>
    median(measured.map((one) => (one[key] ?? 0) * factorOf(one)))
  return {
    leader: of('leaderMicros'),
    follower: of('followerMicros'),
    proxy: of('proxyMicros'),
    busiestThread: of('busiestThreadMicros'),
  }
}
