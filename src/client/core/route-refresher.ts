/**
 * Refreshes all cached routes with bounded concurrency, so that thousands of topics do not stall sends or the name
 * server.
 */
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { RouteCache } from './route-cache.ts'

const CONCURRENCY = 32

export class RouteRefresher {
  readonly #routes: Pick<RouteCache, 'topics' | 'refresh'>
  readonly #log: Log
  /** Topics remaining in this round, in reverse order. */
  #remaining: string[] = []

  constructor(deps: { readonly routes: Pick<RouteCache, 'topics' | 'refresh'>; readonly log: Log }) {
    this.#routes = deps.routes
    this.#log = deps.log
  }

  /** Starts a round, unless the previous one is unfinished. */
  begin(): void {
    if (this.#remaining.length > 0) return
    this.#remaining = this.#routes.topics().toReversed()
    for (let worker = 0; worker < CONCURRENCY; worker++) void this.#work()
  }

  /** Ends the round without aborting queries in flight. */
  close(): void {
    this.#remaining = []
  }

  async #work(): Promise<void> {
    for (let topic = this.#remaining.pop(); topic !== undefined; topic = this.#remaining.pop()) {
      try {
        await this.#routes.refresh(topic)
      } catch (error) {
        this.#log.debug({ topic, error: errorMessage(error) }, 'failed to refresh a route')
      }
    }
  }
}
