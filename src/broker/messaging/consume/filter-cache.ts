/**
 * Caches compiled filters. A consumer sends the same filter with every pull or pop, and a held pull is validated again
 * when it resumes.
 */
import type { SqlFilter } from '../../../filter/sql-filter.ts'
import { compileFilter } from '../../foundation/sessions/subscription.ts'

/** Maximum total length of cached expressions: about 2,000 short filters, or 32 of the maximum length. */
const CACHED_LENGTH_MAX = 524_288
/** Minimum length charged for one filter. */
const LENGTH_MIN = 256

export class FilterCache {
  /** SQL92 filters by expression. No other type is compiled. */
  readonly #cache = new Map<string, SqlFilter>()
  #cachedLength = 0

  /** Like `compileFilter`, with the same errors. Filters are stateless, so consumers can share them. */
  readonly compile = (type: string, expression: string): SqlFilter => {
    const cached = type === 'SQL92' ? this.#cache.get(expression) : undefined
    if (cached !== undefined) return cached
    // Copied, because a V8 substring keeps its whole parent string in memory.
    const text = structuredClone(expression)
    const filter = compileFilter(type, text)
    const length = Math.max(text.length, LENGTH_MIN)
    if (this.#cachedLength + length > CACHED_LENGTH_MAX) {
      this.#cache.clear()
      this.#cachedLength = 0
    }
    this.#cache.set(text, filter)
    this.#cachedLength += length
    return filter
  }
}
