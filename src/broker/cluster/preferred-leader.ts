/**
 * Members that should lead while they can (DLedger preferredLeaderIds): a leader that is not the first of them hands
 * leadership to the first that is caught up.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import { isFitToLead } from './step-down.ts'

export interface PreferredLeaderDeps {
  readonly ownId: string
  /** In order of preference; empty: anybody may lead. */
  readonly preferred: readonly string[]
  readonly leadership: { readonly isReady: boolean }
  readonly replica: { status(): ReplicaStatus; transferLeadership(to: string): Promise<void> }
  readonly clock: Clock
  readonly log: Log
}

const PERIOD_MS = 1_000
/**
 * After a member did not take over, or gave leadership back within as long, as on a machine that is too slow for it: each try holds
 * writes back, and may end in an election.
 */
const PAUSE_MAX_MS = 60_000
/** Entries that it may lack: the transfer waits for those, with writes held back. */
const LAG_MAX_ENTRIES = 1_000

export class PreferredLeader {
  readonly #deps: PreferredLeaderDeps
  readonly #timer: Timer | undefined
  #isMoving = false
  /** Doubled by each try that fails. */
  #pauseMs = PERIOD_MS
  #nextMs = 0
  /** When a preferred member took over from here. */
  #gaveMs = Number.NEGATIVE_INFINITY

  constructor(deps: PreferredLeaderDeps) {
    this.#deps = deps
    if (deps.preferred.length > 0) this.#timer = deps.clock.every(PERIOD_MS, () => void this.look())
  }

  /** Hands leadership over if a more preferred member can take it. Never rejects: it is looked at again. */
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
      log.info({ to }, 'handing leadership to a preferred member')
      await replica.transferLeadership(to)
      this.#gaveMs = clock.monotonicMs()
    } catch (error) {
      this.#pause()
      log.info({ to, reason: errorMessage(error) }, 'the preferred member did not take over')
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

/** The first member, preferred above this node, that is fit to lead and nearly caught up. Pure. */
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
