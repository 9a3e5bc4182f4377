/**
 * Limits for how long a deposed leader acknowledges early, so that its successor can tell when the last lost message
 * was acknowledged (`loss-interval.ts`).
 *
 * CheckQuorum gives no such limit: a paused leader extends its deadlines, and takes the replies that waited in its
 * sockets for recent ones. A ReadIndex does: if it succeeds, no successor had been elected when it began. The lease
 * therefore runs from the start of the last successful ReadIndex, on the monotonic clock.
 */
import type { Clock } from '../../../lib/clock.ts'
import type { BrokerOptions } from '../config/options.ts'

export interface EarlyLeaseDeps {
  /** Raft's ReadIndex. Rejects if this node is not the leader or loses its quorum. */
  readonly readIndex: () => Promise<unknown>
  /** Whether this leader has announced early acknowledgements. The lease is then renewed even while it is idle. */
  readonly isAnnounced: () => boolean
  /** Called when the lease is held again after it had expired. */
  readonly acquired: () => void
  readonly durationMs: number
  readonly clock: Clock
}

const RENEWALS_PER_DURATION = 5

/** A leader without a quorum steps down after this time anyway, so the lease delays no send of a healthy group. */
export const earlyLeaseMsOf = (options: BrokerOptions): number => options.raftElectionTimeoutMaxMs

export class EarlyLease {
  readonly #deps: EarlyLeaseDeps
  #expiresMs = -Infinity
  #isRenewing = false

  constructor(deps: EarlyLeaseDeps) {
    this.#deps = deps
  }

  /** Whether the lease is held now. Starts renewing it if necessary. */
  isHeld(): boolean {
    if (!this.#isRenewing) this.#renew()
    return this.#deps.clock.monotonicMs() < this.#expiresMs
  }

  #renew(): void {
    const { readIndex, isAnnounced, acquired, durationMs, clock } = this.#deps
    const startedMs = clock.monotonicMs()
    this.#isRenewing = true
    readIndex().then(
      () => {
        const hadExpired = clock.monotonicMs() >= this.#expiresMs
        this.#expiresMs = startedMs + durationMs
        clock.after(durationMs / RENEWALS_PER_DURATION, () => {
          this.#isRenewing = false
          if (isAnnounced()) this.#renew()
        })
        if (hadExpired) acquired()
      },
      () => {
        this.#isRenewing = false
      },
    )
  }
}
