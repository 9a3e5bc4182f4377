import type { Log } from '../../lib/log.ts'
import type { Namespace } from '../core/namespace.ts'

export interface SubscriptionMismatchDeps {
  readonly namespace: Namespace
  readonly log: Log
}

/**
 * Warns where members of a group subscribe to different topics or filter one differently, once of each topic. Leaders say so
 * with their answers to heartbeats; stock brokers do not.
 */
export class SubscriptionMismatch {
  readonly #deps: SubscriptionMismatchDeps
  readonly #told = new Set<string>()

  constructor(deps: SubscriptionMismatchDeps) {
    this.#deps = deps
  }

  /** A leader says that others in the group want something else of `topics`. */
  heard(topics: readonly string[]): void {
    const { log, namespace } = this.#deps
    const news = topics.filter((topic) => !this.#told.has(topic))
    if (news.length === 0) return
    for (const topic of news) this.#told.add(topic)
    const why =
      'members of the group subscribe to these topics differently: what one does not want of its queues reaches no other'
    const about = { topics: news.map((topic) => namespace.unwrap(topic)) }
    log.warn(about, `${why}. Unless that is a change under way, give each service a group of its own`)
  }
}
