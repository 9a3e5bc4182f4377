/** Decides whether a group without metadata joins a cluster, founds one or waits. */
import type { Statuses } from './group-contacts.ts'
import { comparePositions } from './metadata-copier.ts'
import type { GroupStatus, Position } from './shapes.ts'

/** A group that has a complete copy of a cluster's metadata. */
export interface Holder {
  readonly name: string
  readonly status: GroupStatus
  readonly position: Position
}

/** The newest first. */
export function holdersIn(statuses: Statuses): Holder[] {
  return [...statuses]
    .flatMap(([name, status]) => (status.position?.stamp ? { name, status, position: status.position } : []))
    .sort((a, b) => Number(b.status.isSource) - Number(a.status.isSource))
    .sort((a, b) => comparePositions(b.position, a.position))
}

export interface Surroundings {
  readonly ownName: string
  /** The value of `metadataBrokerName`. */
  readonly configuredSource: string
  /** The cluster that this group has already begun to copy. */
  readonly clusterId: string | undefined
  readonly statuses: Statuses
  /** Why each registered group, other than a stock broker, has not responded. */
  readonly silent: ReadonlyMap<string, string>
  /** The name servers have been reachable for long enough to list every running group. */
  readonly isListingSettled: boolean
  /** The silent groups count as down. */
  readonly isWaitOver?: boolean
}

export type Decision =
  | { readonly kind: 'join'; readonly holder: Holder }
  | { readonly kind: 'found' }
  | { readonly kind: 'wait'; readonly reason: string }

const wait = (reason: string): Decision => ({ kind: 'wait', reason })

export function decide({ ownName, configuredSource, clusterId, statuses, silent, ...rest }: Surroundings): Decision {
  const holders = holdersIn(statuses).filter(({ status }) => !status.isRemoved)
  const wanted =
    clusterId ??
    holders.find(({ name }) => name === configuredSource)?.position.clusterId ??
    holders.find(({ status }) => !status.isPristine)?.position.clusterId
  const holder = holders.find(({ position }) => position.clusterId === wanted) ?? holders[0]
  if (holder !== undefined) return { kind: 'join', holder }
  if (clusterId !== undefined) return wait('no group of its cluster is reachable')
  if (configuredSource === ownName) return { kind: 'found' }
  if (configuredSource !== '') {
    return wait(`${configuredSource} (metadataBrokerName) ${silent.get(configuredSource) ?? 'has no cluster yet'}`)
  }
  const remedy = `to found a cluster anyway, set metadataBrokerName=${ownName}`
  if (!rest.isListingSettled) return wait(`the name servers have not listed the running groups yet; ${remedy}`)
  if (rest.isWaitOver !== true) for (const [name, reason] of silent) return wait(`${name} ${reason}; ${remedy}`)
  for (const [name, other] of statuses) {
    const founder = other.position?.metadataGroup ?? (other.configuredSource || (name < ownName ? name : ownName))
    if (founder !== ownName && !other.isRemoved) return wait(`${founder} is expected to found the cluster; ${remedy}`)
  }
  return { kind: 'found' }
}
