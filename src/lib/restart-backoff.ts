/** When a supervisor restarts a child process that has exited. */

/** A process that ran for longer than this is restarted without backoff. */
const STABLE_UPTIME_MS = 10_000
const FIRST_DELAY_MS = 200
const MAX_DELAY_MS = 5000

/** The number of consecutive crashes shortly after startup, including one after `uptimeMs`. */
export const countCrash = (consecutiveCrashes: number, uptimeMs: number): number =>
  uptimeMs < STABLE_UPTIME_MS ? consecutiveCrashes + 1 : 0

/** The restart delay: none after the first crash, then exponential backoff. */
export function restartDelayMs(consecutiveCrashes: number): number {
  if (consecutiveCrashes <= 1) return 0
  return Math.min(FIRST_DELAY_MS * 2 ** (consecutiveCrashes - 2), MAX_DELAY_MS)
}
