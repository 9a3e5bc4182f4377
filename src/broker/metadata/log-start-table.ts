/**
 * The group's log start, as a replicated table of one row. Retention is replicated so that a failover never changes a
 * queue's minimum offset.
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'

const TABLE = 'logStart'
const KEY = 'offset'

export class LogStartTable implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'it has one row' }
  #offset = 0
  #isChanged = false

  /** CommitLog bytes before this offset may be deleted. */
  get offset(): number {
    return this.#offset
  }

  apply(op: string, args: readonly unknown[]): undefined {
    assert(op === 'move', 'unknown log start operation %', op)
    const [offset] = args
    assert(typeof offset === 'number' && Number.isSafeInteger(offset), 'log start must be an integer offset')
    // The start never decreases, because deleted segments cannot be restored.
    if (offset <= this.#offset) return undefined
    this.#offset = offset
    this.#isChanged = true
    return undefined
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = new Map<string, unknown>(this.#isChanged ? [[KEY, this.#offset]] : [])
    this.#isChanged = false
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    if (this.#offset > 0) yield [KEY, this.#offset]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#offset = 0
    for (const [, value] of rows) if (typeof value === 'number') this.#offset = value
    this.#isChanged = false
  }
}

export const logStartCommands = {
  move: (offset: number): Command => ({ table: TABLE, op: 'move', args: [offset] }),
}
