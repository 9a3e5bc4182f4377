/**
 * V8 garbage collector tuning for broker processes.
 *
 * Fewer full collections: a broker allocates many short-lived buffers outside the heap. V8 counts them towards its
 * growth limit, which is reached quickly at 100 MB/s. The heap is small, so letting it double costs little memory.
 *
 * No pretenuring: if objects from one allocation site survive a few scavenges (at startup or during a disk stall), V8
 * allocates all later ones in the old generation. Short-lived send records would then accumulate until the next full
 * collection.
 */
import { setFlagsFromString } from 'node:v8'

/** A V8 flag, and a pattern for the user-supplied flags that take precedence over it. */
interface V8Flag {
  readonly flag: string
  readonly overriddenBy: RegExp
}

const v8Flags: readonly V8Flag[] = [
  // How much the old generation may grow, relative to live data, before the next full collection.
  { flag: '--heap-growing-percent=100', overriddenBy: /^--(?:heap-growing-percent|initial-(?:old-space|heap)-size)\b/ },
  { flag: '--no-allocation-site-pretenuring', overriddenBy: /^--(?:no-)?allocation-site-pretenuring$/ },
]

/** Sets the V8 flags that `execArgv` (`process.execArgv`) does not override. */
export function tuneGarbageCollector(execArgv: readonly string[], setFlag = setFlagsFromString): void {
  for (const { flag, overriddenBy } of v8Flags) {
    if (!execArgv.some((argument) => overriddenBy.test(argument.replaceAll('_', '-')))) setFlag(flag)
  }
}
