/** What `raftmq init` says about the capacity of a cluster, and the `ioThreads` that it gives the nodes. */
import { commandText } from '../../lib/command-word.ts'
import { capacityOf, GROUPS_MAX, proposedGroups } from './capacity.ts'
import { addedReplicas, defaultReplicas, emptiestHosts } from './placement.ts'

export interface SizingRequest {
  readonly out: string
  readonly cores?: number | undefined
  readonly replicas?: number | undefined
  /** The cluster has not been written, so it can still be planned with other groups. */
  readonly dryRun?: boolean | undefined
}

export interface Sizing {
  readonly lines: readonly string[]
  /** For the JSON output. */
  readonly details: object
  /** By group. One that has its hosts to itself keeps the default. */
  readonly ioThreads: ReadonlyMap<string, number>
}

const mostOnOneHost = (occupied: readonly string[]): number =>
  Math.max(
    ...Map.groupBy(occupied, (host) => host)
      .values()
      .map(({ length }) => length),
  )
const rateText = (rate: number): string => `${rate.toLocaleString('en-US')} messages/s`

/** `groups` has the hosts of each group, by its name. */
export function sizingOf(groups: ReadonlyMap<string, readonly string[]>, request: SizingRequest): Sizing {
  const { out, cores, dryRun: isNew = false } = request
  const occupied = [...groups.values()].flat()
  const isShared = (host: string): boolean => occupied.indexOf(host) !== occupied.lastIndexOf(host)
  const sharing = [...groups].flatMap(([name, members]) => (members.some(isShared) ? name : []))
  if (cores === undefined) {
    const remedy = isNew
      ? 'add --cores N'
      : `run "${commandText(['raftmq', 'init', '--update', '--out', out, '--cores', 'N'])}"`
    const lines =
      sharing.length === 0 ? [] : [`Several nodes share a host. To fit their threads to its N cores, ${remedy}.`]
    return { lines, details: {}, ioThreads: new Map() }
  }
  const hosts = [...new Set(occupied)]
  const replicas = Math.min(...groups.values().map(({ length }) => length))
  const present = { hosts: hosts.length, cores, replicas }
  const { plannedRate, ioThreads } = capacityOf(present, groups.size, mostOnOneHost(occupied))
  const grown = {
    ...present,
    replicas: isNew
      ? (request.replicas ?? defaultReplicas(hosts.length, GROUPS_MAX))
      : addedReplicas(replicas, groups.size),
  }
  const proposed = proposedGroups(grown)
  const filled = isNew ? [] : [...occupied]
  for (let count = isNew ? 0 : groups.size; count < proposed; count++) {
    filled.push(...emptiestHosts(hosts, filled, grown.replicas))
  }
  const proposedRate = capacityOf(grown, proposed, mostOnOneHost(filled)).plannedRate
  const isBetter = proposed > groups.size && proposedRate > plannedRate
  const toGrow = isNew
    ? `pass --groups ${proposed}`
    : `add each with "${commandText(['raftmq', 'init', '--out', out, '--add-group', 'NAME', '--cores', String(cores)])}"`
  return {
    lines: [
      `With ${groups.size} group${groups.size === 1 ? '' : 's'}, plan for ${rateText(plannedRate)} of 1 KiB from remoting clients (docs/operations/sizing.md).`,
      ...(isBetter ? [`${proposed} groups would use all cores, for ${rateText(proposedRate)}: ${toGrow}.`] : []),
      ...(sharing.length > 0 ? [`Nodes that share a host get ioThreads=${ioThreads}, from their next start.`] : []),
    ],
    details: { plannedRate, ...(isBetter && { proposal: { groups: proposed, plannedRate: proposedRate } }) },
    ioThreads: new Map(sharing.map((name) => [name, ioThreads])),
  }
}
