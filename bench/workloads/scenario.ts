/** The scenarios in which RocketMQ's own clients do what applications do. */
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import * as z from 'zod/mini'
import { present } from '../../src/lib/assert.ts'
import { hasHaproxy } from '../../testkit/haproxy.ts'
import { classPath } from '../../testkit/java/maven.ts'
import { checkout } from '../../testkit/paths.ts'
import { cpuLimitObstacle } from '../cpu-limit.ts'
import { javaProgram, missingJavaTool } from '../peers/java-load.ts'
import { publishSection } from '../publish.ts'
import { type Bench, type Measured, Samples, type Scenario, type Skipped } from '../scenario.ts'
import { Cell, withEarlier } from './cells.ts'
import { missingFor } from './machine.ts'
import {
  type ClientName,
  delaysTitle,
  type LayoutName,
  type Row,
  ROWS,
  SCALING_LIMIT,
  select,
  SERIES,
  type SystemName,
  WAITING_ROWS,
} from './rows.ts'
import type { Delays } from '../options.ts'
import type { Programs } from './session.ts'
import { cellText, comparisonOf, scalingTableOf, sizingTableOf, tableOf } from './tables.ts'

const SIZING = 'docs/operations/sizing.md'

const NO_DELAYS: Delays = { syncMs: 0, roundTripMs: 0 }
const DELAYS: Record<LayoutName, Delays> = {
  loopback: NO_DELAYS,
  secured: NO_DELAYS,
  deployed: { syncMs: 2, roundTripMs: 2 },
}

export interface Plan {
  /** One of `LAYOUTS`, `scaling`, or for `slow-disks` a description of the delays. */
  readonly layout: string
  readonly delays: Delays
  /** If set, each row runs with each of these numbers of senders. */
  readonly senders: readonly number[] | undefined
  readonly otherBuild: string | undefined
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
      layouts: select<LayoutName>('layout', ['loopback', 'secured', 'deployed'], layouts).map((layout) => ({
        layout,
        delays: DELAYS[layout],
      })),
      systems: select<SystemName>('system', ['raftmq', 'other', 'pair', 'controller', 'dledger'], systems),
      rows: names,
      loads: ROWS.filter(({ name }) => names.includes(name)),
      tableOf,
      publish(cells) {
        publishSection('workloads', tableOf(cells))
        publishSection('sizing', sizingTableOf(cells), SIZING)
        publishComparison()
      },
    })
  },
}

export const slowDisks: Scenario = {
  name: 'slow-disks',
  title: 'blocking senders with slower syncs and round trips, against RaftMQ, a master and slave, and the floor',
  run(bench) {
    const { delays, senders, systems = ['raftmq', 'pair', 'floor'], rows = ['plain'] } = bench.settings
    const names = select('row', WAITING_ROWS, rows)
    return measure(bench, {
      name: 'slow-disks',
      layouts: delays.map((one) => ({ layout: delaysTitle(one), delays: one })),
      systems: select<SystemName>('system', ['raftmq', 'other', 'pair', 'controller', 'floor'], systems),
      rows: names,
      senders,
      loads: ROWS.filter(({ name }) => names.includes(name)),
      tableOf,
      publish(cells) {
        publishSection('slow-disks', tableOf(cells))
        publishComparison()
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
      layouts: [{ layout: 'scaling', delays: NO_DELAYS }],
      systems: ['raftmq'],
      rows: names,
      loads: SERIES.filter(({ name }) => names.includes(name)).map(({ row }) => row),
      tableOf: scalingTableOf,
      publish: (cells) => publishSection('scaling', scalingTableOf(cells), SIZING),
    })
  },
}

const dataFileOf = (name: string): string => join(checkout, `bench/results/${name}.json`)

function publishedCells(name: string): Cell[] {
  const file = dataFileOf(name)
  return existsSync(file) ? z.array(Cell).parse(JSON.parse(readFileSync(file, 'utf8'))) : []
}

function publishComparison(): void {
  const cells = [workloads.name, slowDisks.name].flatMap(publishedCells)
  publishSection('comparison', comparisonOf(cells, 'en'), 'README.md')
  publishSection('comparison', comparisonOf(cells, 'zh'), 'README.zh-CN.md')
}

interface Selection extends Pick<Plan, 'systems' | 'rows'> {
  /** Of the data file in `bench/results`. */
  readonly name: string
  readonly layouts: readonly Pick<Plan, 'layout' | 'delays'>[]
  readonly senders?: readonly number[]
  /** What the rows run. */
  readonly loads: readonly Row[]
  tableOf(cells: readonly Cell[]): string
  /** Writes the pages. */
  publish(cells: readonly Cell[]): void
}

async function measure(bench: Bench, selection: Selection): Promise<Measured | Skipped> {
  const { settings, dir, rounds, isQuick } = bench
  const { systems, rows, senders } = selection
  const otherBuild = settings.otherBuild === undefined ? undefined : resolve(settings.otherBuild)
  if (systems.includes('other') && (otherBuild === undefined || !existsSync(join(otherBuild, 'cli/main.js')))) {
    throw new Error('the system other needs --other, with the dist directory of a build of RaftMQ')
  }
  if (settings.runtimes.length > 1) throw new Error(`--node must be one executable, got ${settings.runtimes.join()}`)
  const missing = await missingJavaTool()
  if (missing !== undefined) return { skipped: `${missing} is not installed` }
  const programs = await download(selection.loads, systems)
  const earlier = publishedCells(selection.name)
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
    writeFileSync(dataFileOf(selection.name), `[\n${all.map((one) => JSON.stringify(one)).join(',\n')}\n]\n`)
    selection.publish(all)
  }
  const { rowSeconds: seconds, warmUpFactor } = settings
  const profileDir = settings.profileDir === undefined ? undefined : resolve(settings.profileDir)
  const shared = { systems, otherBuild, rows, senders, programs, dir, rounds, seconds, warmUpFactor, isQuick }
  for (const { layout, delays } of selection.layouts) {
    const lacksHaproxy = layout === 'deployed' && !hasHaproxy()
    const obstacle = missingFor(delays) ?? (lacksHaproxy ? 'it needs HAProxy; run npm run tools -- haproxy' : undefined)
    const plan = { layout, delays, profileDir, ...shared }
    if (obstacle !== undefined) notes.push(`${layout}: SKIPPED: ${obstacle}`)
    else if (!(await measureLayout(bench, plan, record))) failures.push(`${layout}: see the errors above`)
  }
  const failed = failures.length === 0 ? {} : { failed: failures.join('; ') }
  return { metrics: samples.metrics, notes: [...notes, `\n${selection.tableOf(cells)}`], ...failed }
}

/** A private network namespace cannot reach Maven's repository. */
async function download(rows: readonly Row[], systems: readonly SystemName[]): Promise<Programs> {
  const shared = ['Workload', 'Failures', 'Meter']
  const uses = (name: ClientName): boolean => rows.some(({ client }) => client === name)
  const hasStock = systems.some((name) => ['pair', 'controller', 'dledger'].includes(name))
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
  const dir = mkdtempSync(join(plan.dir, 'layout-'))
  const program = [runtime, fileURLToPath(new URL('main.ts', import.meta.url)), JSON.stringify({ ...plan, dir })]
  const [command = '', ...args] = plan.delays.roundTripMs > 0 ? ['unshare', '--net', ...program] : program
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
