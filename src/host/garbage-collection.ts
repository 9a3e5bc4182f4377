/**
 * How V8 collects the garbage of a node's process.
 *
 * It marks the whole heap seldom. Many bytes that a node meets live outside V8's heap for a short time, small requests and what
 * checkpoints write. V8 counts them, and what grows by a fraction of the heap is soon there again at a hundred megabytes a
 * second. A node's heap is small, so letting it more than double costs little memory.
 *
 * And nothing is born old. Where much of what a piece of code made outlived a collection or two, as while a node starts or
 * its disk is slow for a moment, V8 makes all that comes from there in the old generation (`AllocationSite`): the records of
 * thousands of sends at once, each dead a moment later, which lie there until the whole heap is marked.
 */
import { setFlagsFromString } from 'node:v8'

/** A flag of V8, and V8's words for the same: who starts Node with one of them has decided. */
interface Choice {
  readonly flag: string
  readonly decided: RegExp
}

const choices: readonly Choice[] = [
  // By how many percent of what lives the old generation may grow until it is marked again.
  { flag: '--heap-growing-percent=100', decided: /^--(?:heap-growing-percent|initial-(?:old-space|heap)-size)\b/ },
  { flag: '--no-allocation-site-pretenuring', decided: /^--(?:no-)?allocation-site-pretenuring$/ },
]

/** `nodeArguments`: what Node itself was started with, `process.execArgv`. */
export function collectAsANodeDeps(nodeArguments: readonly string[], setFlag = setFlagsFromString): void {
  for (const { flag, decided } of choices) {
    if (!nodeArguments.some((argument) => decided.test(argument.replaceAll('_', '-')))) setFlag(flag)
  }
}
