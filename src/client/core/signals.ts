/** Disables Node's listener leak warning for signals that legitimately have one listener per queue or send. */
import type { Clock } from '../../lib/clock.ts'
import { setMaxListeners } from 'node:events'

export function withoutListenerLimit(signal: AbortSignal): AbortSignal {
  try {
    setMaxListeners(0, signal)
  } catch {
    // Polyfilled signals, such as happy-dom's, are rejected here but have no listener limit.
  }
  return signal
}

/** Creates a controller whose signal has no listener limit. */
export function sharedController(): AbortController {
  const controller = new AbortController()
  withoutListenerLimit(controller.signal)
  return controller
}

/** Stops waiting for `work`, which must not reject, after `timeoutMs`. */
export function settledWithin(clock: Clock, timeoutMs: number, work: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const timer = clock.after(timeoutMs, resolve)
    void work.finally(() => timer.cancel()).then(() => resolve())
  })
}
