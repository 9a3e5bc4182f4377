/** Retries requests while a group has no leader. */
import { type Clock, sleep } from '../../lib/clock.ts'

const LOOK_EVERY_MS = 50
/** Long enough to outlast an unplanned election. */
const ANSWERED_WITHIN_MS = 10_000

/** Retries until the request succeeds. Rejects with the last error on timeout, or on abort. */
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
