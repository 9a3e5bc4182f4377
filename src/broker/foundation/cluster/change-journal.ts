/**
 * Remembers which cluster-wide rows each recent log entry has changed, so that another group can copy just those. It is
 * kept only in memory. A group that is further behind than the journal reaches compares all rows instead.
 */
import { FIXED_SIZES } from '../../../lib/fixed-sizes.ts'
import { PAGE_ROWS, type SharedTables } from './shared-tables.ts'
import type { Position, SharedRow } from './shapes.ts'

interface Step {
  readonly to: Position
  readonly ids: ReadonlySet<string>
}

export interface ChangePage {
  readonly rows: readonly SharedRow[]
  /**
   * The position that the reader has after it applies the rows. Absent if they are only a part of one entry's changes.
   */
  readonly reached?: Position | undefined
}

/** Each step counts as this many additional rows in the size of the journal. */
const STEP_ROWS = 4

export class ChangeJournal {
  /** By the stamp of the position from which the step leads, oldest first. */
  readonly #steps = new Map<string, Step>()
  #size = 0

  /** `ids` may grow until the entry is applied. */
  add(from: string, to: Position, ids: ReadonlySet<string>): void {
    this.#steps.set(from, { to, ids })
    this.#size += STEP_ROWS
  }

  /** Called for each id that is added to a step. */
  grown(): void {
    const { changeJournalRows } = FIXED_SIZES
    if (++this.#size <= changeJournalRows) return
    for (const [from, { ids }] of this.#steps) {
      if (this.#size <= changeJournalRows * 0.9 || this.#steps.size === 1) break
      this.#steps.delete(from)
      this.#size -= STEP_ROWS + ids.size
    }
  }

  clear(): void {
    this.#steps.clear()
    this.#size = 0
  }

  /**
   * The current values of the rows that have changed since the position `stamp`. Undefined if the journal does not
   * reach back that far. If the previous page ended within one entry's changes, `after` is its last id.
   */
  pageSince(stamp: string, after: string, tables: SharedTables): ChangePage | undefined {
    const first = this.#steps.get(stamp)
    if (first === undefined) return undefined
    const ids = new Set([...first.ids].filter((id) => id > after).sort())
    /** Each candidate end of the page: a reader that applies the first `count` rows is at `position`. */
    const reachable = [{ count: ids.size, position: first.to }]
    for (let step = this.#steps.get(first.to.stamp); step !== undefined; step = this.#steps.get(step.to.stamp)) {
      if (after !== '' || ids.size + step.ids.size > PAGE_ROWS) break
      for (const id of step.ids) ids.add(id)
      reachable.push({ count: ids.size, position: step.to })
    }
    const { rows } = tables.page(ids)
    const last = reachable.findLast(({ count }) => count <= rows.length)
    return last === undefined ? { rows } : { rows: rows.slice(0, last.count), reached: last.position }
  }
}
