/**
 * The cluster-wide table of placements: the holder of each, as far as that group has reported it, and the group that
 * should hold it.
 */
import { Holder, Placement, PlacementName } from '../../../domain/contracts/placements.ts'
import {
  type Shard,
  shardProblem,
  withoutHoldersShard,
  withShard,
  withShardState,
} from '../../../old-formats/mqtt-shards.ts'
import { assert } from '../../../lib/assert.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../../foundation/common/commands.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { isString } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

export const PLACEMENT_TABLE = 'placements'

export const placementCommands = defineCommands(PLACEMENT_TABLE, {
  /** Records a holder with a higher epoch, or creates the row. */
  report: command({ name: PlacementName, holder: Holder }),
  /** Sets the group that should hold it. */
  target: command({ name: PlacementName, brokerName: isString }),
  /** Opens a shard. This command and the next are only in old logs. */
  addShard: command({ name: PlacementName, brokerName: isString }).from((brokerName: string) => ({
    name: 'mqtt',
    brokerName,
  })),
  /** Moves a shard to a later state. */
  advanceShard: command({ name: PlacementName, id: isAnyNumber, state: isString }).from(
    (id: number, state: Shard['state'] | 'deleted') => ({ name: 'mqtt', id, state }),
  ),
})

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

  unsupported(): Error | undefined {
    const problem = shardProblem(this.get('mqtt')?.shards)
    return problem === undefined ? undefined : brokerError('BROKER_UNSUPPORTED', problem)
  }

  readonly apply = commandHandlers(placementCommands, {
    report: ({ name, holder: { brokerName, epoch, origin } }) => {
      const row = this.stored.get(name)
      if (row === undefined) this.stored.set(name, { brokerName, epoch, origin, target: brokerName })
      else if (origin === row.origin && epoch > row.epoch) {
        this.stored.set(name, withoutHoldersShard({ ...row, brokerName, epoch }))
      }
    },
    target: ({ name, brokerName: target }) => this.#update(name, (row) => ({ ...row, target })),
    addShard: ({ name, brokerName }) => this.#update(name, (row) => withShard(row, brokerName)),
    advanceShard: ({ name, id, state }) => this.#update(name, (row) => withShardState(row, id, state)),
  })

  #update(name: PlacementName, change: (row: Placement) => Placement): void {
    const row = this.stored.get(name)
    if (row !== undefined) this.stored.set(name, change(row))
  }
}
