/** Entry point of `npm run chaos -- failover`: measures the matrix in docs/reference/failover.md. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, cpus } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { errorMessage } from '../../src/lib/errors.ts'
import { integer, oneOf } from '../../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags, repeated } from '../../testkit/command-line.ts'
import { hasHaproxy } from '../../testkit/haproxy.ts'
import { missingTool } from '../../testkit/java/maven.ts'
import { parseJson } from '../../testkit/json.ts'
import { checkout, temporaryDirectory } from '../../testkit/paths.ts'
import { compileClients } from './clients.ts'
import { missingNamespaces } from './hosts.ts'
import { CELLS } from './partial/cells.ts'
import { type CellResult, PARTIAL_CLIENTS, type PartialPlan, partialTable } from './partial/results.ts'
import { CLIENTS, FAULTS, type Lane, planStages, type Sample } from './plan.ts'
import { matrixTable, recordedMatrix } from './table.ts'

const PAGE = join(checkout, 'docs/reference/failover.md')

/** The `given` names in their declared order; by default, all. */
const choose = <Name extends string>(names: readonly Name[], given: readonly string[] | undefined): Name[] =>
  names.filter((name) => given?.includes(name) ?? true)

const keysOf = <Name extends string>(table: Readonly<Record<Name, unknown>>): readonly Name[] =>
  Object.keys(table).filter((key): key is Name => key in table)

type Flags = {
  readonly rounds?: number
  readonly client?: readonly string[]
  readonly fault?: readonly string[]
  readonly target?: readonly string[]
  readonly partial?: true
  readonly cell?: readonly string[]
  readonly smoke?: true
  readonly record?: true
  readonly keep?: true
}

const TARGETS = ['leader', 'connected'] as const
const CELL_NAMES = CELLS.map(({ name }) => name)
const clientName = oneOf(keysOf({ ...CLIENTS, ...PARTIAL_CLIENTS }))
const faultName = oneOf(keysOf(FAULTS))
const cellName = oneOf(CELL_NAMES)

const commandLine = harnessCommand(
  'chaos failover',
  'Measures clients × faults, and fails if a message is lost or reordered. RAFTMQ_PROGRAM selects another build.',
)
  .option('--rounds <n>', 'rounds per cell (default: 10)', argument(integer(1)))
  .option('--client <name>', `${clientName.allowed}; repeatable (default: all)`, repeated(clientName))
  .option('--fault <name>', `${faultName.allowed}; repeatable (default: all)`, repeated(faultName))
  .option(
    '--target <name>',
    "leader, or connected: the client's node or proxy; repeatable (default: both)",
    repeated(oneOf(TARGETS)),
  )
  .option('--partial', 'measure partial failures instead, with every protocol at once (default: one round)')
  .option('--cell <name>', `implies --partial: ${cellName.allowed}; repeatable (default: all)`, repeated(cellName))
  .option('--smoke', 'as in CI: a killed and a silent leader, a hung fsync and slow DNS; judges no duration')
  .option('--record', 'replace the measured rows in docs/reference/failover.md')
  .option('--keep', 'keep the logs, as after a failure')

/**
 * Runs a program in private namespaces, which end every process that it starts. Returns its items, or undefined after a
 * failure whose reason it has printed.
 */
async function runLane<Item>(
  file: string,
  plan: Lane | PartialPlan,
  keepsLogs: (items: readonly Item[]) => boolean,
): Promise<readonly Item[] | undefined> {
  const dir = temporaryDirectory('failover')
  const program = [process.execPath, fileURLToPath(new URL(file, import.meta.url)), dir, JSON.stringify(plan)]
  const namespaces = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc']
  const child = spawn('unshare', [...namespaces, ...program], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [output] = await Promise.all([text(child.stdout), once(child, 'exit')])
  const items = child.exitCode === 0 ? parseJson<Item[]>(output) : undefined
  if (items === undefined || keepsLogs(items)) console.error(`logs: ${dir}`)
  else rmSync(dir, { recursive: true, force: true })
  return items
}

function record(section: string, update: (recorded: string, description: string) => string): void {
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model}), Node.js ${process.versions.node}`
  const description = `\`${['npm run chaos -- failover', ...process.argv.slice(2)].join(' ')}\` on ${machine}.`
  const pattern = new RegExp(`(?<=<!-- ${section} -->\\n)[^]*?(?=<!-- /${section} -->)`)
  writeFileSync(
    PAGE,
    readFileSync(PAGE, 'utf8').replace(pattern, (recorded) => update(recorded, description)),
  )
}

type Verdict = 'passed' | 'failed' | 'skipped'

function skip(reason: string): Verdict[] {
  console.log(`skipped: the failover matrix ${reason}`)
  return ['skipped']
}

const isCorrect = (samples: readonly Sample[] | undefined): boolean =>
  samples?.every(({ lost, reordered }) => lost + reordered === 0) === true

async function measureTotalFailures(flags: Flags): Promise<Verdict[]> {
  const smoke = { rounds: 1, client: ['own', 'java-stable'], fault: ['kill', 'drop'], target: ['leader'] }
  const { rounds = 10, client, fault, target } = { ...(flags.smoke === true ? smoke : {}), ...flags }
  const clients = choose(keysOf(CLIENTS), client)
  const stages = planStages({
    clients,
    faults: choose(keysOf(FAULTS), fault),
    rounds,
    targets: choose(TARGETS, target),
  })
  await compileClients(clients)

  const results: (readonly Sample[] | undefined)[] = []
  const run = (lane: Lane) => runLane<Sample>('lane.js', lane, (samples) => flags.keep ?? !isCorrect(samples))
  for (const lanes of stages) results.push(...(await Promise.all(lanes.map(run))))
  const measured = results.flatMap((samples) => samples ?? [])
  if (flags.record === true && results.every(isCorrect)) {
    record('matrix', (recorded, description) => recordedMatrix(recorded, measured, description))
  }
  console.log(`\n${matrixTable(measured)}\n`)
  return results.map((samples) => (isCorrect(samples) ? 'passed' : 'failed'))
}

const hasPassed = ({ problems }: CellResult): boolean => problems.length === 0

async function measurePartialFailures(flags: Flags): Promise<Verdict[]> {
  if (spawnSync('cc', ['--version']).status !== 0) return skip('needs a C compiler for partial failures')
  const isSmoke = flags.smoke === true
  const smoke = { client: ['own', 'java-stable', 'mqtt'], cell: ['fsync-hang-leader', 'dns-slow'] }
  const { rounds = 1, client, cell } = { ...(isSmoke ? smoke : {}), ...flags }
  const cells = Array.from({ length: rounds }, () => choose(CELL_NAMES, cell)).flat()
  const plan = { clients: choose(keysOf(PARTIAL_CLIENTS), client), cells, isSmoke }
  if (plan.clients.length === 0) throw new Error(`--partial needs one of ${keysOf(PARTIAL_CLIENTS).join(', ')}`)
  await compileClients(plan.clients)

  const results = await runLane<CellResult>('partial/lane.js', plan, (all) => flags.keep ?? !all.every(hasPassed))
  if (results === undefined) return ['failed']
  const table = partialTable(plan, results)
  if (flags.record === true) record('partial', (_, description) => `\n${table}\n\n${description}\n\n`)
  console.log(`\n${table}\n`)
  return results.map((result) => (hasPassed(result) ? 'passed' : 'failed'))
}

async function measure(flags: Flags): Promise<Verdict[]> {
  const isPartial = flags.partial === true || flags.cell !== undefined
  if (isPartial && (flags.fault ?? flags.target) !== undefined) {
    throw new Error('select partial failures with --cell, not with --fault or --target')
  }
  const partialOnly = flags.client?.find((name) => !(name in CLIENTS))
  if (!isPartial && partialOnly !== undefined) throw new Error(`--client ${partialOnly} needs --partial`)
  const tool = hasHaproxy() ? await missingTool() : 'haproxy'
  const skipReason = missingNamespaces() ?? (tool === undefined ? undefined : `needs ${tool}`)
  if (skipReason !== undefined) return skip(skipReason)
  return [
    ...(isPartial ? [] : await measureTotalFailures(flags)),
    ...(isPartial || flags.smoke === true ? await measurePartialFailures(flags) : []),
  ]
}

async function main(args: string[]): Promise<number> {
  const flags = readFlags<Flags>(commandLine, args)
  if (flags === 'help') {
    console.log(commandLine.helpInformation())
    return 0
  }
  const verdicts = await measure(flags)
  const count = (verdict: string): string => `${verdicts.filter((one) => one === verdict).length} ${verdict}`
  console.log(['passed', 'failed', 'skipped'].map(count).join(', '))
  return verdicts.includes('failed') ? 1 : 0
}

try {
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  console.error(errorMessage(error))
  process.exitCode = 1
}
