/** Which hosts get the nodes of a group. */

export const MEMBERS_MAX = 7
const DEFAULT_REPLICAS = 3

/** To name several hosts for a single group is to ask for a replica on each. */
export const defaultReplicas = (hosts: number, groups: number): number =>
  groups === 1 && hosts <= MEMBERS_MAX ? hosts : Math.min(hosts, DEFAULT_REPLICAS)

/** An added group is like `model`, one of `groups`. A single group's size says nothing, because it takes every host. */
export const addedReplicas = (model: number, groups: number): number =>
  groups === 1 ? Math.min(model, DEFAULT_REPLICAS) : model

/** The `replicas` hosts with the fewest nodes, in the order of `hosts`. `occupied` names the host of each node. */
export function emptiestHosts(hosts: readonly string[], occupied: readonly string[], replicas: number): string[] {
  const nodesAt = (host: string): number => occupied.filter((other) => other === host).length
  const chosen = hosts.toSorted((a, b) => nodesAt(a) - nodesAt(b)).slice(0, replicas)
  return hosts.filter((host) => chosen.includes(host))
}

/** The hosts of each group of a new cluster. The numbers of nodes on two hosts differ by at most one. */
export function placeGroups(hosts: readonly string[], groups: number, replicas: number): Map<string, string[]> {
  const placed = new Map<string, string[]>()
  for (let index = 0; index < groups; index++) {
    placed.set(
      `broker-${String.fromCodePoint(97 + index)}`,
      emptiestHosts(hosts, [...placed.values()].flat(), replicas),
    )
  }
  return placed
}
