/**
 * Unblocks queues whose ordered pop was timestamped by a wrong clock. A clock that was a year ahead would otherwise
 * block the queue for a year. The leader unblocks it once the invisible time has really elapsed.
 */
import type { Clock } from '../../../lib/clock.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import type { LongPolls } from '../delivery/long-polls.ts'
import { type OrderedPops, orderChanges, type UnfinishedPop } from './ordered-pops.ts'
import type { PopProposer } from './checkpoint-proposer.ts'
import { PopExpiryTracker } from './pop-expiry-tracker.ts'
import type { Tasks } from '../../foundation/tasks/tasks.ts'

export interface BlockedQueuesDeps {
  readonly ordered: Pick<OrderedPops, 'unfinished' | 'unblocksAtMs'>
  readonly proposer: Pick<PopProposer, 'propose'>
  readonly polls: Pick<LongPolls, 'wake'>
  readonly clock: Clock
  readonly tasks: Pick<Tasks, 'every'>
}

const PERIOD_MS = 1_000

export class BlockedQueues {
  readonly #deps: BlockedQueuesDeps
  readonly #expiry: PopExpiryTracker

  constructor(deps: BlockedQueuesDeps) {
    this.#deps = deps
    this.#expiry = new PopExpiryTracker(deps.clock)
    deps.tasks.every({ name: 'ordered-pop-expiry', periodMs: PERIOD_MS, isLeaderOnly: true }, () => this.#check())
  }

  async #check(): Promise<void> {
    const { ordered, clock } = this.#deps
    // A negative duration means that a corrected clock has already changed the visibility, so the queue unblocks by
    // itself.
    const unfinished = await collectPaced(
      clock,
      ordered.unfinished(),
      (pop) => (pop.invisibleMs >= 0 ? pop : undefined),
      2,
    )
    const expired = await this.#expiry.expired(unfinished)
    const nowMs = clock.nowMs()
    // The visibility may have been extended during the scan.
    const isOverdue = (pop: UnfinishedPop): boolean =>
      pop.popTimeMs + pop.invisibleMs > nowMs && ordered.unblocksAtMs(pop) === pop.popTimeMs + pop.invisibleMs
    await Promise.all(expired.filter(isOverdue).map((pop) => this.#unblock(pop, nowMs)))
  }

  async #unblock(pop: UnfinishedPop, visibleMs: number): Promise<void> {
    const { proposer, polls } = this.#deps
    const { popTimeMs, offsets } = pop
    await Promise.all(
      offsets.map((offset) =>
        proposer.propose(orderChanges.move(pop, popTimeMs, { offset, visibleMs, isUncounted: false })),
      ),
    )
    polls.wake(pop.topic, pop.group)
  }
}
