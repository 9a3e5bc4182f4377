/** What broker groups tell each other about the cluster-wide metadata. */
import { BrokerGroupState, MemberAddresses } from '../../../domain/contracts/cluster.ts'
import { arrayOf, type Guarded, isBoolean, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../api/fields.ts'

/** A point in the history of a cluster's metadata. */
export const Position = shape({
  /** Chosen when the cluster is founded. */
  clusterId: field.shortText,
  founder: field.name,
  /** Raised whenever the metadata group changes. The higher epoch prevails. */
  epoch: isCount,
  metadataGroup: field.name,
  /** Identifies the Raft log of the metadata group. A group that was restored or has lost its data has a new id. */
  logId: field.shortText,
  /** Raised by every change. 0 until a group has its first complete copy. */
  version: isCount,
  /**
   * Uniquely identifies the last change. `version` does not, because versions are used again after changes were lost.
   * Empty during a full copy.
   */
  stamp: field.shortText,
})
export type Position = Guarded<typeof Position>

export const GroupStatus = shape({
  /** Absent until the group has founded a cluster or begun to join one. */
  position: maybe(Position),
  logId: field.shortText,
  /** The group is the metadata group, and accepts cluster-wide changes. */
  isSource: isBoolean,
  /** The group has recently heard from a group with `isSource`. */
  hasSource: isBoolean,
  /** The group is alone in a cluster that was never changed, so it loses nothing by joining another cluster. */
  isPristine: isBoolean,
  isRemoved: isBoolean,
  /** The value of its option `metadataBrokerName`. */
  configuredSource: field.name,
})
export type GroupStatus = Guarded<typeof GroupStatus>

/** `id` is `table/key`. A deleted row has no `value`. */
export const SharedRow = shape({ id: isString, owner: isString, value: (_value): _value is unknown => true })
export type SharedRow = Guarded<typeof SharedRow>

/** What a group reports about itself. */
export const GroupAddresses = shape({
  members: MemberAddresses,
  nameServers: arrayOf(field.shortText, 256),
})
export type GroupAddresses = Guarded<typeof GroupAddresses>

export const BrokerGroupRow = shape({
  name: field.name,
  state: BrokerGroupState,
  /** Raised when a new group takes the name of a removed one. */
  generation: isCount,
  ...GroupAddresses.fields,
})
export type BrokerGroupRow = Guarded<typeof BrokerGroupRow>
