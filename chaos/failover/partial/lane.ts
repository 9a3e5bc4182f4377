/**
 * Runs a `PartialPlan` inside private namespaces. Arguments: a directory and the plan as JSON. Prints its results as
 * JSON.
 */
import { join } from 'node:path'
import { present } from '../../../src/lib/assert.ts'
import { sleep, systemClock as clock } from '../../../src/lib/clock.ts'
import { errorMessage } from '../../../src/lib/errors.ts'
import { parseJson } from '../../../testkit/json.ts'
import { startClient } from '../clients.ts'
import { passes, PORT } from '../deployment.ts'
import { createTopic, isReached, laneMain, TIMEOUT_MS, until } from '../lane-support.ts'
import { type ClientEvent, Periods } from '../periods.ts'
import { BULK_TOPIC, type Cell, CELLS } from './cells.ts'
import { checkDiagnosis, isDiagnosedByLeader } from './diagnosis.ts'
import { type CellResult, type PartialClient, type PartialPlan, rowOf } from './results.ts'
import { createSite, type Site } from './site.ts'

/** Six clients and eight servers must leave two cores mostly idle. */
const PAUSE_MS = 200
const GAP_MS_MAX = 5_000
/** Some faults take effect slowly, so progress counts as a recovery only after this time. */
const HOLD_MS = 7_000
const RECOVERY_MS_MAX = 35_000

interface Run {
  readonly dir: string
  readonly site: Site
  readonly clients: ReadonlyMap<PartialClient, Periods>
  readonly isSmoke: boolean
}

async function isHealthy({ nodes }: Site): Promise<boolean> {
  return (await Promise.all(nodes.map(({ host }) => passes(host, '/health')))).every(Boolean)
}

/** The clients that do not send and receive a new message in time. */
async function stalledClients({ clients }: Run, timeoutMs: number): Promise<PartialClient[]> {
  const results = await Promise.all([...clients.values()].map((one) => isReached(one.awaitProgress(), timeoutMs)))
  return [...clients.keys()].filter((_, at) => results[at] !== true)
}

async function settle(run: Run): Promise<void> {
  await until('all nodes are healthy', () => isHealthy(run.site))
  const stalled = await stalledClients(run, TIMEOUT_MS)
  if (stalled.length > 0) throw new Error(`${stalled.join(', ')} made no progress although all nodes are healthy`)
}

/** Gives n0 its role, and the connections of the balancer. Returns false if the previous fault has undone that. */
async function prepare(run: Run, { role }: Cell): Promise<boolean> {
  const { nodes, admin, haproxy } = run.site
  const elect = ({ id, host }: Site['nodes'][number]): Promise<void> =>
    until(`${id} leads`, async () => {
      if (!(await passes(host, '/leader'))) await admin.transferLeader({ broker: 'broker-a', to: id })
      return passes(host, '/leader')
    })
  const isConnected = async (): Promise<boolean> =>
    (await run.site.balancedTo()).every((address) => address === nodes[0].host.address)
  await elect(nodes[0])
  if (!(await isConnected())) await haproxy.restart()
  await settle(run)
  if (role === 'follower') await elect(nodes[1])
  await sleep(clock, 1_000)
  await settle(run)
  // A starved machine may move the leader or a connection at any time.
  return run.isSmoke || ((await isConnected()) && passes(nodes[role === 'leader' ? 0 : 1].host, '/leader'))
}

/** Asks n2, which is never faulty. */
async function currentTerm({ admin, nodes }: Site): Promise<number> {
  let term = 0
  await until('n2 reports its term', async () => {
    term = Number((await admin.runtimeInfo(`${nodes[2].name}:${PORT.broker}`)).get('raftmq.term'))
    return term > 0
  })
  return term
}

async function measure(run: Run, cell: Cell): Promise<CellResult> {
  const { dir, site, clients, isSmoke } = run
  const problems: string[] = []
  const repairs: (() => unknown)[] = [() => site.links.repair()]
  const firstTerm = await currentTerm(site)
  console.error(`${new Date().toISOString()} ${cell.name}`)
  for (const periods of clients.values()) periods.begin(clock.monotonicMs())
  const held = sleep(clock, isSmoke ? 1_000 : HOLD_MS)
  try {
    await cell.inject(site, (repair) => repairs.push(repair))
  } catch (error) {
    problems.push(errorMessage(error))
  }
  await held
  const stalled = await stalledClients(run, isSmoke ? TIMEOUT_MS : RECOVERY_MS_MAX)
  if (stalled.length > 0) problems.push(`stalled: ${stalled.join(', ')}`)
  if (cell.causes.length === 0 && !isSmoke && !(await isReached(() => isHealthy(site), RECOVERY_MS_MAX))) {
    problems.push('a node stays unhealthy')
  }
  if (cell.restarts === true && !isSmoke && problems.length === 0) {
    await isReached(() => sleep(clock, 500).then(() => isDiagnosedByLeader(site, cell)), RECOVERY_MS_MAX)
  }
  const diagnosed = isSmoke ? undefined : await checkDiagnosis(site, cell, join(dir, 'diagnoses.log'))
  problems.push(...(diagnosed?.problems ?? []))
  for (const repair of repairs) await repair()
  await settle(run)

  const gaps = [...clients].map(([client, periods]) => ({ client, ...periods.gaps(clock.monotonicMs()) }))
  const late = gaps
    .filter(({ sendGapMs, deliveryGapMs }) => Math.max(sendGapMs, deliveryGapMs) > (cell.gapMsMax ?? GAP_MS_MAX))
    .filter(({ client }) => !stalled.includes(client))
  if (late.length > 0 && !isSmoke) problems.push(`late: ${late.map(({ client }) => client).join(', ')}`)
  const failedSends = [...clients.values()].reduce((sum, { counts }) => sum + (counts.at(-1)?.failedSends ?? 0), 0)
  const elections = (await currentTerm(site)) - firstTerm
  if (cell.isMild === true && failedSends + elections > 0) problems.push('a send failed or an election happened')
  return { title: cell.title, gaps, failedSends, elections, diagnosis: diagnosed?.diagnosis ?? 'not checked', problems }
}

async function startClients({ dir, site, clients }: Run): Promise<(() => void)[]> {
  const raftmq = async (args: string[]): Promise<void> => {
    const { hasFailed, output } = await site.raftmq(args)
    if (hasFailed) throw new Error(output)
  }
  await createTopic(BULK_TOPIC, site.admin, raftmq)
  const stops: (() => void)[] = []
  for (const [name, periods] of clients) {
    if (name !== 'mqtt' && name !== 'jms') await createTopic(name, site.admin, raftmq)
    const onEvent = (event: ClientEvent): void => periods.record(event, clock.monotonicMs())
    // Starting can fail while a starved machine delays the first TLS handshakes.
    await until(`${name} has connected`, async () => {
      stops.push(
        await startClient({
          name,
          address: site.addresses[name],
          access: site.access,
          pauseMs: PAUSE_MS,
          dir,
          onEvent,
        }),
      )
      return true
    })
    await until(`${name} has started`, periods.awaitProgress())
  }
  return stops
}

async function runPlan(dir: string, plan: PartialPlan): Promise<readonly CellResult[]> {
  const site = await createSite(dir, plan.clients)
  const clients = new Map(plan.clients.map((name) => [name, new Periods()]))
  const run = { dir, site, clients, isSmoke: plan.isSmoke }
  await until('all nodes are healthy', () => isHealthy(site))
  const stops = await startClients(run)
  const results: CellResult[] = []
  for (const name of plan.cells) {
    const cell = present(
      CELLS.find((one) => one.name === name),
      'a known cell',
    )
    await until(`n0 is the ${cell.role}`, () => prepare(run, cell))
    const result = await measure(run, cell)
    results.push(result)
    console.error(`  ${rowOf(result).slice(1).join(' | ')}`)
  }

  for (const stop of stops) stop()
  await isReached(() => [...clients.values()].every(({ isDrained }) => isDrained), TIMEOUT_MS)
  for (const [name, { counts }] of clients) {
    for (const [period, { lost, reordered }] of counts.entries()) {
      // The first period is the start-up, which counts towards the first cell.
      const { problems } = present(results[Math.max(0, period - 1)], 'a cell for each period')
      if (lost > 0) problems.push(`${name} lost ${lost} messages`)
      // A JMS queue goes on delivering while a lost connection still holds some messages.
      if (reordered > 0 && name !== 'jms') problems.push(`${name} reordered ${reordered} messages`)
    }
  }
  return results
}

await laneMain((dir, plan) => runPlan(dir, parseJson<PartialPlan>(plan)))
