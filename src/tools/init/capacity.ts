/**
 * How many groups use a set of hosts, and what rate they carry (docs/operations/sizing.md). The Helm chart has the same
 * model in `_sizing.tpl`.
 */
import { defaultIoThreads } from '../../process/io-thread-count.ts'

/**
 * CPU time per message of 1 KiB with one consumer group, for 64 remoting senders with TLS and ACLs: the medians of
 * `cores.json` and `sizing.json` in bench/results together, to two digits. The first is measured with I/O threads, and
 * the others without, as when groups fill their hosts. After a change, `npm test -- test/docs/sizing -u` copies it to
 * the chart and the guide.
 */
export const MESSAGE_COST_US = { leaderMainThread: 120, leader: 190, follower: 41 } as const

/** Their default names end with a letter. */
export const GROUPS_MAX = 26
/** The rest absorbs bursts and failovers. */
const PLANNED_SHARE = 0.5

export interface Hosts {
  readonly hosts: number
  /** Of each host. */
  readonly cores: number
  readonly replicas: number
}

export interface Capacity {
  /** Messages per second in all groups together, to two digits. */
  readonly plannedRate: number
  /** For each node, so that the threads of a host's leaders fill the cores that its followers leave. */
  readonly ioThreads: number
}

/** `nodes` is the number on the fullest host, which limits all groups because they get equal shares of a topic. */
export function capacityOf(
  { hosts, cores, replicas }: Hosts,
  groups: number,
  nodes = Math.ceil((groups * replicas) / hosts),
): Capacity {
  const { leaderMainThread, leader, follower } = MESSAGE_COST_US
  const leaders = Math.ceil(nodes / replicas)
  const hostUs = leaders * leader + (nodes - leaders) * follower
  const leaderCores = Math.round((cores * leader) / hostUs)
  const ioThreads = Math.max(0, Math.min(leaderCores - 1, defaultIoThreads(cores, Infinity)))
  const threadUs = ioThreads === 0 ? leader : Math.max(leaderMainThread, (leader - leaderMainThread) / ioThreads)
  const rate = (PLANNED_SHARE * groups * 1e6) / Math.max(threadUs, hostUs / cores)
  return { plannedRate: Number(Math.round(rate).toPrecision(2)), ioThreads }
}

/** The same number for each host to lead, such that the cores are about used up when every leader is saturated. */
export function proposedGroups({ hosts, cores, replicas }: Hosts): number {
  const { leaderMainThread, leader, follower } = MESSAGE_COST_US
  const leaders = Math.round((cores * leaderMainThread) / (leader + (replicas - 1) * follower))
  return hosts * Math.max(1, Math.min(leaders, Math.floor(GROUPS_MAX / hosts)))
}
