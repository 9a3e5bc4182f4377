/** A leader that is of no use as one gives leadership to a member that is. Why is for others to say (`…-leaver.ts`). */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { FollowerStatus, ReplicaStatus } from '../../raft/core/status.ts'

export interface StepDownDeps {
  readonly replica: { status(): ReplicaStatus; transferLeadership(to: string): Promise<void> }
  readonly clock: Clock
  readonly log: Log
}

export class StepDown {
  readonly #deps: StepDownDeps
  readonly #warnings: RateLimitedLogger
  #isUnderWay = false

  constructor(deps: StepDownDeps) {
    this.#deps = deps
    this.#warnings = new RateLimitedLogger(deps)
  }

  /** `why`: for the log. Nothing where this node does not lead; nor, but for a warning, where nobody could better. Never rejects. */
  async offer(why: string): Promise<void> {
    const { replica, log } = this.#deps
    const status = replica.status()
    if (this.#isUnderWay || status.role !== 'leader') return
    const to = successor(status)
    if (to === undefined) return this.#warnings.warn({}, `${why}, and no other member could lead better`)
    this.#isUnderWay = true
    try {
      log.warn({ to }, `${why}: leadership goes to another member`)
      await replica.transferLeadership(to)
    } catch (error) {
      log.warn({ to, reason: errorMessage(error) }, 'the member did not take over')
    }
    this.#isUnderWay = false
  }
}

/** Whether leadership may go there: it has the whole log, a good disk, and is heard. With a bad disk it would leave again. */
export function isFitToLead(
  { filled, isDiskGood, lastContactMs }: FollowerStatus,
  { heardWithinMs }: Pick<ReplicaStatus, 'heardWithinMs'>,
): boolean {
  return filled && isDiskGood && lastContactMs <= heardWithinMs
}

/** The voter that is furthest among those that are fit to lead. Pure. */
export function successor({
  id,
  members,
  progress,
  heardWithinMs,
}: Pick<ReplicaStatus, 'id' | 'members' | 'progress' | 'heardWithinMs'>): string | undefined {
  let best: string | undefined
  let bestMatch = 0
  for (const voter of members.voters) {
    const follower = voter === id ? undefined : progress[voter]
    if (follower === undefined || !isFitToLead(follower, { heardWithinMs }) || follower.match <= bestMatch) continue
    best = voter
    bestMatch = follower.match
  }
  return best
}
