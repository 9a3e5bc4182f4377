import { appendFileSync } from 'node:fs'
import { Driver } from './driver.ts'
import type { Context, Scenario } from './scenario.ts'
import type { Target } from './target.ts'

/** Scenario timeouts only catch hangs, and machine speed varies threefold. */
const SLOW_MACHINE_FACTOR = 3

export interface Result {
  readonly name: string
  readonly outcome: 'passed' | 'failed' | 'skipped'
  readonly seconds: number
  readonly notes: readonly string[]
  readonly reason?: string
}

async function withTimeout(work: Promise<void>, timeoutMs: number): Promise<void> {
  let timer: NodeJS.Timeout | undefined
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`timed out after ${timeoutMs} ms`)), timeoutMs)
  })
  try {
    await Promise.race([work, timeout])
  } finally {
    clearTimeout(timer)
  }
}

async function runOne(scenario: Scenario, target: Target, run: string): Promise<Result> {
  const reason = scenario.skip?.(target)
  if (reason !== undefined) return { name: scenario.name, outcome: 'skipped', seconds: 0, notes: [], reason }
  const drivers: Driver[] = []
  const notes: string[] = []
  const context: Context = {
    target,
    async driver(options) {
      const driver = await Driver.start({ ...options, namesrv: target.namesrv })
      drivers.push(driver)
      return driver
    },
    name: (prefix) => `${prefix}-${run}`,
    note: (text) => notes.push(text),
  }
  const begun = performance.now()
  const seconds = (): number => (performance.now() - begun) / 1_000
  try {
    await withTimeout(scenario.run(context), SLOW_MACHINE_FACTOR * (scenario.timeoutMs ?? 90_000))
    return { name: scenario.name, outcome: 'passed', seconds: seconds(), notes }
  } catch (error) {
    const output = drivers.map((driver) => driver.output.trim()).filter((text) => text !== '')
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
    return { name: scenario.name, outcome: 'failed', seconds: seconds(), notes, reason: [text, ...output].join('\n') }
  } finally {
    await Promise.all(drivers.map((driver) => driver.close()))
  }
}

function print(result: Result): void {
  if (result.outcome === 'skipped') return console.log(`skipped: ${result.name}: ${result.reason}`)
  const mark = result.outcome === 'passed' ? '✓' : '✗'
  const notes = result.notes.join('; ')
  console.log(`${mark} ${result.name} (${result.seconds.toFixed(1)} s)${notes === '' ? '' : `  ${notes}`}`)
  if (result.outcome === 'failed') console.log((result.reason ?? '').replaceAll(/^/gm, '    '))
}

/** Adds a row for `.ci/run`, in the format of scripts/times.mjs. Scenarios share processes, so it has no CPU time. */
function recordTime({ name, seconds }: Result): void {
  const path = process.env['TIMES_FILE']
  if (path !== undefined) appendFileSync(path, `interop: ${name}\t${seconds.toFixed(1)}\t\n`)
}

/** Runs scenarios, one at a time per lane, and prints each result. `lanes` holds the target of each lane. */
export async function runScenarios(
  scenarios: readonly Scenario[],
  lanes: readonly Target[],
  name: string,
): Promise<Result[]> {
  const results: Result[] = []
  const waiting = [...scenarios]
  let started = 0
  const run = async (target: Target): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const result = await runOne(next, target, `${name}-${started++}`)
      results.push(result)
      print(result)
      recordTime(result)
    }
  }
  await Promise.all(lanes.map(run))
  return results
}
