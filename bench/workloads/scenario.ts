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
import {
  buildsTableOf,
  ceilingsTableOf,
  costsTableOf,
  deployedTableOf,
  scalingTableOf,
  sizingTableOf,
} from './derived-tables.ts'
import { missingFor } from './machine.ts'
import {
  type ClientName,
  delaysTitle,
  IO_THREADS,
  type LayoutName,
  pointOf,
  type Row,
  ROWS,
  SCALING_LIMIT,
  select,
  SYSTEM_NAMES,
  type SystemName,
  WAITING_ROWS,
} from './rows.ts'
import type { Delays } from '../options.ts'
import type { Programs } from './session.ts'
import { cellText, comparisonOf, tableOf } from './tables.ts'

const CORES_PAGE = 'bench/results/cores.md'

const NO_DELAYS: Delays = { syncMs: 0, roundTripMs: 0 }
const DELAYS: Record<LayoutName, Delays> = {
  loopback: NO_DELAYS,
  secured: NO_DELAYS,
  deployed: { syncMs: 2, roundTripMs: 2 },
}

export interface Part {
  /** One of `LAYOUTS`, `scaling`, or for `slow-disks` a description of the delays. */
  readonly layout: string
  /** Names of `ROWS`. */
  readonly rows: readonly string[]
}

export interface Plan {
  /** They run one after another, and share the load generators. */
  readonly parts: readonly Part[]
  readonly delays: Delays
  /** If set, each row runs with each of these numbers of senders. */
  readonly senders: readonly number[] | undefined
  readonly producers: number
  readonly otherBuild: string | undefined
  /** Names of `SYSTEMS`, or for `scaling` texts of a `Point`. */
  readonly systems: readonly string[]
  readonly programs: Programs
  readonly dir: string
  readonly rounds: number
  readonly seconds: number
  readonly warmUpFactor: number
  readonly isQuick: boolean
  readonly profileDir: string | undefined
}

const ROW_NAMES = ROWS.map(({ name }) => name)

function systemsOf({ settings }: Bench, defaults: readonly SystemName[]): SystemName[] {
  const withOther = settings.otherBuild === undefined ? defaults : ['other', ...defaults]
  return select('system', SYSTEM_NAMES, settings.systems ?? withOther)
}

export const workloads: Scenario = {
  name: 'workloads',
  title: "what applications do with RocketMQ's Java clients, against RaftMQ, a master and slave, and controller mode",
  run(bench) {
    const { layouts, senders } = bench.settings
    const rows = select('row', ROW_NAMES, bench.settings.rows)
    return measure(bench, {
      name: 'workloads',
      parts: select<LayoutName>('layout', ['loopback', 'secured', 'deployed'], layouts).map((layout) => ({
        layout,
        rows,
        delays: DELAYS[layout],
      })),
      systems: systemsOf(bench, ['raftmq', 'pair', 'controller']),
      senders,
      tableOf,
      publish(cells) {
        publishSection('workloads', tableOf(cells))
        publishComparison()
      },
    })
  },
}

const CORES_ROWS = { loopback: ['plain', 'timers', 'pop'], secured: ['plain', 'grpc-push'] }
const CORES_TABLES = { ceilings: ceilingsTableOf, builds: buildsTableOf, cores: costsTableOf }

export const cores: Scenario = {
  name: 'cores',
  title: 'the CPU time of all threads and of the busiest, and the ceilings that follow for hosts with eight cores',
  run(bench) {
    const { layouts, senders = [64, 512] } = bench.settings
    const rows = select('row', [...new Set(Object.values(CORES_ROWS).flat())], bench.settings.rows)
    const tables = Object.entries(CORES_TABLES)
    return measure(bench, {
      name: 'cores',
      parts: select('layout', ['loopback', 'secured'] as const, layouts)
        .map((layout) => ({ layout, rows: rows.filter((row) => CORES_ROWS[layout].includes(row)), delays: NO_DELAYS }))
        .filter((part) => part.rows.length > 0),
      systems: systemsOf(bench, ['raftmq', 'io-2', 'pair']),
      senders,
      tableOf: (cells) => tables.map(([, table]) => table(cells)).join('\n\n'),
      publish(cells) {
        for (const [section, table] of tables) publishSection(section, table(cells), CORES_PAGE)
        publishSection('deployed', deployedTableOf(cells, 'en'), 'README.md')
        publishSection('deployed', deployedTableOf(cells, 'zh'), 'README.zh-CN.md')
      },
    })
  },
}

const SIZING_ROWS = ['plain', 'ordered', 'timers', 'pop', 'grpc-push', 'transactions']

export const sizing: Scenario = {
  name: 'sizing',
  title: 'the rate to plan for in one group with TLS and ACLs, for each kind of message',
  run(bench) {
    const { rows = SIZING_ROWS, systems = ['raftmq', 'io-2'], senders } = bench.settings
    return measure(bench, {
      name: 'sizing',
      parts: [{ layout: 'secured', rows: select('row', ROW_NAMES, rows), delays: NO_DELAYS }],
      systems: select('system', [...IO_THREADS.keys()], systems),
      senders,
      tableOf: sizingTableOf,
      publish: (cells) => publishSection('sizing', sizingTableOf(cells), 'docs/operations/sizing.md'),
    })
  },
}

export const slowDisks: Scenario = {
  name: 'slow-disks',
  title: 'blocking senders with slower syncs and round trips, against RaftMQ, a master and slave, and the floor',
  run(bench) {
    const { delays, senders = [1, 16, 64], rows: chosen = ['plain'] } = bench.settings
    const rows = select('row', WAITING_ROWS, chosen)
    return measure(bench, {
      name: 'slow-disks',
      parts: delays.map((one) => ({ layout: delaysTitle(one), rows, delays: one })),
      systems: systemsOf(bench, ['raftmq', 'pair', 'floor']),
      senders,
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
  title: 'more I/O threads and groups, with the same small share of a core for each thread',
  async run(bench) {
    const { rows = ['plain'], systems = ['1:0', '1:1', '1:2', '1:4', '2:2', '3:2'], senders } = bench.settings
    for (const system of systems) pointOf(system)
    const obstacle = await cpuLimitObstacle(SCALING_LIMIT)
    if (obstacle !== undefined) return { skipped: obstacle }
    return measure(bench, {
      name: 'scaling',
      parts: [{ layout: 'scaling', rows: select('row', ['plain', 'grpc-push'], rows), delays: NO_DELAYS }],
      systems,
      senders,
      tableOf: scalingTableOf,
      publish: (cells) => publishSection('scaling', scalingTableOf(cells), CORES_PAGE),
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

interface Selection extends Pick<Plan, 'systems' | 'senders'> {
  /** Of the data file in `bench/results`. */
  readonly name: string
  readonly parts: readonly (Part & Pick<Plan, 'delays'>)[]
  tableOf(cells: readonly Cell[]): string
  /** Writes the pages. */
  publish(cells: readonly Cell[]): void
}

async function measure(bench: Bench, selection: Selection): Promise<Measured | Skipped> {
  const { settings, dir, rounds, isQuick } = bench
  const { systems, parts, senders } = selection
  const otherBuild = settings.otherBuild === undefined ? undefined : resolve(settings.otherBuild)
  if (systems.includes('other') && (otherBuild === undefined || !existsSync(join(otherBuild, 'cli/main.js')))) {
    throw new Error('the system other needs --other, with the dist directory of a build of RaftMQ')
  }
  if (settings.runtimes.length > 1) throw new Error(`--node must be one executable, got ${settings.runtimes.join()}`)
  const missing = await missingJavaTool()
  if (missing !== undefined) return { skipped: `${missing} is not installed` }
  const loads = ROWS.filter(({ name }) => parts.some(({ rows }) => rows.includes(name)))
  const programs = await download(loads, systems)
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
  const { rowSeconds: seconds, warmUpFactor, producers } = settings
  const profileDir = settings.profileDir === undefined ? undefined : resolve(settings.profileDir)
  const shared = { systems, otherBuild, senders, producers, programs, dir, rounds, seconds, warmUpFactor, isQuick }
  for (const [delays, together] of Map.groupBy(parts, (part) => part.delays)) {
    const layout = together.map((part) => part.layout).join(', ')
    const lacksHaproxy = layout === 'deployed' && !hasHaproxy()
    const obstacle = missingFor(delays) ?? (lacksHaproxy ? 'it needs HAProxy; run npm run tools -- haproxy' : undefined)
    const plan = { parts: together, delays, profileDir, ...shared }
    if (obstacle !== undefined) notes.push(`${layout}: SKIPPED: ${obstacle}`)
    else if (!(await runPlan(bench, plan, record))) failures.push(`${layout}: see the errors above`)
  }
  const failed = failures.length === 0 ? {} : { failed: failures.join('; ') }
  return { metrics: samples.metrics, notes: [...notes, `\n${selection.tableOf(cells)}`], ...failed }
}

/** A private network namespace cannot reach Maven's repository. */
async function download(rows: readonly Row[], systems: readonly string[]): Promise<Programs> {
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
async function runPlan(bench: Bench, plan: Plan, record: (cell: Cell) => void): Promise<boolean> {
  const [runtime = process.execPath] = bench.settings.runtimes
  const dir = mkdtempSync(join(plan.dir, 'plan-'))
  const program = [runtime, fileURLToPath(new URL('main.ts', import.meta.url)), JSON.stringify({ ...plan, dir })]
  const [command = '', ...args] = plan.delays.roundTripMs > 0 ? ['unshare', '--net', ...program] : program
  const child = bench.children.start(command, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const readCells = async (): Promise<void> => {
    const input = present(child.stdout, 'a pipe')
    for await (const line of createInterface({ input })) record(Cell.parse(JSON.parse(line)))
  }
  await Promise.all([once(child, 'close'), readCells()])
  // A program that failed has left its data behind.
  rmSync(dir, { recursive: true, force: true })
  return child.exitCode === 0
}
