/** Entry point of `npm run chaos:failover`: measures the matrix in docs/reference/failover.md. */
import { spawn } from 'node:child_process'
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
import { classPathOf } from './clients.ts'
import { missingNamespaces } from './hosts.ts'
import { CLIENTS, FAULTS, type Lane, planStages, type Sample } from './plan.ts'
import { matrixTable, recordedMatrix } from './table.ts'

const PAGE = join(checkout, 'docs/reference/failover.md')
const TABLE_IN_PAGE = /(?<=<!-- matrix -->\n)[^]*?(?=<!-- \/matrix -->)/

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
  readonly smoke?: true
  readonly record?: true
  readonly keep?: true
}

const TARGETS = ['leader', 'connected'] as const
const [clientName, faultName] = [oneOf(keysOf(CLIENTS)), oneOf(keysOf(FAULTS))]

const commandLine = harnessCommand(
  'chaos:failover',
  'Measures clients × faults, and fails if a message is lost or reordered.',
)
  .option('--rounds <n>', 'rounds per cell (default: 10)', argument(integer(1)))
  .option('--client <name>', `${clientName.allowed}; repeatable (default: all)`, repeated(clientName))
  .option('--fault <name>', `${faultName.allowed}; repeatable (default: all)`, repeated(faultName))
  .option(
    '--target <name>',
    "leader, or connected: the client's node or proxy; repeatable (default: both)",
    repeated(oneOf(TARGETS)),
  )
  .option('--smoke', 'a killed and a silent leader, with our client and stock Java behind HAProxy, as in CI')
  .option('--record', 'replace the measured rows in docs/reference/failover.md')
  .option('--keep', 'keep the logs, as after a failure')

/** Undefined after a failure, whose reason the lane has printed. Its PID namespace ends every process that it started. */
async function runLane(lane: Lane, keep: boolean): Promise<readonly Sample[] | undefined> {
  const dir = temporaryDirectory('failover')
  const program = [process.execPath, fileURLToPath(new URL('lane.js', import.meta.url)), dir, JSON.stringify(lane)]
  const namespaces = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc']
  const child = spawn('unshare', [...namespaces, ...program], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [output] = await Promise.all([text(child.stdout), once(child, 'exit')])
  const samples = child.exitCode === 0 ? parseJson<Sample[]>(output) : undefined
  if (keep || !isCorrect(samples)) console.error(`logs: ${dir}`)
  else rmSync(dir, { recursive: true, force: true })
  return samples
}

const isCorrect = (samples: readonly Sample[] | undefined): boolean =>
  samples?.every(({ lost, reordered }) => lost + reordered === 0) === true

async function main(args: string[]): Promise<number> {
  const flags = readFlags<Flags>(commandLine, args)
  if (flags === 'help') {
    console.log(commandLine.helpInformation())
    return 0
  }
  const smoke = { rounds: 1, client: ['own', 'java-stable'], fault: ['kill', 'drop'], target: ['leader'] }
  const { rounds = 10, client, fault, target } = { ...(flags.smoke === true ? smoke : {}), ...flags }
  const clients = choose(keysOf(CLIENTS), client)
  const stages = planStages({
    clients,
    faults: choose(keysOf(FAULTS), fault),
    rounds,
    targets: choose(TARGETS, target),
  })

  const tool = hasHaproxy() ? await missingTool() : 'haproxy'
  const skipReason = missingNamespaces() ?? (tool === undefined ? undefined : `needs ${tool}`)
  if (skipReason !== undefined) {
    console.log(`skipped: the failover matrix ${skipReason}\n0 passed, 0 failed, 1 skipped`)
    return 0
  }
  for (const name of clients) if (name !== 'own') await classPathOf(name)

  const results: (readonly Sample[] | undefined)[] = []
  for (const lanes of stages)
    results.push(...(await Promise.all(lanes.map((lane) => runLane(lane, flags.keep === true)))))
  const measured = results.flatMap((samples) => samples ?? [])
  const table = matrixTable(measured)
  const failed = results.filter((samples) => !isCorrect(samples)).length
  if (flags.record === true && failed === 0) {
    const machine = `${availableParallelism()} cores (${cpus()[0]?.model}), Node.js ${process.versions.node}`
    const command = ['npm run chaos:failover --', ...args].join(' ')
    writeFileSync(
      PAGE,
      readFileSync(PAGE, 'utf8').replace(TABLE_IN_PAGE, (recorded) =>
        recordedMatrix(recorded, measured, `\`${command}\` on ${machine}.`),
      ),
    )
  }
  console.log(`\n${table}\n\n${results.length - failed} passed, ${failed} failed, 0 skipped`)
  return failed === 0 ? 0 : 1
}

try {
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  console.error(errorMessage(error))
  process.exitCode = 1
}
