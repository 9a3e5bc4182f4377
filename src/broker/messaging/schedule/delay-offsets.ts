/** The replicated table of delivery progress per delay level (RocketMQ delayOffset.json). */
import { assert } from '../../../lib/assert.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

const EXEMPTION = { exempt: 'it has one row for each configured delay level' }

export const delayCommands = defineCommands('delayOffsets', {
  /** It is in the same entry as the messages that it delivers. */
  advance: command({ level: isAnyNumber, nextQueueOffset: isAnyNumber }),
})

export class DelayOffsets extends RowTable<number> implements ReplicatedTable {
  readonly name = delayCommands.advance.table
  readonly budget = EXEMPTION

  constructor() {
    super(EXEMPTION, {
      decode: (value) => {
        assert(typeof value === 'number', 'delay row must be a queueOffset')
        return value
      },
    })
  }

  /** The next queueOffset to deliver in the level's queue. */
  get(level: number): number {
    return this.stored.get(String(level)) ?? 0
  }

  /** The next queueOffset of every level that has delivered a message. */
  all(): Map<number, number> {
    return new Map([...this.stored.entries()].map(([level, next]) => [Number(level), next]))
  }

  readonly apply = commandHandlers(delayCommands, {
    advance: ({ level, nextQueueOffset: next }) => {
      assert(next > this.get(level), 'a delay offset must increase')
      this.stored.set(String(level), next)
    },
  })
}
