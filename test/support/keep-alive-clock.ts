import { type Clock, systemClock } from '../../src/lib/clock.ts'

/**
 * The system clock with delays capped at 10 ms. Counts keep-alive handles, both currently and at the start of each
 * wait.
 */
export class KeepAliveClock {
  holds = 0
  readonly holdsAtWaits: number[] = []
  readonly clock: Clock = {
    ...systemClock,
    after: (delayMs, run) => {
      this.holdsAtWaits.push(this.holds)
      return systemClock.after(Math.min(delayMs, 10), run)
    },
    keepAlive: () => {
      this.holds += 1
      return {
        cancel: () => {
          this.holds -= 1
        },
      }
    },
  }
}
