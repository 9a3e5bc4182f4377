/**
 * Measures layouts of the workload matrix that have the same delays, or the scenario `scaling`. It is a program, so
 * that it can have its own network namespace and Node.js. Its argument is a `Plan`, and it prints a line with each
 * `Cell`, both as JSON.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { present } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { machineText } from '../../src/tools/report/machine.ts'
import { parseJson } from '../../testkit/json.ts'
import { checkout } from '../../testkit/paths.ts'
import { Children } from '../children.ts'
import { environmentOf } from '../environment.ts'
import type { RunContext } from '../peers/contender.ts'
import { type Cell, checkDelay, type Measurement } from './cells.ts'
import { startCluster } from './cluster.ts'
import { delayLoopback, slowDiskEnvironment } from './machine.ts'
import { createApplicationUser } from './resources.ts'
import {
  pointOf,
  type Row,
  ROWS,
  SCALING_LIMIT,
  select,
  SYSTEM_NAMES,
  type SystemName,
  turnsOf,
  withSenders,
} from './rows.ts'
import type { Part, Plan } from './scenario.ts'
import { Generators, Session } from './session.ts'
import { startSystem } from './systems.ts'
import type { RunningSystem } from './system.ts'

const plan = parseJson<Plan>(process.argv[2] ?? '')
const children = Children.untilInterrupted()
const generators = new Generators(children, plan.programs)
const servers: { close(): Promise<void> }[] = []
const closeServers = (): Promise<unknown> => Promise.all(servers.splice(0).map((one) => one.close()))
// Suspended nodes would not notice that this process has ended.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void closeServers())

const { commit, fsyncMs, ...facts } = environmentOf(checkout, plan.dir)
const build = { commit, node: facts.node, machine: machineText(facts) }
const versionOf = (dist: string): string =>
  execFileSync(process.execPath, [join(dist, 'cli/main.js'), '--version'], { encoding: 'utf8' }).trim()
const conditions = [
  `\`--rounds ${plan.rounds} --seconds ${plan.seconds} --warm-up ${plan.warmUpFactor} --producers ${plan.producers}\``,
  ...(plan.otherBuild === undefined ? [] : [`the other build is ${versionOf(plan.otherBuild)}`]),
  new Date().toISOString().slice(0, 10),
  `4 KiB write and fdatasync ${fsyncMs} ms`,
  ...(plan.isQuick ? ['quick run: the numbers are not meaningful'] : []),
].join('; ')

/** The usual number comes first. The warm-up is slow with fewer senders, and leaves a backlog behind with more. */
const senderCountsOf = ({ senders }: Row): number[] =>
  plan.senders?.toSorted((a, b) => Math.abs(a - senders) - Math.abs(b - senders)) ?? [senders]

/** @param outcomes one for each number of senders, or why there are none. */
function print(
  place: Pick<Cell, 'layout' | 'system' | 'round'>,
  row: Row,
  outcomes: readonly (Measurement | string)[] | string,
): void {
  if (children.isInterrupted) return
  for (const [at, senders] of senderCountsOf(row).entries()) {
    const name = plan.senders === undefined ? row.name : withSenders(row, senders)
    const outcome = typeof outcomes === 'string' ? outcomes : present(outcomes[at], 'a measurement')
    console.log(JSON.stringify({ ...place, row: name, outcome, build, conditions } satisfies Cell))
  }
}

const rowsOf = (part: Part): Row[] => ROWS.filter(({ name }) => part.rows.includes(name))

interface Contender {
  readonly system: RunningSystem
  readonly session: Session
}

/** The directory of the current layout, and the servers' additional environment variables. */
type Site = Pick<RunContext, 'dir' | 'environment'>

async function start(name: SystemName, layout: string, site: Site): Promise<Contender> {
  const isDeployed = layout === 'deployed'
  const isSecured = isDeployed || layout === 'secured'
  const dir = mkdtempSync(join(site.dir, `${name}-`))
  const profileDir = name === 'raftmq' ? plan.profileDir : undefined
  const isProfiled = profileDir !== undefined
  const system = await startSystem(name, {
    ...site,
    dir,
    children,
    isSecured,
    isDeployed,
    isProfiled,
    otherBuild: plan.otherBuild,
  })
  servers.push(system)
  if (isSecured) await createApplicationUser(system.admin)
  return { system, session: new Session({ ...plan, system, dir, generators, isSecured, profileDir }) }
}

/** Each system starts once, and runs only during its turns. */
async function measureMatrix(part: Part, site: Site): Promise<void> {
  const { layout } = part
  const { syncMs } = plan.delays
  /** A text says why the system failed to start or resume. It is not tried again. */
  const contenders = new Map<SystemName, Contender | string>()
  let running: Contender | undefined
  const activate = async (name: SystemName): Promise<Contender | string> => {
    const earlier = contenders.get(name)
    if (earlier !== undefined && (earlier === running || typeof earlier === 'string')) return earlier
    running?.system.suspend()
    // What a system has not flushed would otherwise be written during the turn of the next.
    spawnSync('sync', ['--file-system', plan.dir])
    running = earlier
    await earlier?.system.resume()
    running ??= await start(name, layout, site)
    return running
  }
  const systems = plan.systems.flatMap((name) => select('system', SYSTEM_NAMES, [name]))
  for (const { row, round, contender: name } of turnsOf(rowsOf(part), plan.rounds, systems)) {
    if (children.isInterrupted) return
    if (name.startsWith('floor') && row.name !== 'plain') continue
    const contender = await activate(name).catch(errorMessage)
    contenders.set(name, contender)
    // DLedger does not sync.
    const check = (measured: Measurement): Measurement | string => checkDelay(measured, name === 'dledger' ? 0 : syncMs)
    const outcomes =
      typeof contender === 'string'
        ? contender
        : await contender.session.measure(row, senderCountsOf(row)).then((all) => all.map(check), errorMessage)
    if (typeof outcomes === 'string' && typeof contender !== 'string') console.error(contender.system.output())
    print({ layout, system: name, round }, row, outcomes)
  }
}

async function measureScaling(part: Part, { dir }: Site): Promise<void> {
  const cluster = await startCluster(dir, plan.systems.map(pointOf))
  servers.push(cluster)
  const deps = { ...plan, dir, generators, isSecured: true, limit: SCALING_LIMIT, profileDir: undefined }
  const sessions = plan.systems.map((name) => ({
    name,
    session: new Session({ ...deps, system: cluster.at(pointOf(name)) }),
  }))
  for (const { row, round, contender } of turnsOf(rowsOf(part), plan.rounds, sessions)) {
    if (children.isInterrupted) return
    const outcomes = await contender.session.measure(row, senderCountsOf(row)).catch(errorMessage)
    print({ layout: part.layout, system: contender.name, round }, row, outcomes)
  }
}

try {
  const { syncMs, roundTripMs } = plan.delays
  if (roundTripMs > 0) await delayLoopback({ dir: plan.dir, children }, roundTripMs)
  const environment = syncMs > 0 ? await slowDiskEnvironment(plan.dir, syncMs) : {}
  for (const part of plan.parts) {
    const site = { dir: mkdtempSync(join(plan.dir, 'layout-')), environment }
    await (part.layout === 'scaling' ? measureScaling(part, site) : measureMatrix(part, site))
    await closeServers()
    // The next layout needs the disk space.
    rmSync(site.dir, { recursive: true, force: true })
  }
} finally {
  generators.close()
  await closeServers()
  await children.close()
}
