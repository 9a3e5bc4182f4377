/** Accumulates the recorded runs of each release in `chaos/tally.json`, relative to the checkout. */
import { readFileSync, writeFileSync } from 'node:fs'
import { isBusy } from './cpu-load.ts'
import { gapText } from './gap-text.ts'
import type { Result } from './run-scenario.ts'
import { workloads } from './workloads.ts'

export interface Failure {
  /** The day on which the run was recorded. */
  readonly date: string
  /** Runs up to 0.3.0 recorded neither their seed nor their violations. */
  readonly seed?: number
  readonly violations?: readonly string[]
  /** Empty until a person has investigated. A test rejects a tally with an empty cause. */
  readonly cause: string
}

export interface TallyRow {
  runs: number
  rounds: number
  acknowledged: number
  lost: number
  skipped: number
  failures: Failure[]
  /** Send gaps. Gaps from busy machines are not recorded. */
  gapsMs: number[]
  deliveryGapsMs: number[]
  /** Messages lost per round, in modes that allow loss. */
  lostOfRounds: number[]
}

export type Tally = Record<string, TallyRow>

/** By the section of the changelog that the runs were made for, newest first. */
export type Releases = Record<string, Tally>

const TALLY = 'chaos/tally.json'
const MAX_VIOLATIONS = 5
/** Gaps kept per scenario. The oldest are dropped first. */
const MAX_GAPS = 1_000

/** Returns the new totals of the release in progress. */
export function addToTally(results: readonly Result[]): Tally {
  // `package.json` has the version of the previous release until the next one is made, so the changelog decides.
  const release = /^## (\S+)/m.exec(readFileSync('CHANGELOG.md', 'utf8'))?.[1] ?? 'Unreleased'
  // This function wrote the file from values of this type.
  const { [release]: before = {}, ...earlier }: Releases = JSON.parse(readFileSync(TALLY, 'utf8'))
  const tally = added(before, results, new Date().toISOString().slice(0, 10))
  writeFileSync(TALLY, `${JSON.stringify({ [release]: tally, ...earlier }, null, 1)}\n`)
  return tally
}

/** Returns a copy of the tally with these results added. */
export function added(before: Tally, results: readonly Result[], date: string): Tally {
  const tally: Tally = structuredClone(before)
  for (const result of results) {
    const { scenario, workload, mode, outcome, rounds, mayLoseMs, acknowledged, lost } = result
    const whose = workload === 'own' ? '' : `, ${workloads[workload].title}`
    const key = `${scenario} (${mode.flush} × ${mode.replication}${whose})`
    const none: TallyRow = {
      runs: 0,
      rounds: 0,
      acknowledged: 0,
      lost: 0,
      skipped: 0,
      failures: [],
      gapsMs: [],
      deliveryGapsMs: [],
      lostOfRounds: [],
    }
    const row = (tally[key] ??= none)
    if (outcome === 'skipped') {
      row.skipped += 1
      continue
    }
    row.runs += 1
    row.rounds += rounds.length
    row.acknowledged += acknowledged
    row.lost += lost
    if (outcome === 'failed') {
      row.failures.push({ date, seed: result.seed, violations: result.reasons.slice(0, MAX_VIOLATIONS), cause: '' })
    }
    if (mayLoseMs > 0) {
      row.lostOfRounds = [...row.lostOfRounds, ...rounds.map((round) => round.lost)].slice(-MAX_GAPS)
    }
    if (isBusy(result.busyBefore)) continue
    row.gapsMs = [...row.gapsMs, ...rounds.map(({ gapMs }) => gapMs)].slice(-MAX_GAPS)
    row.deliveryGapsMs = [...row.deliveryGapsMs, ...rounds.map((round) => round.deliveryGapMs)].slice(-MAX_GAPS)
  }
  return tally
}

export function tableOf(tally: Tally): string {
  const rows = Object.entries(tally).map(([key, row]) => {
    const { runs, rounds, acknowledged, lost, failures, skipped, gapsMs, deliveryGapsMs, lostOfRounds } = row
    const cells = [key, runs, rounds, acknowledged.toLocaleString('en'), lost, failures.length, skipped]
    return `| ${[...cells, gapText(gapsMs), gapText(deliveryGapsMs), gapText(lostOfRounds)].join(' | ')} |`
  })
  return [
    '| scenario | runs | rounds | acknowledged | lost | failed runs | skipped | sends ms | deliveries ms | lost in a round |',
    '| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |',
    ...rows,
  ].join('\n')
}
