/** Cleanup that must happen even if the process exits abruptly, as on a second Ctrl-C or an uncaught error. */
import { spawn } from 'node:child_process'

/** They share one listener, because Node.js prints a warning for the eleventh. */
const pending = new Set<() => void>()

function runAll(): void {
  for (const run of pending) run()
}

/** Runs `cleanUp` if the process exits before the returned function is called. */
export function atExit(cleanUp: () => void): () => void {
  const run = (): void => cleanUp()
  if (pending.size === 0) process.on('exit', runAll)
  pending.add(run)
  return () => {
    if (pending.delete(run) && pending.size === 0) process.off('exit', runAll)
  }
}

/** Like `atExit`, for a program that outlives this process. */
export const runOnExit = ([program, ...args]: readonly [string, ...string[]]): (() => void) =>
  atExit(() => void spawn(program, args, { detached: true, windowsHide: true, stdio: 'ignore' }))
