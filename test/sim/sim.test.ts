import { describe, expect, test } from 'vitest'
import { scopeNames, scopes } from '../../sim/scopes.ts'
import type { SeedReport } from '../../sim/seed-run.ts'

/** A smoke test; `npm run sim` runs thousands of seeds. */
const seeds = {
  core: 120,
  node: 6,
  cluster: 2,
  mirror: 2,
  tier: 1,
  limits: 1,
  mqtt: 2,
  deletion: 2,
  starvation: 2,
  backup: 1,
  slaves: 1,
} as const

describe('safety and liveness under random faults', () => {
  for (const scope of scopeNames) {
    test(`${scope} seeds pass`, { timeout: 600_000 }, async () => {
      const reports: SeedReport[] = []
      for (let seed = 1; seed <= seeds[scope]; seed++) reports.push(await scopes[scope]({ seed }))
      expect(reports.filter(({ violation }) => violation !== undefined)).toEqual([])
      // Guard against runs that pass because nothing happens.
      const mean = (of: (report: SeedReport) => number): number =>
        reports.reduce((sum, report) => sum + of(report), 0) / reports.length
      expect(mean(({ commits }) => commits)).toBeGreaterThan(50)
      expect(mean(({ leaders }) => leaders)).toBeGreaterThan(scope === 'starvation' ? 1 : 2)
    })

    test(`a ${scope} seed produces an identical trace on every run`, { timeout: 600_000 }, async () => {
      const runs: { readonly lines: string[]; readonly hash: string }[] = []
      for (let time = 0; time < 2; time++) {
        const lines: string[] = []
        const { hash } = await scopes[scope]({ seed: 7, trace: (line) => lines.push(line) })
        runs.push({ lines, hash })
      }
      expect(runs[0]?.lines.length).toBeGreaterThan(scope === 'starvation' ? 10 : 100)
      expect(runs[1]).toEqual(runs[0])
    })
  }
})
