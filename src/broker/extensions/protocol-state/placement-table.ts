/**
 * The cluster-wide table of placements: the holder of each, as far as that group has reported it, and the group that should hold it.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `report` | name, holder | records a holder with a higher epoch; creates the row |
 * | `target` | name, brokerName | sets the group that should hold it |
 * | `addShard` | name, brokerName | opens a shard, unless the group has a part in the placement or a limit is reached |
 * | `advanceShard` | name, id, state | moves a shard to a later state |
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable, unknownOperation } from '../../foundation/metadata/table-rows.ts'
import { Holder, Placement, PlacementName, type Shard, SHARD_ID_MAX, SHARDS_MAX } from './shapes.ts'

export const PLACEMENT_TABLE = 'placements'

export const placementCommands = {
  addShard: (brokerName: string): Command => ({ table: PLACEMENT_TABLE, op: 'addShard', args: ['mqtt', brokerName] }),
  advanceShard: (id: number, state: Shard['state'] | 'deleted'): Command => ({
    table: PLACEMENT_TABLE,
    op: 'advanceShard',
    args: ['mqtt', id, state],
  }),
  report: (name: PlacementName, holder: Holder): Command => ({
    table: PLACEMENT_TABLE,
    op: 'report',
    args: [name, holder],
  }),
  target: (name: PlacementName, brokerName: string): Command => ({
    table: PLACEMENT_TABLE,
    op: 'target',
    args: [name, brokerName],
  }),
}

export class PlacementTable extends RowTable<Placement> implements ReplicatedTable {
  readonly name = PLACEMENT_TABLE
  readonly budget = { exempt: 'it has one row for each placement' }
  readonly clusterWide = this.share()

  constructor() {
    super(
      { exempt: 'one row for each placement' },
      {
        decode(row, name) {
          assert(Placement(row), 'invalid placement %', name)
          return row
        },
      },
    )
  }

  get(name: PlacementName): Placement | undefined {
    return this.stored.get(name)
  }

  apply(op: string, [name, value, state]: readonly unknown[]): undefined {
    assert(PlacementName(name), '% must name a placement', op)
    const row = this.stored.get(name)
    if (op === 'addShard' || op === 'advanceShard') {
      if (row !== undefined)
        this.stored.set(name, op === 'addShard' ? withShard(row, String(value)) : withShardState(row, value, state))
      return undefined
    }
    if (op === 'target') {
      if (row !== undefined) this.stored.set(name, { ...row, target: String(value) })
      return undefined
    }
    if (op !== 'report') return unknownOperation(this.name, op)
    assert(Holder(value), 'report must have a holder')
    const { brokerName, epoch, origin } = value
    if (row === undefined) this.stored.set(name, { brokerName, epoch, origin, target: brokerName })
    else if (origin === row.origin && epoch > row.epoch) {
      // A shard becomes the holder only after the sessions were lost, and then nobody waits for its messages.
      const shards = row.shards && { shards: row.shards.filter((shard) => shard.brokerName !== brokerName) }
      this.stored.set(name, { ...row, brokerName, epoch, ...shards })
    }
    return undefined
  }
}

function withShard(row: Placement, brokerName: string): Placement {
  const { shards = [], lastShardId = 0 } = row
  const isUsed = [row, { brokerName: row.target }, ...shards].some((one) => one.brokerName === brokerName)
  if (isUsed || shards.length >= SHARDS_MAX || lastShardId >= SHARD_ID_MAX) return row
  const id = lastShardId + 1
  return { ...row, shards: [...shards, { id, brokerName, state: 'open' }], lastShardId: id }
}

function withShardState(row: Placement, id: unknown, state: unknown): Placement {
  const shards = (row.shards ?? []).flatMap((shard): Shard[] => {
    if (shard.id !== id) return [shard]
    if (state === 'deleted') return []
    return [state === 'consumed' || (state === 'closing' && shard.state === 'open') ? { ...shard, state } : shard]
  })
  return { ...row, shards }
}
