/**
 * Which cluster-wide rows the recent log entries have changed, so that a change costs only its own rows to copy. It is kept in
 * memory: a group whose position it does not cover compares all rows instead.
 */
import { PAGE_ROWS, type SharedTables } from './shared-tables.ts'
import type { Position, SharedRow } from './shapes.ts'

interface Step {
  readonly to: Position
  readonly ids: ReadonlySet<string>
}

export interface ChangePage {
  readonly rows: readonly SharedRow[]
  /** Where the rows bring the reader. Absent if they are only a part of one entry's changes. */
  readonly reached?: Position | undefined
}

/** In rows. A step costs as much memory as `STEP_ROWS` more. */
const SIZE_MAX = 65_536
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
    if (++this.#size <= SIZE_MAX) return
    for (const [from, { ids }] of this.#steps) {
      if (this.#size <= SIZE_MAX * 0.9 || this.#steps.size === 1) break
      this.#steps.delete(from)
      this.#size -= STEP_ROWS + ids.size
    }
  }

  clear(): void {
    this.#steps.clear()
    this.#size = 0
  }

  /**
   * The current values of rows that have changed since `stamp`; undefined if those are not known. `after` is the last id of a page
   * that reached no position.
   */
  pageSince(stamp: string, after: string, tables: SharedTables): ChangePage | undefined {
    const first = this.#steps.get(stamp)
    if (first === undefined) return undefined
    const ids = new Set([...first.ids].filter((id) => id > after).sort())
    /** The positions that the first `count` ids reach. */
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
