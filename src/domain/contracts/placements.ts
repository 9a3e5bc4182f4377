/** Placements: which broker group holds the state that exists once in a cluster. */
import { arrayOf, type Guarded, isCount, isString, literal, maybe, shape } from '../../lib/guards.ts'
import { defineContracts, noFields, none } from './contract.ts'
import * as field from './fields.ts'

export const PLACEMENT_NAMES = ['mqtt', 'jms'] as const
export const PlacementName = literal(...PLACEMENT_NAMES)
export type PlacementName = Guarded<typeof PlacementName>

/**
 * The group that holds a placement. `epoch` increases with each move, so the record with the higher epoch is the more
 * recent. `origin` is the first holder. Records with different origins come from clusters that were founded separately
 * and merged later, and their epochs cannot be compared.
 */
export const Holder = shape({ brokerName: isString, epoch: isCount, origin: isString })
export type Holder = Guarded<typeof Holder>

/** Only the data of feature levels 1 and 2 has one (`old-formats/mqtt-shards.ts`). */
const Shard = shape({ id: isCount, brokerName: isString, state: literal('open', 'closing', 'consumed') })

/**
 * The cluster-wide row of a placement. `target` is the group that should hold it; if that is not the holder, a move is
 * pending. Only `mqtt` has shards.
 */
export const Placement = shape({
  ...Holder.fields,
  target: isString,
  shards: maybe(arrayOf(Shard)),
  lastShardId: maybe(isCount),
})
export type Placement = Guarded<typeof Placement>

/**
 * The role of one group in a placement. A move takes its source through `copying`, `sealed`, `released`, `discarding`
 * and `vacant`, and its target through `receiving` to `held`.
 *
 * | State | Meaning |
 * | --- | --- |
 * | `held` | It serves the state. |
 * | `copying` | It serves the state, and copies the messages to the target. |
 * | `sealed` | It refuses changes, and copies the rest. It may still give up the move. |
 * | `released` | The target has everything and is the holder, but may not know yet. |
 * | `receiving` | It has a part of a copy. |
 * | `discarding` | It deletes what it has. |
 * | `vacant` | It has nothing. |
 */
const HoldingState = literal('held', 'copying', 'sealed', 'released', 'receiving', 'discarding', 'vacant')
export type HoldingState = Guarded<typeof HoldingState>

/** A placement as one group sees it. `problem` is why the last step of a move failed there. */
const PlacementStatus = shape({
  name: PlacementName,
  ...Placement.fields,
  state: HoldingState,
  problem: maybe(isString),
})
export type PlacementStatus = Guarded<typeof PlacementStatus>

export const placementContracts = defineContracts({
  /** Names the group that should hold a placement. The leaders then move it. */
  place: {
    request: shape({ name: PlacementName, brokerName: field.name }),
    result: none,
  },
  listPlacements: {
    request: noFields,
    result: shape({ placements: arrayOf(PlacementStatus) }),
  },
})
