/**
 * Preferred leaders (DLedger preferredLeaderIds). The leader transfers leadership to the first caught-up member that
 * ranks above it in the list.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import { isFitToLead } from './step-down.ts'

export interface PreferredLeaderDeps {
  readonly ownId: string
  /** In order of preference. Empty means no preference. */
  readonly preferred: readonly string[]
  readonly leadership: { readonly isReady: boolean }
  readonly replica: { status(): ReplicaStatus; transferLeadership(to: string): Promise<void> }
  readonly clock: Clock
  readonly log: Log
}

const PERIOD_MS = 1_000
/**
 * Maximum backoff after a transfer fails, or after leadership returns within this time (for example from an overloaded
 * machine). Each attempt blocks writes and may cause an election.
 */
const PAUSE_MAX_MS = 60_000
/** Maximum lag of the target. Writes are blocked while it catches up during the transfer. */
const LAG_MAX_ENTRIES = 1_000

export class PreferredLeader {
  readonly #deps: PreferredLeaderDeps
  readonly #timer: Timer | undefined
  #isMoving = false
  /** Doubles after each failed attempt. */
  #pauseMs = PERIOD_MS
  #nextMs = 0
  /** When this node last transferred leadership to a preferred member. */
  #gaveMs = Number.NEGATIVE_INFINITY

  constructor(deps: PreferredLeaderDeps) {
    this.#deps = deps
    if (deps.preferred.length > 0) this.#timer = deps.clock.every(PERIOD_MS, () => void this.look())
  }

  /** Transfers leadership if a more preferred member is eligible. Never rejects. */
  async look(): Promise<void> {
    const { leadership, replica, clock, log } = this.#deps
    if (this.#isMoving || !leadership.isReady || clock.monotonicMs() < this.#nextMs) return
    const to = betterLeader(this.#deps, replica.status())
    if (to === undefined) return
    const awayMs = clock.monotonicMs() - this.#gaveMs
    this.#gaveMs = Number.NEGATIVE_INFINITY
    if (awayMs < PAUSE_MAX_MS) return this.#pause()
    if (Number.isFinite(awayMs)) this.#pauseMs = PERIOD_MS
    this.#isMoving = true
    try {
      log.info({ to }, 'transferring leadership to a preferred member')
      await replica.transferLeadership(to)
      this.#gaveMs = clock.monotonicMs()
    } catch (error) {
      this.#pause()
      log.info({ to, reason: errorMessage(error) }, 'leadership transfer to the preferred member failed')
    }
    this.#isMoving = false
  }

  close(): void {
    this.#timer?.cancel()
  }

  #pause(): void {
    this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MAX_MS)
    this.#nextMs = this.#deps.clock.monotonicMs() + this.#pauseMs
  }
}

/** The first member ranked above this node that is fit to lead and nearly caught up. */
export function betterLeader(
  { ownId, preferred }: Pick<PreferredLeaderDeps, 'ownId' | 'preferred'>,
  { progress, members, heardWithinMs }: Pick<ReplicaStatus, 'progress' | 'members' | 'heardWithinMs'>,
): string | undefined {
  const own = preferred.indexOf(ownId)
  const above = own === -1 ? preferred : preferred.slice(0, own)
  return above.find((id) => {
    const follower = progress[id]
    if (follower === undefined || !members.voters.includes(id)) return false
    return isFitToLead(follower, { heardWithinMs }) && follower.lagEntries <= LAG_MAX_ENTRIES
  })
}
