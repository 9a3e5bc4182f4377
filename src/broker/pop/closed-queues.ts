/**
 * Opens queues that an ordered pop closed for too long by a wrong clock: if that was a year ahead, they would give nothing
 * for a year. The leader opens them once the popped messages have had their time.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Leadership } from '../group/leadership.ts'
import type { PopHold } from './hold.ts'
import { type OrderedPops, orderChanges, type UnfinishedPop } from './ordered-pops.ts'
import type { PopProposer } from './proposer.ts'
import { SeenPops } from './seen-pops.ts'

export interface ClosedQueuesNeeds {
  readonly ordered: Pick<OrderedPops, 'unfinished' | 'opensMs'>
  readonly proposer: Pick<PopProposer, 'propose'>
  readonly popHold: Pick<PopHold, 'wake'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly clock: Clock
  readonly log: Log
}

const PERIOD_MS = 1_000

export class ClosedQueues {
  readonly #need: ClosedQueuesNeeds
  readonly #timer: Timer
  readonly #seen: SeenPops
  #isOpening = false

  constructor(need: ClosedQueuesNeeds) {
    this.#need = need
    this.#seen = new SeenPops(need.clock)
    this.#timer = need.clock.every(PERIOD_MS, () => this.#look())
  }

  close(): void {
    this.#timer.cancel()
  }

  #look(): void {
    const { ordered, leadership, clock, log } = this.#need
    if (this.#isOpening || !leadership.isReady) return
    const nowMs = clock.nowMs()
    // A negative time was set by a corrected clock on a pop stamped in the future: that queue opens by itself.
    const unfinished = [...ordered.unfinished()].filter(({ invisibleMs }) => invisibleMs >= 0)
    const overdue = this.#seen.over(unfinished).filter((pop) => ordered.opensMs(pop) > nowMs)
    if (overdue.length === 0) return
    this.#isOpening = true
    Promise.all(overdue.map((pop) => this.#open(pop, nowMs)))
      .catch((error: unknown) => {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        log.debug({ reason: errorMessage(error) }, 'queues are opened later')
      })
      .finally(() => (this.#isOpening = false))
  }

  async #open(pop: UnfinishedPop, visibleMs: number): Promise<void> {
    const { proposer, popHold } = this.#need
    const { popTimeMs, offsets } = pop
    await Promise.all(
      offsets.map((offset) => proposer.propose(orderChanges.move(pop, popTimeMs, { offset, visibleMs }))),
    )
    popHold.wake(pop.topic, pop.group)
  }
}
