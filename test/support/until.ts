import { sleep, systemClock } from '../../src/lib/clock.ts'

/** Polls `probe` until it returns a value other than undefined or false. Throws with `description` on timeout. */
export async function until<T>(
  what: string,
  look: () => T | undefined | false | Promise<T | undefined | false>,
  withinMs = 30_000,
): Promise<T> {
  const endMs = systemClock.monotonicMs() + withinMs
  for (;;) {
    const found = await look()
    if (found !== undefined && found !== false) return found
    if (systemClock.monotonicMs() > endMs) throw new Error(`timed out waiting for: ${what}`)
    // The condition depends on real I/O, so a fake clock cannot be used.
    await sleep(
      { ...systemClock, after: (ms, run) => ({ cancel: clearTimeout.bind(undefined, setTimeout(run, ms)) }) },
      20,
    )
  }
}
