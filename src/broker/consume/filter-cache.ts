/**
 * Caches compiled filters. A consumer sends the same filter with every pull or pop, and a held pull is validated again
 * when it resumes.
 */
import type { SqlFilter } from '../../filter/sql-filter.ts'
import { compileFilter } from '../sessions/subscription.ts'

/** Maximum total length of cached expressions: about 2,000 short filters, or 32 of the maximum length. */
const KEPT_LENGTH_MAX = 524_288
/** Minimum length charged for one filter. */
const LENGTH_MIN = 256

export class FilterCache {
  /** SQL92 filters by expression. No other type is compiled. */
  readonly #kept = new Map<string, SqlFilter>()
  #keptLength = 0

  /** Like `compileFilter`, with the same errors. Filters are stateless, so consumers can share them. */
  readonly compile = (type: string, expression: string): SqlFilter => {
    const known = type === 'SQL92' ? this.#kept.get(expression) : undefined
    if (known !== undefined) return known
    // Copied, because a V8 substring keeps its whole parent string in memory.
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
