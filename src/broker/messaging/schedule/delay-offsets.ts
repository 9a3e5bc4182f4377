/**
 * The replicated table of delivery progress per delay level (RocketMQ delayOffset.json). Its only operation, `advance`
 * with `[level, next queueOffset]`, is in the same entry as the messages that it delivers.
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

const EXEMPTION = { exempt: 'it has one row for each configured delay level' }

export class DelayOffsets extends RowTable<number> implements ReplicatedTable {
  readonly name = 'delayOffsets'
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

  advance(level: number, next: number): Command {
    return { table: this.name, op: 'advance', args: [level, next] }
  }

  apply(op: string, args: readonly unknown[]): undefined {
    assert(op === 'advance', 'unknown operation %', op)
    const [level, next] = args
    assert(typeof level === 'number' && typeof next === 'number', 'advance must have a level and a queueOffset')
    assert(next > this.get(level), 'a delay offset must increase')
    this.stored.set(String(level), next)
    return undefined
  }
}
