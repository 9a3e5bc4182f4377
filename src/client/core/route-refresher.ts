/**
 * Asks for all known routes again, round after round. Some at a time: those of thousands of topics at once would keep
 * sends, and the name server, waiting.
 */
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { RouteCache } from './route-cache.ts'

const AT_ONCE = 32

export class RouteRefresher {
  readonly #routes: Pick<RouteCache, 'topics' | 'refresh'>
  readonly #log: Log
  /** Topics that this round has yet to ask for, the next one last. */
  #unasked: string[] = []

  constructor(deps: { readonly routes: Pick<RouteCache, 'topics' | 'refresh'>; readonly log: Log }) {
    this.#routes = deps.routes
    this.#log = deps.log
  }

  /** Begins a round, unless the last one still has topics to ask for. */
  begin(): void {
    if (this.#unasked.length > 0) return
    this.#unasked = this.#routes.topics().toReversed()
    for (let asker = 0; asker < AT_ONCE; asker++) void this.#ask()
  }

  /** What is under way ends by itself. */
  close(): void {
    this.#unasked = []
  }

  async #ask(): Promise<void> {
    for (let topic = this.#unasked.pop(); topic !== undefined; topic = this.#unasked.pop()) {
      try {
        await this.#routes.refresh(topic)
      } catch (error) {
        this.#log.debug({ topic, error: errorMessage(error) }, 'the route could not be refreshed')
      }
    }
  }
}
