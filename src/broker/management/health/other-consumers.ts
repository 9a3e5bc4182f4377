/**
 * Finds the consumer groups that have offsets for a topic of this broker group only in other broker groups. They have
 * yet to read all of its messages here, which the lag metrics must show. Nothing is asked unless the metrics are
 * scraped.
 */
import { errorCode } from '../../../lib/errors.ts'
import { forEachPaced } from '../../../lib/pacing.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { healthOperations } from './operations.ts'

const REFRESH_MS = 30_000
const RETRY_MS = 5_000
/** A scrape does not wait longer than this for groups that are slow or down. */
const WAIT_MS = 500
/** As many as the metrics report. */
const KEYS_MAX = 10_000

export class OtherConsumers {
  readonly #deps: Foundation
  /** By `topic@group`, the broker group that has the offsets. */
  #found = new Map<string, string>()
  #dueMs = -Infinity

  constructor(deps: Foundation) {
    this.#deps = deps
  }

  /** Returns `topic@group` keys, which can be 30 s old, and older for a broker group that is down. */
  async keys(): Promise<string[]> {
    const { clock } = this.#deps
    if (clock.monotonicMs() >= this.#dueMs) {
      const timeout = Promise.withResolvers<void>()
      const timer = clock.after(WAIT_MS, () => timeout.resolve())
      await Promise.race([this.#refresh(), timeout.promise]).finally(() => timer.cancel())
    }
    return [...this.#found.keys()].filter((key) => this.#isMissing(key))
  }

  #isMissing(key: string): boolean {
    const [topic, group] = keyParts(key)
    return this.#deps.topics.has(topic) && this.#deps.offsets.ofTopic(topic, group).size === 0
  }

  async #refresh(): Promise<void> {
    const { brokerGroups, otherGroups, identity, clock } = this.#deps
    this.#dueMs = Infinity
    const found = new Map<string, string>()
    let delayMs = REFRESH_MS
    for (const name of brokerGroups.namesIn('active', 'draining')) {
      if (name === identity.brokerName) continue
      const add = (key: string): unknown => found.size < KEYS_MAX && this.#isMissing(key) && found.set(key, name)
      try {
        for (let from = 0, isLast = false; !isLast;) {
          const page = await otherGroups.call(name, healthOperations.listConsumedTopics, { from })
          await forEachPaced(clock, page.keys, add)
          from += page.keys.length
          isLast = page.isLast
        }
      } catch (error) {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        delayMs = RETRY_MS
        for (const [key, source] of this.#found) if (source === name) add(key)
      }
    }
    this.#found = found
    this.#dueMs = clock.monotonicMs() + delayMs
  }
}
