/** An index of `LiteKeys`: the keys in flight, by the id of their `PopRecipient`. */
import { idOf } from '../../messaging/pop/ordered-pops.ts'
import type { KeyRow } from './key-row.ts'

export class KeysByRecipient {
  readonly #rows = new Map<string, Set<KeyRow>>()

  get(id: string): KeyRow[] {
    return [...(this.#rows.get(id) ?? [])]
  }

  add(row: KeyRow): void {
    const holder = row.flight?.holder
    if (holder !== undefined) this.#rows.set(idOf(holder), (this.#rows.get(idOf(holder)) ?? new Set()).add(row))
  }

  /** Call it before the row's flight or recipient changes. */
  delete(row: KeyRow): void {
    const holder = row.flight?.holder
    if (holder === undefined) return
    const rows = this.#rows.get(idOf(holder))
    if (rows?.delete(row) === true && rows.size === 0) this.#rows.delete(idOf(holder))
  }

  replaceAll(rows: Iterable<KeyRow>): void {
    this.#rows.clear()
    for (const row of rows) this.add(row)
  }
}
