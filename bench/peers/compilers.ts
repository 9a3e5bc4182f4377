/**
 * Detects when JVMs are warm. JIT compilation depends on call counts and available CPU, so no fixed warm-up time suits
 * every machine; this module watches the CPU share of the compiler threads instead.
 */
import { type Clock, sleep } from '../../src/lib/clock.ts'
import type { Thread } from '../process-usage.ts'

/** HotSpot's compiler thread names, which Linux truncates to 15 characters. */
const COMPILER = /^C[12] CompilerThre/
const WARM_BELOW_PERCENT = 5
const POLL_MS = 5_000
const WAIT_MS_MAX = 600_000

/**
 * Returns a function that reports the compilers' percentage of the CPU time used since this call, or undefined if it is
 * unavailable.
 */
export function compilingFromNow(threads: () => readonly Thread[]): () => number | undefined {
  // Track each thread separately, because a thread's count disappears when it exits.
  const before = new Map(threads().map(({ id, ticks }) => [id, ticks]))
  const ticksSince = (some: readonly Thread[]): number =>
    some.reduce((sum, { id, ticks }) => sum + ticks - (before.get(id) ?? 0), 0)
  return () => {
    const all = threads()
    const compilers = all.filter(({ name }) => COMPILER.test(name))
    if (compilers.length === 0 || ticksSince(all) === 0) return undefined
    return Math.round((1_000 * ticksSince(compilers)) / ticksSince(all)) / 10
  }
}

/** Resolves once the compilers use less than 5% of the CPU time. Rejects after ten minutes. */
export async function untilCompiled(threads: () => readonly Thread[], clock: Clock): Promise<void> {
  for (let waitedMs = 0; waitedMs < WAIT_MS_MAX; waitedMs += POLL_MS) {
    const compiling = compilingFromNow(threads)
    await sleep(clock, POLL_MS)
    if ((compiling() ?? 0) < WARM_BELOW_PERCENT) return
  }
  throw new Error(`the JVMs are not warm after ${WAIT_MS_MAX / 1_000} s of additional load`)
}
