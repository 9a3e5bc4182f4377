/**
 * The filters that pulls and pops carry. A consumer says the same with each of them, and a pull that waited is checked again:
 * what was read once is not read again.
 */
import type { SqlFilter } from '../../filter/sql-filter.ts'
import { compileFilter } from '../sessions/subscription.ts'

/** Characters of all that is kept, at most: some 2,000 short filters, or 32 of the longest. */
const KEPT_LENGTH_MAX = 524_288
/** What a filter counts for however short it is. */
const LENGTH_MIN = 256

export class FilterCache {
  /** Of the only type that has any, SQL92, by expression. */
  readonly #kept = new Map<string, SqlFilter>()
  #keptLength = 0

  /** As `compileFilter`, and throws what that throws. One filter may serve many: it keeps nothing of who asks. */
  readonly compile = (type: string, expression: string): SqlFilter => {
    const known = type === 'SQL92' ? this.#kept.get(expression) : undefined
    if (known !== undefined) return known
    // A copy: a part of a longer text keeps all of that alive.
    const text = structuredClone(expression)
    const filter = compileFilter(type, text)
    const length = Math.max(text.length, LENGTH_MIN)
    if (this.#keptLength + length > KEPT_LENGTH_MAX) {
      this.#kept.clear()
      this.#keptLength = 0
    }
    this.#kept.set(text, filter)
    this.#keptLength += length
    return filter
  }
}
