/** The workload matrix: what RocketMQ's applications do, with its own clients, on RaftMQ and on RocketMQ. */
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import * as z from 'zod/mini'
import { classPath } from '../../testkit/java/maven.ts'
import { checkout } from '../../testkit/paths.ts'
import { javaProgram, missingJavaTool } from '../peers/java-load.ts'
import { publishSection } from '../publish.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'
import { Cell, cellText, sizingTableOf, tablesOf, withCell } from './cells.ts'
import { missingForDeployed } from './machine.ts'
import { type ClientName, type LayoutName, type Row, ROWS, select, type SystemName } from './rows.ts'
import type { Programs } from './session.ts'

/** The published cells, so that a later run can repeat some and keep the others. */
const PUBLISHED = join(checkout, 'node_modules/.cache/raftmq/bench/workloads.json')

export interface Plan {
  readonly layout: LayoutName
  readonly systems: readonly SystemName[]
  readonly rows: readonly Row[]
  readonly programs: Programs
  readonly dir: string
  readonly seconds: number
  readonly warmUpFactor: number
  readonly isQuick: boolean
  readonly profileDir: string | undefined
}

export const workloads: Scenario = {
  name: 'workloads',
  title: "what applications do with RocketMQ's Java clients, against RaftMQ, a master and slave, and DLedger",
  async run(bench) {
    const { settings, dir, isQuick } = bench
    const layouts = select<LayoutName>('layout', ['loopback', 'deployed'], settings.layouts)
    const systems = select<SystemName>('system', ['raftmq', 'pair', 'dledger'], settings.systems)
    const allRows = ROWS.map(({ name }) => name)
    const rowNames = select('row', allRows, settings.rows)
    const rows = ROWS.filter(({ name }) => rowNames.includes(name))
    const missing = await missingJavaTool()
    if (missing !== undefined) return { skipped: `${missing} is not installed` }
    const programs = await download(rows, systems)
    const startMs = performance.now()
    const cells: Cell[] = []
    const notes: string[] = []
    const failures: string[] = []
    const record = (cell: Cell): void => {
      cells.push(cell)
      bench.log(`[${Math.round((performance.now() - startMs) / 1_000)} s] ${cellText(cell)}`)
      if (typeof cell.outcome === 'string') failures.push(`${cell.layout}, ${cell.system}, ${cell.row}`)
      if (settings.publishes) publish(cell)
    }
    const { rowSeconds: seconds, warmUpFactor } = settings
    const profileDir = settings.profileDir === undefined ? undefined : resolve(settings.profileDir)
    for (const layout of layouts) {
      const obstacle = layout === 'deployed' ? missingForDeployed() : undefined
      const plan = { layout, systems, rows, programs, dir, seconds, warmUpFactor, isQuick, profileDir }
      if (obstacle !== undefined) notes.push(`${layout}: SKIPPED: ${obstacle}`)
      else if (!(await measureLayout(bench, plan, record))) failures.push(`${layout}: see the errors above`)
    }
    const samples = new Samples()
    for (const { layout, system, row, outcome } of cells) {
      if (typeof outcome !== 'string') samples.add(`${layout}, ${system}, ${row}: delivered`, '/s', outcome.delivered)
    }
    const failed = failures.length === 0 ? {} : { failed: failures.join('; ') }
    return { metrics: samples.metrics, notes: [...notes, `\n${tablesOf(cells)}`], ...failed }
  },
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

/** Resolves with whether every system started. */
async function measureLayout({ children }: Bench, plan: Plan, record: (cell: Cell) => void): Promise<boolean> {
  const program = [process.execPath, fileURLToPath(new URL('main.js', import.meta.url)), JSON.stringify(plan)]
  const [command = '', ...args] = plan.layout === 'deployed' ? ['unshare', '--net', ...program] : program
  const child = children.start(command, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const closed = once(child, 'close')
  if (child.stdout !== null) {
    for await (const line of createInterface({ input: child.stdout })) record(Cell.parse(JSON.parse(line)))
  }
  await closed
  return child.exitCode === 0
}

/** Called after every row, so that an interrupted run keeps its results. */
function publish(cell: Cell): void {
  const earlier = existsSync(PUBLISHED) ? z.array(Cell).parse(JSON.parse(readFileSync(PUBLISHED, 'utf8'))) : []
  const cells = withCell(earlier, cell)
  mkdirSync(dirname(PUBLISHED), { recursive: true })
  writeFileSync(PUBLISHED, JSON.stringify(cells))
  publishSection('workloads', tablesOf(cells))
  if (cell.system === 'raftmq') publishSection('sizing', sizingTableOf(cells), 'docs/operations/sizing.md')
}
