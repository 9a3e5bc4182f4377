/** Handles SIGINT, SIGTERM and SIGHUP. The first signal requests a graceful shutdown; a second one forces the exit. */
import { type Clock, systemClock } from '../lib/clock.ts'

export interface StopSignal {
  /** Resolves with the reason on the first signal or call to `request`. */
  readonly requested: Promise<string>
  request(reason: string): void
}

export interface StopSignalOptions {
  /** Called on the second signal, just before the process exits. */
  readonly onForce?: () => void
  /** Set for supervised nodes. The terminal sends SIGINT to the whole process group, and the supervisor handles it. */
  readonly ignoreInterrupt?: boolean
  /** Whether the process logs to a terminal, in which case SIGHUP stops it. */
  readonly isOnTerminal?: boolean
  readonly clock?: Pick<Clock, 'monotonicMs' | 'every'>
}

const FORCED_EXIT_CODE = 130
/**
 * Signals within this window count as one: terminals and systemd signal every process, and npx forwards a duplicate.
 */
const DUPLICATE_WINDOW_MS = 500

export function stopSignal({
  onForce,
  ignoreInterrupt = false,
  isOnTerminal = process.stderr.isTTY,
  clock = systemClock,
}: StopSignalOptions = {}): StopSignal {
  const requested = Promise.withResolvers<string>()
  let firstMs: number | undefined
  const onSignal = (signal: string): void => {
    const nowMs = clock.monotonicMs()
    firstMs ??= nowMs
    requested.resolve(signal)
    if (nowMs - firstMs < DUPLICATE_WINDOW_MS) return
    onForce?.()
    process.exit(FORCED_EXIT_CODE)
  }
  process.on('SIGTERM', onSignal)
  process.on('SIGINT', ignoreInterrupt ? () => {} : onSignal)
  // Node.js resets the SIGHUP disposition set by nohup, so without a listener SIGHUP would kill the process.
  process.on('SIGHUP', isOnTerminal && !ignoreInterrupt ? onSignal : () => {})
  onNpmExit({ environment: process.env, parent: () => process.ppid, clock }, () => requested.resolve('npm exited'))
  return { requested: requested.promise, request: (reason) => requested.resolve(reason) }
}

/**
 * How often to check whether npm has exited. npm runs the program in a shell and forwards SIGTERM only to that shell.
 * Some shells (dash on Debian) exit without forwarding it, which would leave the server running.
 */
const NPM_POLL_INTERVAL_MS = 500

export interface NpmExitDeps {
  readonly environment: Readonly<Record<string, string | undefined>>
  /** The parent process ID. It changes when the parent exits, except on Windows. */
  readonly parent: () => number
  readonly clock: Pick<Clock, 'every'>
}

/** Whether `npx raftmq` or a clone's `npm start` runs this program. If npm runs another one, that one is its owner. */
export function isStartedByNpm(environment: NpmExitDeps['environment']): boolean {
  const script = environment['npm_lifecycle_script'] ?? ''
  return environment['npm_lifecycle_event'] === 'npx'
    ? /^['"]?raftmq\b/.test(script)
    : script.startsWith('node bin/raftmq.js ')
}

/** Calls `onEnd` when the shell that npm started this program in exits. Does nothing if npm did not start it. */
export function onNpmExit({ environment, parent, clock }: NpmExitDeps, onEnd: () => void): void {
  if (!isStartedByNpm(environment)) return
  const originalParent = parent()
  const timer = clock.every(NPM_POLL_INTERVAL_MS, () => {
    if (parent() === originalParent) return
    timer.cancel()
    onEnd()
  })
}
