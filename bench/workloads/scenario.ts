/** The scenarios in which RocketMQ's own clients do what applications do: the workload matrix, and `scaling`. */
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import * as z from 'zod/mini'
import { present } from '../../src/lib/assert.ts'
import { classPath } from '../../testkit/java/maven.ts'
import { checkout } from '../../testkit/paths.ts'
import { cpuLimitObstacle } from '../cpu-limit.ts'
import { javaProgram, missingJavaTool } from '../peers/java-load.ts'
import { publishSection } from '../publish.ts'
import { type Bench, type Measured, Samples, type Scenario, type Skipped } from '../scenario.ts'
import { Cell, withEarlier } from './cells.ts'
import { missingForDeployed } from './machine.ts'
import {
  type ClientName,
  type LayoutName,
  type Row,
  ROWS,
  SCALING_LIMIT,
  select,
  SERIES,
  type SystemName,
} from './rows.ts'
import type { Programs } from './session.ts'
import { cellText, comparisonOf, scalingTableOf, sizingTableOf, tablesOf } from './tables.ts'

const SIZING = 'docs/operations/sizing.md'

export interface Plan {
  readonly layout: LayoutName | 'scaling'
  readonly systems: readonly SystemName[]
  /** Names of `ROWS`, or for `scaling` of `SERIES`. */
  readonly rows: readonly string[]
  readonly programs: Programs
  readonly dir: string
  readonly rounds: number
  readonly seconds: number
  readonly warmUpFactor: number
  readonly isQuick: boolean
  readonly profileDir: string | undefined
}

export const workloads: Scenario = {
  name: 'workloads',
  title: "what applications do with RocketMQ's Java clients, against RaftMQ, a master and slave, and controller mode",
  run(bench) {
    const { layouts, systems = ['raftmq', 'pair', 'controller'], rows } = bench.settings
    const names = select(
      'row',
      ROWS.map(({ name }) => name),
      rows,
    )
    return measure(bench, {
      name: 'workloads',
      layouts: select<LayoutName>('layout', ['loopback', 'deployed'], layouts),
      systems: select<SystemName>('system', ['raftmq', 'pair', 'controller', 'dledger'], systems),
      rows: names,
      loads: ROWS.filter(({ name }) => names.includes(name)),
      tablesOf,
      publish(cells) {
        publishSection('workloads', tablesOf(cells))
        publishSection('sizing', sizingTableOf(cells), SIZING)
        publishSection('comparison', comparisonOf(cells, 'en'), 'README.md')
        publishSection('comparison', comparisonOf(cells, 'zh'), 'README.zh-CN.md')
      },
    })
  },
}

export const scaling: Scenario = {
  name: 'scaling',
  title: 'one to three groups and proxy workers, with the same small share of a core for each process',
  async run(bench) {
    const names = select(
      'row',
      SERIES.map(({ name }) => name),
      bench.settings.rows,
    )
    const obstacle = await cpuLimitObstacle(SCALING_LIMIT)
    if (obstacle !== undefined) return { skipped: obstacle }
    return measure(bench, {
      name: 'scaling',
      layouts: ['scaling'],
      systems: ['raftmq'],
      rows: names,
      loads: SERIES.filter(({ name }) => names.includes(name)).map(({ row }) => row),
      tablesOf: scalingTableOf,
      publish: (cells) => publishSection('scaling', scalingTableOf(cells), SIZING),
    })
  },
}

interface Selection extends Pick<Plan, 'systems' | 'rows'> {
  /** Of the data file in `bench/results`. */
  readonly name: string
  readonly layouts: readonly Plan['layout'][]
  /** What the rows run. */
  readonly loads: readonly Row[]
  tablesOf(cells: readonly Cell[]): string
  /** Writes the pages. */
  publish(cells: readonly Cell[]): void
}

async function measure(bench: Bench, selection: Selection): Promise<Measured | Skipped> {
  const { settings, dir, rounds, isQuick } = bench
  const { systems, rows } = selection
  if (settings.runtimes.length > 1) throw new Error(`--node must be one executable, got ${settings.runtimes.join()}`)
  const missing = await missingJavaTool()
  if (missing !== undefined) return { skipped: `${missing} is not installed` }
  const programs = await download(selection.loads, systems)
  const file = join(checkout, `bench/results/${selection.name}.json`)
  const earlier = existsSync(file) ? z.array(Cell).parse(JSON.parse(readFileSync(file, 'utf8'))) : []
  const startMs = performance.now()
  const cells: Cell[] = []
  const notes: string[] = []
  const failures: string[] = []
  const samples = new Samples()
  // Publishes after every measurement, so that an interrupted run keeps its results.
  const record = (cell: Cell): void => {
    const { layout, row, system, outcome } = cell
    cells.push(cell)
    bench.log(`[${Math.round((performance.now() - startMs) / 1_000)} s] ${cellText(cell)}`)
    if (typeof outcome === 'string') failures.push(`${layout}, ${row}, ${system}`)
    else samples.add(`${layout}, ${row}, ${system}: delivered`, '/s', outcome.delivered)
    if (!settings.publishes) return
    const all = withEarlier(earlier, cells)
    writeFileSync(file, `[\n${all.map((one) => JSON.stringify(one)).join(',\n')}\n]\n`)
    selection.publish(all)
  }
  const { rowSeconds: seconds, warmUpFactor } = settings
  const profileDir = settings.profileDir === undefined ? undefined : resolve(settings.profileDir)
  for (const layout of selection.layouts) {
    const obstacle = layout === 'deployed' ? missingForDeployed() : undefined
    const plan = { layout, systems, rows, programs, dir, rounds, seconds, warmUpFactor, isQuick, profileDir }
    if (obstacle !== undefined) notes.push(`${layout}: SKIPPED: ${obstacle}`)
    else if (!(await measureLayout(bench, plan, record))) failures.push(`${layout}: see the errors above`)
  }
  const failed = failures.length === 0 ? {} : { failed: failures.join('; ') }
  return { metrics: samples.metrics, notes: [...notes, `\n${selection.tablesOf(cells)}`], ...failed }
}

/** A private network namespace cannot reach Maven's repository. */
async function download(rows: readonly Row[], systems: readonly SystemName[]): Promise<Programs> {
  const shared = ['Workload', 'Failures', 'Meter']
  const uses = (name: ClientName): boolean => rows.some(({ client }) => client === name)
  const hasStock = systems.some((name) => name !== 'raftmq')
  if (hasStock) await classPath('server-5.5')
  if (hasStock && uses('grpc')) await classPath('proxy-5.5')
  return {
    ...(uses('remoting') && { remoting: await javaProgram('client-5.5', 'RemotingWorkload', ...shared) }),
    ...(uses('grpc') && { grpc: await javaProgram('grpc-5.2', 'GrpcWorkload', ...shared) }),
  }
}

/** Resolves with whether the program ran to its end. The nodes inherit its Node.js. */
async function measureLayout(bench: Bench, plan: Plan, record: (cell: Cell) => void): Promise<boolean> {
  const [runtime = process.execPath] = bench.settings.runtimes
  const dir = mkdtempSync(join(plan.dir, `${plan.layout}-`))
  const program = [runtime, fileURLToPath(new URL('main.js', import.meta.url)), JSON.stringify({ ...plan, dir })]
  const [command = '', ...args] = plan.layout === 'deployed' ? ['unshare', '--net', ...program] : program
  const child = bench.children.start(command, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const readCells = async (): Promise<void> => {
    const input = present(child.stdout, 'a pipe')
    for await (const line of createInterface({ input })) record(Cell.parse(JSON.parse(line)))
  }
  await Promise.all([once(child, 'close'), readCells()])
  // The next layout needs the disk space.
  rmSync(dir, { recursive: true, force: true })
  return child.exitCode === 0
}
