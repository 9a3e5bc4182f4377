/** Ctrl-C, SIGTERM, and the end of the terminal: the first asks for a clean stop, a second one forces it. */
import { type Clock, systemClock } from '../lib/clock.ts'
import { deferred } from '../lib/deferred.ts'
import { whenNpxEnds } from './npx-exit.ts'

export interface StopSignal {
  /** Resolves at the first signal or at `request`. */
  readonly asked: Promise<string>
  request(reason: string): void
}

export interface StopSignalOptions {
  /** Called at the second signal; the process ends right after it. */
  readonly onForce?: () => void
  /** A node under a supervisor leaves Ctrl-C, which a terminal sends to both, to its supervisor. */
  readonly ignoreInterrupt?: boolean
  /** Whether a terminal shows what this process says: it ends with that. */
  readonly isOnTerminal?: boolean
  readonly clock?: Pick<Clock, 'monotonicMs' | 'every'>
}

const FORCED_EXIT_CODE = 130
/** npx passes on a signal that its child has already: a terminal sends one to all that it runs, systemd to all of a service. */
const SAME_WITHIN_MS = 500

export function stopSignal({
  onForce,
  ignoreInterrupt = false,
  isOnTerminal = process.stderr.isTTY,
  clock = systemClock,
}: StopSignalOptions = {}): StopSignal {
  const asked = deferred<string>()
  let firstMs: number | undefined
  const onSignal = (signal: string): void => {
    const nowMs = clock.monotonicMs()
    firstMs ??= nowMs
    asked.resolve(signal)
    if (nowMs - firstMs < SAME_WITHIN_MS) return
    onForce?.()
    process.exit(FORCED_EXIT_CODE)
  }
  process.on('SIGTERM', onSignal)
  process.on('SIGINT', ignoreInterrupt ? () => {} : onSignal)
  // Node.js undoes what nohup set: without a listener a SIGHUP ends the process at once.
  process.on('SIGHUP', isOnTerminal && !ignoreInterrupt ? onSignal : () => {})
  whenNpxEnds({ environment: process.env, parent: () => process.ppid, clock }, () => asked.resolve('npx ended'))
  return { asked: asked.promise, request: (reason) => asked.resolve(reason) }
}
