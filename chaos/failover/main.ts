/** Entry point of `npm run chaos -- failover`: measures the matrices in docs/reference/failover.md. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { availableParallelism, cpus } from 'node:os'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { errorMessage } from '../../src/lib/errors.ts'
import { integer, oneOf } from '../../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags, repeated } from '../../testkit/command-line.ts'
import { hasHaproxy } from '../../testkit/haproxy.ts'
import { missingTool } from '../../testkit/java/maven.ts'
import { parseJson } from '../../testkit/json.ts'
import { temporaryDirectory } from '../../testkit/paths.ts'
import { goSkipReason } from '../../testkit/sdks/go-client.ts'
import { pythonSkipReason } from '../../testkit/sdks/python-client.ts'
import { PARTIAL_CELLS, TOTAL_CELLS } from './cells.ts'
import { type ClientName, compileClients } from './clients.ts'
import { canCreateHosts } from './hosts.ts'
import { type Lane, PARTIAL, planStages, type Selection, TOTAL } from './matrices.ts'
import { recordMatrix, recordPartial } from './recording.ts'
import { matrixTable, partialTable, type Result } from './table.ts'

type Flags = Partial<Selection> & {
  readonly partial?: true
  readonly smoke?: true
  readonly record?: true
  readonly keep?: true
}

const TARGETS = ['leader', 'connected'] as const
const clientName = oneOf(Object.keys({ ...TOTAL.titles, ...PARTIAL.titles }))
const faultName = oneOf([...new Set(TOTAL_CELLS.flatMap(({ fault }) => fault ?? []))])
const cellName = oneOf(PARTIAL_CELLS.map(({ name }) => name))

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
  .option('--record', 'update chaos/failover/recorded.json and the summaries in docs/reference/failover.md')
  .option('--keep', 'keep the logs, as after a failure')

const hasPassed = ({ problems }: Result): boolean => problems.length === 0

/**
 * Runs a lane in private namespaces, which end every process that it starts. Returns undefined after a failure whose
 * reason it has printed.
 */
async function runLane(lane: Lane, keepsLogs: boolean): Promise<readonly Result[] | undefined> {
  const dir = temporaryDirectory('failover')
  const program = [process.execPath, fileURLToPath(new URL('lane.ts', import.meta.url)), dir, JSON.stringify(lane)]
  const namespaces = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc']
  const child = spawn('unshare', [...namespaces, ...program], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [output] = await Promise.all([text(child.stdout), once(child, 'exit')])
  const results = child.exitCode === 0 ? parseJson<Result[]>(output) : undefined
  for (const { title, problems } of results ?? []) for (const problem of problems) console.error(`${title}: ${problem}`)
  if (keepsLogs || results?.every(hasPassed) !== true) console.error(`logs: ${dir}`)
  else rmSync(dir, { recursive: true, force: true })
  return results
}

function describeRun(): string {
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model}), Node.js ${process.versions.node}`
  return `\`${['npm run chaos -- failover', ...process.argv.slice(2)].join(' ')}\` on ${machine}.`
}

async function requireTools(needsCompiler: boolean, clients: readonly ClientName[]): Promise<void> {
  const javaTool = await missingTool()
  const missing = [
    ...(canCreateHosts() ? [] : ['network namespaces (root on Linux, iproute2 and util-linux)']),
    ...(hasHaproxy() ? [] : ['HAProxy (haproxy)']),
    ...(javaTool === undefined ? [] : [`a JDK and Maven (${javaTool})`]),
    ...(!needsCompiler || spawnSync('cc', ['--version']).status === 0 ? [] : ['a C compiler (cc)']),
    ...(clients.includes('grpc-go') && (await goSkipReason()) !== undefined ? ['Go (go)'] : []),
    ...(clients.includes('grpc-python') && (await pythonSkipReason()) !== undefined ? ['python3 with pip'] : []),
  ]
  if (missing.length > 0) throw new Error(`the failover matrix cannot run without ${missing.join('; ')}`)
}

/** Returns whether each cell has passed. A lane that has not finished counts as one failure. */
async function measure({ partial, smoke, record: records, keep, ...given }: Flags): Promise<boolean[]> {
  const isPartial = partial === true || given.cell !== undefined
  if (isPartial && (given.fault ?? given.target) !== undefined) {
    throw new Error('select partial failures with --cell, not with --fault or --target')
  }
  const partialOnly = given.client?.find((name) => !(name in TOTAL.titles))
  if (!isPartial && partialOnly !== undefined) throw new Error(`--client ${partialOnly} needs --partial`)
  const matrices = isPartial ? [PARTIAL] : smoke ? [TOTAL, PARTIAL] : [TOTAL]
  const plans = matrices.map((matrix) => ({ matrix, stages: planStages(matrix, given, smoke === true) }))
  const empty = plans.find(({ stages }) => stages.flat().length === 0)
  if (empty !== undefined) {
    throw new Error(`the options select no row of the matrix of ${Object.keys(empty.matrix.titles).join(', ')}`)
  }
  const selected = plans.flatMap(({ stages }) => stages.flat().flatMap(({ clients }) => clients))
  await requireTools(matrices.includes(PARTIAL), selected)

  const verdicts: boolean[] = []
  for (const { matrix, stages } of plans) {
    await compileClients(stages.flat().flatMap(({ clients }) => clients))
    const lanes: (readonly Result[] | undefined)[] = []
    for (const stage of stages) lanes.push(...(await Promise.all(stage.map((lane) => runLane(lane, keep === true)))))
    const results = lanes.flatMap((lane) => lane ?? [])
    const table = matrix === TOTAL ? matrixTable(results) : partialTable(results)
    console.log(`\n${table}\n`)
    verdicts.push(...lanes.flatMap((lane) => lane?.map(hasPassed) ?? false))
    if (records !== true || lanes.includes(undefined)) continue
    // Only the summary of partial failures shows a failed row.
    if (matrix === PARTIAL) recordPartial(results, describeRun())
    else if (results.every(hasPassed)) recordMatrix(results, describeRun())
  }
  return verdicts
}

async function main(args: string[]): Promise<number> {
  const flags = readFlags<Flags>(commandLine, args)
  if (flags === 'help') {
    console.log(commandLine.helpInformation())
    return 0
  }
  const verdicts = await measure(flags)
  const failed = verdicts.filter((isPassed) => !isPassed).length
  console.log(`${verdicts.length - failed} passed, ${failed} failed, 0 skipped`)
  return failed === 0 ? 0 : 1
}

try {
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  console.error(errorMessage(error))
  process.exitCode = 1
}
