/**
 * How often to check whether npx has exited. npx runs the program in a shell and forwards SIGTERM only to that shell.
 * Some shells (dash on Debian) exit without forwarding it, which would leave the server running.
 */
import type { Clock } from '../lib/clock.ts'

const LOOK_MS = 500

export interface EndOfNpxDeps {
  readonly environment: Readonly<Record<string, string | undefined>>
  /** The parent process ID. It changes when the parent exits, except on Windows. */
  readonly parent: () => number
  readonly clock: Pick<Clock, 'every'>
}

/** Calls `onEnd` when the shell that npx started this program in exits. Does nothing if npx did not start it. */
export function whenNpxEnds({ environment, parent, clock }: EndOfNpxDeps, onEnd: () => void): void {
  // If npx started another program that spawned this one, that program controls the lifetime.
  const isByNpx = environment['npm_lifecycle_event'] === 'npx'
  if (!isByNpx || !/^['"]?raftmq\b/.test(environment['npm_lifecycle_script'] ?? '')) return
  const first = parent()
  const look = clock.every(LOOK_MS, () => {
    if (parent() === first) return
    look.cancel()
    onEnd()
  })
}
