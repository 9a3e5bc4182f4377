/** A chunk is a range of consecutive seeds that one worker runs and reports on. */
import { scopes, type Scope } from './scopes.ts'
import type { Mode, NodeCount, SeedReport } from './seed-run.ts'
import { Counts, type CountsByName } from './runtime/counts.ts'
import { twice } from './self-test.ts'

/** Settings shared by all seeds of a campaign. */
export interface RunSettings {
  readonly scope: Scope
  readonly nodes?: NodeCount | undefined
  readonly flush?: Mode | undefined
  readonly replication?: Mode | undefined
  readonly isSelfTest?: true | undefined
}

export interface Chunk {
  readonly settings: RunSettings
  readonly from: number
  readonly count: number
}

export interface Failure {
  readonly seed: number
  readonly rule: string
  readonly message: string
}

export interface ChunkReport {
  readonly seeds: number
  readonly simulatedMs: number
  readonly leaders: number
  readonly commits: number
  readonly faults: CountsByName
  readonly failures: readonly Failure[]
}

export const emptyReport: ChunkReport = { seeds: 0, simulatedMs: 0, leaders: 0, commits: 0, faults: {}, failures: [] }

export async function runChunk({ settings, from, count }: Chunk): Promise<ChunkReport> {
  const { scope, isSelfTest, ...rest } = settings
  const run = isSelfTest ? twice(scope, scopes[scope]) : scopes[scope]
  let sum = emptyReport
  for (let seed = from; seed < from + count; seed++) sum = addReports(sum, reportOf(await run({ ...rest, seed })))
  return sum
}

export function addReports(one: ChunkReport, other: ChunkReport): ChunkReport {
  const faults = new Counts()
  faults.addAll(one.faults)
  faults.addAll(other.faults)
  return {
    seeds: one.seeds + other.seeds,
    simulatedMs: one.simulatedMs + other.simulatedMs,
    leaders: one.leaders + other.leaders,
    commits: one.commits + other.commits,
    faults: faults.byName,
    failures: [...one.failures, ...other.failures],
  }
}

function reportOf({ seed, simulatedMs, leaders, commits, faults, violation }: SeedReport): ChunkReport {
  const failures = violation === undefined ? [] : [{ seed, ...violation }]
  return { seeds: 1, simulatedMs, leaders, commits, faults, failures }
}
