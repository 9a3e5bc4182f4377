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
      // oxlint-disable-next-line raftmq/no-real-time -- only the pause between probes is real
      { ...systemClock, after: (ms, run) => ({ cancel: clearTimeout.bind(undefined, setTimeout(run, ms)) }) },
      20,
    )
  }
}

/** Repeats `check` until it does not throw. Throws its last error on timeout. */
export async function untilPasses<T>(check: () => T | Promise<T>, timeoutMs = 20_000): Promise<T> {
  let failure: unknown
  const probe = async (): Promise<{ readonly value: T } | false> => {
    try {
      return { value: await check() }
    } catch (error) {
      failure = error
      return false
    }
  }
  return (await until('a check to pass', probe, timeoutMs).catch(() => Promise.reject(failure))).value
}
