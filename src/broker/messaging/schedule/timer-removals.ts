/**
 * The replicated part of timer messages. The set of pending timers is derived from the log (`TimerIndex`). The only
 * operation is part of the entry that delivers, recalls or rewrites them.
 */
import type { PendingTimer, TimerIndex } from '../../../store/index.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../../foundation/common/commands.ts'
import { arrayOf, tupleOf } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'

const TABLE = 'timers'

export const timerCommands = defineCommands(TABLE, {
  /**
   * Removes timers from the index of pending ones. The command must be applied even if a snapshot covers its entry,
   * because snapshots omit timers.
   */
  remove: command({ timers: arrayOf(tupleOf(isAnyNumber, isAnyNumber, isAnyNumber)) }).from(
    (timers: readonly PendingTimer[]) => ({
      timers: timers.map(({ dueMs, offset, keyHash }) => [dueMs, offset, keyHash]),
    }),
  ),
})

export class TimerRemovals implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'it has no rows; pending timers are indexed on disk' }
  readonly #index: () => TimerIndex | undefined

  /** `index` returns the timer index, which exists by the time entries are applied. */
  constructor(index: () => TimerIndex | undefined) {
    this.#index = index
  }

  readonly apply = commandHandlers(timerCommands, {
    remove: ({ timers }) => {
      const index = this.#index()
      for (const [dueMs, offset, keyHash] of timers) index?.remove({ dueMs, offset, keyHash })
    },
  })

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
