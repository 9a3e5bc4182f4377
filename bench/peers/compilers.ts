/**
 * Whether JVMs are warm. They compile by how often code has run, and with the processor time that they get: no number of seconds
 * is right for every machine. So it is looked at what their compilers take.
 */
import { type Clock, sleep } from '../../src/lib/clock.ts'
import type { Thread } from '../process-usage.ts'

/** HotSpot's, cut to the 15 letters that Linux keeps of a name. */
const COMPILER = /^C[12] CompilerThre/
const WARM_BELOW_PERCENT = 5
const LOOK_MS = 5_000
const WAIT_MS_MAX = 600_000

/** Gives the percentage that compilers have of what `threads` took since this call; undefined where the system does not say. */
export function compilingFromNow(threads: () => readonly Thread[]): () => number | undefined {
  // Thread by thread: one that ends meanwhile takes its count with it.
  const before = new Map(threads().map(({ id, ticks }) => [id, ticks]))
  const taken = (some: readonly Thread[]): number =>
    some.reduce((sum, { id, ticks }) => sum + ticks - (before.get(id) ?? 0), 0)
  return () => {
    const all = threads()
    const compilers = all.filter(({ name }) => COMPILER.test(name))
    if (compilers.length === 0 || taken(all) === 0) return undefined
    return Math.round((1_000 * taken(compilers)) / taken(all)) / 10
  }
}

/** Resolves once compilers take little of what `threads` take. Rejects after ten minutes: a figure would be of the compilers. */
export async function untilCompiled(threads: () => readonly Thread[], clock: Clock): Promise<void> {
  for (let waitedMs = 0; waitedMs < WAIT_MS_MAX; waitedMs += LOOK_MS) {
    const compiling = compilingFromNow(threads)
    await sleep(clock, LOOK_MS)
    if ((compiling() ?? 0) < WARM_BELOW_PERCENT) return
  }
  throw new Error(`the JVMs are not warm after ${WAIT_MS_MAX / 1_000} s more of load`)
}
