/** Reports the results of the chaos suite's `kill-leader` scenario as a benchmark. */
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Bench, Measured, Scenario } from '../scenario.ts'

const KILLS = 20
const ACKS = 5_000

export const failover: Scenario = {
  name: 'failover',
  title: `send stalls and message loss over ${KILLS} leader kills under load`,
  run: measure,
}

async function measure(bench: Bench): Promise<Measured> {
  const out = join(bench.dir, 'failover')
  const plan = ['--rounds', String(bench.isQuick ? 2 : KILLS), '--acks', String(bench.isQuick ? 1_000 : ACKS)]
  const lines = await chaos(['--scenario', 'kill-leader', '--rate', '5000', ...plan, '--out', out], bench)
  const { gapsMs, acknowledged, lost } = readReport(readFileSync(`${out}.json`, 'utf8'))
  if (lost > 0) throw new Error(`${lost} of ${acknowledged} acknowledged messages were lost`)
  return {
    metrics: [
      { name: 'longest gap between acknowledgements', unit: 'ms', values: gapsMs },
      { name: 'acknowledged messages verified', unit: '', values: [acknowledged] },
    ],
    notes: lines.filter((line) => /^(passed|failed): /.test(line)),
  }
}

function chaos(args: readonly string[], { dir, log }: Bench): Promise<readonly string[]> {
  const main = fileURLToPath(new URL('../../chaos/main.js', import.meta.url))
  const child = spawn(process.execPath, [main, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, TMPDIR: dir, TEMP: dir },
  })
  let text = ''
  let printed = 0
  child.stdout.on('data', (chunk: Buffer) => {
    text += chunk.toString()
    for (let end = text.indexOf('\n', printed); end !== -1; end = text.indexOf('\n', printed)) {
      log(text.slice(printed, end))
      printed = end + 1
    }
  })
  return new Promise((resolve, reject) => {
    child.once('error', reject)
    child.once('close', () => resolve(text.trim().split('\n')))
  })
}

export interface FailoverReport {
  readonly gapsMs: readonly number[]
  readonly acknowledged: number
  readonly lost: number
}

/** Parses the chaos suite's JSON report for a single scenario. */
export function readReport(text: string): FailoverReport {
  const results: unknown = JSON.parse(text)
  const result: unknown = Array.isArray(results) ? results[0] : undefined
  const rounds = at(result, 'rounds')
  if (!Array.isArray(rounds) || rounds.length === 0) throw new Error('the report contains no kills')
  return {
    gapsMs: rounds.map((round: unknown) => Number(at(round, 'gapMs'))),
    acknowledged: Number(at(result, 'acknowledged')),
    lost: Number(at(result, 'lost')),
  }
}

function at(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null || !Object.hasOwn(value, name)) throw new Error(`no ${name}`)
  return new Map<string, unknown>(Object.entries(value)).get(name)
}
