import type { Log } from '../../lib/log.ts'
import type { Namespace } from '../core/namespace.ts'

export interface SubscriptionMismatchDeps {
  readonly namespace: Namespace
  readonly log: Log
}

/**
 * Warns once per topic if members of the group have different subscriptions, and one of them cannot pass queues, as a
 * stock client cannot. RaftMQ leaders report that in heartbeat responses; stock brokers do not.
 */
export class SubscriptionMismatch {
  readonly #deps: SubscriptionMismatchDeps
  readonly #reported = new Set<string>()

  constructor(deps: SubscriptionMismatchDeps) {
    this.#deps = deps
  }

  /** Handles the mismatched topics of a heartbeat response. */
  report(topics: readonly string[]): void {
    const { log, namespace } = this.#deps
    const unreported = topics.filter((topic) => !this.#reported.has(topic))
    if (unreported.length === 0) return
    for (const topic of unreported) this.#reported.add(topic)
    const reason = 'group members have different subscriptions to these topics, so some messages are never consumed'
    const fields = { topics: unreported.map((topic) => namespace.unwrap(topic)) }
    log.warn(
      fields,
      `${reason}. Give the members that use another client the same subscriptions, or a group of their own`,
    )
  }
}
