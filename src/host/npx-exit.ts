/**
 * The end of npx. It runs a program in a shell and passes SIGTERM on to that; some shells (dash, which is Debian's `sh`) end without
 * telling who runs in them. A server would go on for ever that `kill` of its `npx` was meant for.
 */
import type { Clock } from '../lib/clock.ts'

const LOOK_MS = 500

export interface EndOfNpxDeps {
  readonly environment: Readonly<Record<string, string | undefined>>
  /** Number of the process that this one is a child of: another one's, once that has ended. Not on Windows. */
  readonly parent: () => number
  readonly clock: Pick<Clock, 'every'>
}

/** Calls `onEnd` once the shell ended in which npx began this program; never where something else did. */
export function whenNpxEnds({ environment, parent, clock }: EndOfNpxDeps, onEnd: () => void): void {
  // Of what a program of another name began under npx, that program decides.
  const isByNpx = environment['npm_lifecycle_event'] === 'npx'
  if (!isByNpx || !/^['"]?raftmq\b/.test(environment['npm_lifecycle_script'] ?? '')) return
  const first = parent()
  const look = clock.every(LOOK_MS, () => {
    if (parent() === first) return
    look.cancel()
    onEnd()
  })
}
