import { sleep, systemClock } from '../../src/lib/clock.ts'

/** Polls `probe` until it returns a value other than undefined or false. Throws with `description` on timeout. */
export async function until<T>(
  description: string,
  probe: () => T | undefined | false | Promise<T | undefined | false>,
  timeoutMs = 30_000,
): Promise<T> {
  const deadlineMs = systemClock.monotonicMs() + timeoutMs
  for (;;) {
    const found = await probe()
    if (found !== undefined && found !== false) return found
    if (systemClock.monotonicMs() > deadlineMs) throw new Error(`timed out waiting for: ${description}`)
    // The condition depends on real I/O, so a fake clock cannot be used.
    await sleep(
      { ...systemClock, after: (ms, run) => ({ cancel: clearTimeout.bind(undefined, setTimeout(run, ms)) }) },
      20,
    )
  }
}
