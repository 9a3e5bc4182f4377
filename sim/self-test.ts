/** Checks of the simulator itself, for `npm run sim -- --self-test`. */
import { isDeepStrictEqual } from 'node:util'
import type { Scope } from './scopes.ts'
import type { RunSeed, SeedReport } from './seed-run.ts'

/** These inject one or two lasting faults instead of a stream of short ones. */
const CALM_SCOPES: ReadonlySet<Scope> = new Set(['starvation', 'liveness'])

/** Runs each seed twice. It is a violation if the traces differ, or are too short to prove anything. */
export function twice(scope: Scope, run: RunSeed): RunSeed {
  return async (request) => {
    const traced = async () => {
      const lines: string[] = []
      return { lines, report: await run({ ...request, trace: (line) => lines.push(line) }) }
    }
    const { lines, report } = await traced()
    for (const line of lines) request.trace?.(line)
    if (report.violation !== undefined) return report
    const again = await traced()
    const failed = (message: string): SeedReport => ({ ...report, violation: { rule: 'determinism', message } })
    if (lines.length <= (CALM_SCOPES.has(scope) ? 10 : 100)) return failed(`the trace has only ${lines.length} lines`)
    if (report.hash === again.report.hash && isDeepStrictEqual(lines, again.lines)) return report
    return failed(
      `a second run differs at: ${lines.find((line, at) => line !== again.lines[at]) ?? 'the hash or the end'}`,
    )
  }
}

/** Throws if the seeds of a scope may have passed only because nothing happened. */
export function checkActivity(
  scope: Scope,
  { seeds, commits, leaders }: Record<'seeds' | 'commits' | 'leaders', number>,
): void {
  if (commits > 50 * seeds && leaders > (CALM_SCOPES.has(scope) ? 1 : 2) * seeds) return
  throw new Error(
    `✗ ${seeds} ${scope} seeds had only ${commits} entries and ${leaders} leaders; check their workloads and faults`,
  )
}
