import type { Timer } from '../../src/lib/clock.ts'
import { FrozenClock } from './frozen-clock.ts'

/** Counts keep-alive handles, both currently and at the start of each wait. */
export class KeepAliveClock extends FrozenClock {
  holds = 0
  readonly holdsAtWaits: number[] = []

  override after(delayMs: number, run: () => void): Timer {
    this.holdsAtWaits.push(this.holds)
    return super.after(delayMs, run)
  }

  override keepAlive(): Timer {
    this.holds += 1
    return {
      cancel: () => {
        this.holds -= 1
      },
    }
  }
}
