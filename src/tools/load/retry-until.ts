/** Questions to a group in which nobody may lead for a while. */
import { type Clock, sleep } from '../../lib/clock.ts'

const LOOK_EVERY_MS = 50
/** An election that nobody meant ends within this. */
const ANSWERED_WITHIN_MS = 10_000

/** Asks until there is an answer; rejects with the last refusal when none comes in time, or at `signal`. */
export async function untilAnswered<T>(clock: Clock, question: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  const endMs = clock.monotonicMs() + ANSWERED_WITHIN_MS
  for (;;) {
    try {
      return await question()
    } catch (error) {
      if (clock.monotonicMs() > endMs) throw error
      await sleep(clock, LOOK_EVERY_MS, signal)
    }
  }
}
