/** Delivered rate and publish-to-handler latency against the offered rate, for each system in turn. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as z from 'zod/mini'
import { errorMessage } from '../../src/lib/errors.ts'
import { checkout } from '../../testkit/paths.ts'
import { environmentOf } from '../environment.ts'
import { publishSection } from '../publish.ts'
import { environmentText } from '../results.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'
import { startStealTimeMeter } from '../stolen-time.ts'
import { chartOf } from './chart.ts'
import { measureSystem, Point } from './measure.ts'
import { REFERENCE, type System, systems } from './systems.ts'
import { pointName, tablesOf } from './tables.ts'

const RATES = [2_000, 10_000, 30_000, 100_000]
/** The published runs by system, so that `--systems NAME --publish` can repeat one and keep the others. */
const PUBLISHED = join(checkout, 'node_modules/.cache/raftmq/bench/end-to-end.json')
const Runs = z.record(z.string(), z.object({ conditions: z.string(), points: z.array(Point) }))
type Runs = z.infer<typeof Runs>

export const endToEnd: Scenario = {
  name: 'end-to-end',
  title: 'a producer and a consumer in one process against RaftMQ, Kafka, NATS and DLedger',
  async run(bench) {
    const { publishes } = bench.settings
    const runs: Runs = publishes && existsSync(PUBLISHED) ? Runs.parse(JSON.parse(readFileSync(PUBLISHED, 'utf8'))) : {}
    const { available, notes } = await prepare(bench)
    const failures: string[] = []
    for (const system of available) {
      try {
        await runSystem(bench, system, runs).finally(() => publishes && publish(runs))
      } catch (error) {
        failures.push(`${system.name}: ${errorMessage(error)}`)
        bench.log(`${system.name} failed; continuing with the next system: ${errorMessage(error)}`)
      }
    }
    const samples = new Samples()
    for (const point of pointsOf(runs)) {
      samples.add(`${pointName(point)}: delivered`, '/s', point.delivered)
      samples.add(`${pointName(point)}: p99`, 'ms', point.p99)
    }
    const failed = failures.length === 0 ? {} : { failed: failures.join('\n') }
    return { metrics: samples.metrics, notes: [...notes, `\n${tablesOf(pointsOf(runs))}`], ...failed }
  },
}

/** Downloads and compiles everything before the first measurement. */
async function prepare({ settings, log }: Bench): Promise<{ available: System[]; notes: string[] }> {
  const all = systems.map(({ name }) => name)
  const names = settings.systems ?? systems.filter(({ isOptional }) => isOptional !== true).map(({ name }) => name)
  const unknown = names.find((name) => !all.includes(name))
  if (unknown !== undefined) throw new Error(`unknown system ${unknown}; choose from ${all.join(', ')}`)
  const available: System[] = []
  const notes: string[] = []
  for (const system of systems.filter(({ name }) => names.includes(name))) {
    try {
      await system.contender.load()
      available.push(system)
    } catch (error) {
      notes.push(`${system.name}: SKIPPED: ${errorMessage(error)}`)
    }
  }
  for (const note of notes) log(note)
  return { available, notes }
}

async function runSystem(bench: Bench, system: System, runs: Runs): Promise<void> {
  const dir = mkdtempSync(join(bench.dir, 'run-'))
  const environment = environmentOf(checkout, dir)
  const stolen = startStealTimeMeter()
  const points: Point[] = []
  try {
    await measureSystem(bench, { dir, children: bench.children }, system, {
      rates(bodyBytes) {
        const peak = pointsOf(runs).find(
          (point) => point.variant === REFERENCE && point.bodyBytes === bodyBytes && point.offered === 0,
        )
        const half = Math.round((peak?.delivered ?? 0) / 2_000) * 1_000
        const others = RATES.slice(0, bench.isQuick ? 1 : undefined).filter((rate) => Math.abs(rate - half) > half / 4)
        return [...others, ...(half > 0 ? [half] : [])].toSorted((a, b) => a - b)
      },
      record(point) {
        points.push(point)
        const conditions = environmentText({ environment, isQuick: bench.isQuick, stolenPercent: stolen() })
        runs[system.name] = { conditions: `${new Date().toISOString().slice(0, 10)}; ${conditions}`, points }
        bench.log(`${pointName(point)}: ${point.delivered}/s delivered, p99 ${point.p99} ms, ${point.failed} failed`)
      },
    })
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

const pointsOf = (runs: Runs): Point[] => systems.flatMap(({ name }) => runs[name]?.points ?? [])

function publish(runs: Runs): void {
  const points = pointsOf(runs)
  if (points.length === 0) return
  mkdirSync(dirname(PUBLISHED), { recursive: true })
  writeFileSync(PUBLISHED, JSON.stringify(runs))
  writeFileSync(join(checkout, 'docs/images/end-to-end.svg'), chartOf(points))
  const image = '![Delivered rate and p99 latency of each system](../docs/images/end-to-end.svg)'
  const conditions = Object.entries(runs).map(([name, run]) => `- \`${name}\`: ${run.conditions}`)
  publishSection('end-to-end', [image, tablesOf(points), conditions.join('\n')].join('\n\n'))
}
