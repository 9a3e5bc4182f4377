/**
 * Whether a load balancer should send clients to this node. A node without a leader stays healthy for a grace period:
 * otherwise every election would disconnect all clients, whose requests only need to wait for its result.
 */
import type { Clock } from '../../../lib/clock.ts'
import type { Leadership } from '../replication/leadership.ts'

export interface ServingHealthDeps {
  readonly leadership: Pick<Leadership, 'view' | 'onChange'>
  /** False during recovery and the initial sync, when pulls would find nothing. */
  readonly hasData: () => boolean
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly electionTimeoutMaxMs: number
}

/** Allows for one split vote. */
const GRACE_ELECTION_TIMEOUTS = 3

export class ServingHealth {
  readonly #deps: ServingHealthDeps
  #healthyUntilMs = Number.NEGATIVE_INFINITY

  constructor(deps: ServingHealthDeps) {
    this.#deps = deps
    deps.leadership.onChange(() => {
      const graceEndMs = deps.clock.monotonicMs() + GRACE_ELECTION_TIMEOUTS * deps.electionTimeoutMaxMs
      const hasLeader = deps.leadership.view.leader !== null
      this.#healthyUntilMs = hasLeader ? Number.POSITIVE_INFINITY : Math.min(this.#healthyUntilMs, graceEndMs)
    })
  }

  get isHealthy(): boolean {
    return this.#deps.clock.monotonicMs() < this.#healthyUntilMs && this.#deps.hasData()
  }
}
