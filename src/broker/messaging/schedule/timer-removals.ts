/**
 * The replicated part of timer messages. The set of pending timers is derived from the log (`TimerIndex`). The only
 * operation is part of the entry that delivers, recalls or rewrites them.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `remove` | list of `[dueMs, offset, keyHash]` | the records at these offsets are no longer pending |
 */
import { assert } from '../../../lib/assert.ts'
import type { PendingTimer, TimerIndex } from '../../../store/index.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'

const TABLE = 'timers'

export class TimerRemovals implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'it has no rows; pending timers are indexed on disk' }
  readonly #index: () => Pick<TimerIndex, 'remove'> | undefined

  /** `index` returns the timer index, which exists by the time entries are applied. */
  constructor(index: () => Pick<TimerIndex, 'remove'> | undefined) {
    this.#index = index
  }

  apply(op: string, args: readonly unknown[]): undefined {
    assert(op === 'remove', 'unknown operation %', op)
    const [list] = args
    assert(Array.isArray(list), 'timers must be an array')
    const timers: readonly unknown[] = list
    const index = this.#index()
    for (const timer of timers) {
      assert(Array.isArray(timer), 'timer must be an array')
      const [dueMs, offset, keyHash]: readonly unknown[] = timer
      assert(
        typeof dueMs === 'number' && typeof offset === 'number' && typeof keyHash === 'number',
        'timer must have a due time, an offset and a key hash',
      )
      index?.remove({ dueMs, offset, keyHash })
    }
    return undefined
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return new Map()
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return []
  }

  load(): void {
    // Pending timers are derived from the log, not loaded from a snapshot.
  }
}

export function removeTimers(timers: readonly PendingTimer[]): Command {
  return { table: TABLE, op: 'remove', args: [timers.map(({ dueMs, offset, keyHash }) => [dueMs, offset, keyHash])] }
}

/**
 * Whether `command` removes timers. It must be applied even if a snapshot covers its entry, as snapshots omit timers.
 */
export function isTimerRemoval(command: Command): boolean {
  return command.table === TABLE
}
