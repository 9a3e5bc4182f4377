/**
 * Preferred leaders (DLedger preferredLeaderIds). The leader transfers leadership to the first caught-up member that
 * ranks above it in the list.
 */
import { errorMessage } from '../../../lib/errors.ts'
import type { Base } from '../base/base.ts'
import type { Fitness } from './fitness.ts'
import type { TransferableReplica } from './leadership-transfer.ts'
import type { PeriodicTask } from '../tasks/tasks.ts'
import { isBug } from '../tasks/failures.ts'

export interface PreferredLeaderDeps extends Omit<Base, 'replica'> {
  readonly replica: TransferableReplica
  readonly ownId: string
  /** In order of preference. Empty means no preference. */
  readonly preferred: readonly string[]
  readonly fitness: Fitness
}

const PERIOD_MS = 1_000
/**
 * Maximum backoff after a transfer fails, or after leadership returns within this time (for example from an overloaded
 * machine). Each attempt blocks writes and may cause an election.
 */
const BACKOFF_MAX_MS = 60_000

export class PreferredLeader {
  readonly #deps: PreferredLeaderDeps
  readonly #task: PeriodicTask
  #isTransferring = false
  /** Doubles after each failed attempt. */
  #backoffMs = PERIOD_MS
  #nextAttemptMs = 0
  /** When this node last transferred leadership to a preferred member. */
  #transferredAtMs = Number.NEGATIVE_INFINITY

  constructor(deps: PreferredLeaderDeps) {
    this.#deps = deps
    const startsStopped = deps.preferred.length === 0
    this.#task = deps.tasks.every({ name: 'preferred-leader', periodMs: PERIOD_MS, startsStopped }, () => this.check())
  }

  /** Transfers leadership if a more preferred member is eligible. Rejects only because of a bug. */
  async check(preferred = this.#deps.preferred): Promise<void> {
    const { ownId, leadership, replica, fitness, clock, log } = this.#deps
    if (this.#isTransferring || !leadership.isReady || clock.monotonicMs() < this.#nextAttemptMs) return
    const to = betterLeader({ ownId, preferred, fitness }, replica.status().members.voters)
    if (to === undefined || fitness.isChosenLeader) return
    const sinceTransferMs = clock.monotonicMs() - this.#transferredAtMs
    this.#transferredAtMs = Number.NEGATIVE_INFINITY
    if (sinceTransferMs < BACKOFF_MAX_MS) return this.#backOff()
    if (Number.isFinite(sinceTransferMs)) this.#backoffMs = PERIOD_MS
    this.#isTransferring = true
    try {
      log.info({ to }, 'transferring leadership to a preferred member')
      await replica.transferLeadership(to)
      this.#transferredAtMs = clock.monotonicMs()
    } catch (error) {
      this.#backOff()
      if (isBug(error)) throw error
      log.info({ to, reason: errorMessage(error) }, 'leadership transfer to the preferred member failed')
    } finally {
      this.#isTransferring = false
    }
  }

  close(): void {
    this.#task.close()
  }

  #backOff(): void {
    this.#backoffMs = Math.min(2 * this.#backoffMs, BACKOFF_MAX_MS)
    this.#nextAttemptMs = this.#deps.clock.monotonicMs() + this.#backoffMs
  }
}

/** The first fit voter that is ranked above this node. */
export function betterLeader(
  { ownId, preferred, fitness }: Pick<PreferredLeaderDeps, 'ownId' | 'preferred' | 'fitness'>,
  voters: readonly string[],
): string | undefined {
  const own = preferred.indexOf(ownId)
  const above = own === -1 ? preferred : preferred.slice(0, own)
  return above.find((id) => voters.includes(id) && fitness.isFit(id))
}
