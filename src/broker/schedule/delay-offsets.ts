/**
 * The replicated table of delivery progress per delay level (RocketMQ delayOffset.json). Its only operation, `advance`
 * with `[level, next queueOffset]`, is in the same entry as the messages that it delivers.
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { TableRows } from '../metadata/table-rows.ts'

export class DelayOffsets implements ReplicatedTable {
  readonly name = 'delayOffsets'
  readonly budget = { exempt: 'it has one row for each configured delay level' }
  readonly #rows = new TableRows<number>(this.budget)

  /** The next queueOffset to deliver in the level's queue. */
  get(level: number): number {
    return this.#rows.get(String(level)) ?? 0
  }

  /** The next queueOffset of every level that has delivered a message. */
  all(): Map<number, number> {
    return new Map([...this.#rows.entries()].map(([level, next]) => [Number(level), next]))
  }

  advance(level: number, next: number): Command {
    return { table: this.name, op: 'advance', args: [level, next] }
  }

  apply(op: string, args: readonly unknown[]): undefined {
    assert(op === 'advance', 'unknown operation %', op)
    const [level, next] = args
    assert(typeof level === 'number' && typeof next === 'number', 'advance must have a level and a queueOffset')
    assert(next > this.get(level), 'a delay offset must increase')
    this.#rows.set(String(level), next)
    return undefined
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges((next) => next)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted((next) => next)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, (value) => {
      assert(typeof value === 'number', 'delay row must be a queueOffset')
      return value
    })
  }
}
