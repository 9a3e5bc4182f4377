/** Runs each comparison as a scenario: in every round, both systems run once on a fresh data directory. */
import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../src/lib/errors.ts'
import { quickWorkload } from '../load/workload.ts'
import type { Bench, Scenario } from '../scenario.ts'
import { comparisons, type Entrant, wantsWarmJvms } from './comparisons.ts'
import { outcomeOf, type Round } from './outcome.ts'
import { runContender, type RunResult } from './run-contender.ts'

export const peerScenarios = comparisons.map(
  (comparison): Scenario => ({
    name: comparison.name,
    title: comparison.title,
    async run(bench) {
      const [ours, theirs] = comparison.entrants
      try {
        // Download and compile everything before the first measurement.
        for (const { contender } of comparison.entrants) await contender.load()
      } catch (error) {
        return { skipped: errorMessage(error) }
      }
      const rounds: Round[] = []
      while (rounds.length < bench.rounds) rounds.push([await runEntrant(bench, ours), await runEntrant(bench, theirs)])
      return outcomeOf(comparison, rounds)
    },
  }),
)

async function runEntrant(bench: Bench, { key, contender, workloads }: Entrant): Promise<RunResult> {
  const dir = mkdtempSync(join(bench.dir, 'run-'))
  try {
    const loads = bench.isQuick
      ? { workloads: workloads.map(quickWorkload), waitsForCompilers: () => false }
      : { workloads, waitsForCompilers: wantsWarmJvms }
    const result = await runContender(contender, loads, { dir, children: bench.children })
    for (const [name, { stats }] of result.workloads) {
      const { messages, seconds, p99, failed } = stats
      bench.log(`${key}, ${name}: ${Math.round(messages / seconds)}/s, p99 ${p99} ms, ${failed} failed`)
    }
    return result
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}
