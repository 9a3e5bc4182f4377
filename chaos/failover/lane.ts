/**
 * Runs one `Lane` inside private namespaces. Arguments: a directory and the lane as JSON. Prints its results as JSON.
 */
import { join } from 'node:path'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { parseJson } from '../../testkit/json.ts'
import { BULK_TOPIC, type Cell, PARTIAL_CELLS, TOTAL_CELLS } from './cells.ts'
import { type ClientName, ROCKETMQ_CLIENT, sdkOf, startClient } from './clients.ts'
import type { Machine } from './configuration.ts'
import { deploy, type Deployment, passes, type Server } from './deployment.ts'
import { checkDiagnosis, isDiagnosedByLeader } from './diagnosis.ts'
import { gapProblems } from './gap-limits.ts'
import { type Lane, TIMEOUT_MS } from './matrices.ts'
import { type ClientEvent, Periods } from './periods.ts'
import { type Outcome, progressLine, type Result } from './table.ts'

/** Events from before a fault or a repair may still be on their way from a client's process. */
const SETTLE_MS = 500
/** A stock client refreshes its routes every 30 s, and the previous round ended just after a refresh. */
const REFRESH_SPREAD_MS = 24_000

type Clients = readonly { readonly client: ClientName; readonly periods: Periods }[]

interface Run {
  readonly dir: string
  readonly lane: Lane
  readonly site: Deployment
  readonly clients: Clients
}

async function isReached(condition: () => boolean | Promise<boolean>, timeoutMs: number): Promise<boolean> {
  for (const deadlineMs = clock.monotonicMs() + timeoutMs; !(await condition()); await sleep(clock, 50)) {
    if (clock.monotonicMs() > deadlineMs) return false
  }
  return true
}

/** Repeats `attempt` until it returns something other than false or undefined, also if it throws. */
async function until<T>(description: string, attempt: () => T | false | undefined | Promise<T | false | undefined>) {
  let reason = ''
  for (const deadlineMs = clock.monotonicMs() + TIMEOUT_MS; clock.monotonicMs() < deadlineMs; await sleep(clock, 50)) {
    try {
      const result = await attempt()
      if (result !== false && result !== undefined) return result
    } catch (error) {
      reason = `: ${errorMessage(error)}`
    }
  }
  throw new Error(`timed out waiting until ${description}${reason}`)
}

/** The clients that do not send and receive a new message in time. */
async function stalledAmong(clients: Clients, timeoutMs: number): Promise<ClientName[]> {
  const results = await Promise.all(clients.map(({ periods }) => isReached(periods.awaitProgress(), timeoutMs)))
  return clients.filter((_, at) => results[at] !== true).map(({ client }) => client)
}

async function settle({ site, clients }: Run): Promise<void> {
  await until('all servers are healthy', () => site.isHealthy())
  await sleep(clock, SETTLE_MS)
  const stalled = await stalledAmong(clients, TIMEOUT_MS)
  if (stalled.length > 0) throw new Error(`${stalled.join(', ')} made no progress although all servers are healthy`)
}

/** With one queue, a plain send keeps the order of its key, and a stock client still retries it. */
async function createTopic(site: Deployment, topic: string): Promise<void> {
  const isGrpc = topic.startsWith('grpc')
  const raftmq = async (...args: string[]): Promise<void> => {
    const { hasFailed, output } = await site.raftmq(args)
    if (hasFailed) throw new Error(output)
  }
  await until(`the topic ${topic} exists`, async () => {
    const grpcType = sdkOf(topic) === undefined ? 'FIFO' : 'MIXED'
    await site.admin.createTopic({ topic, queues: 1, messageType: isGrpc ? grpcType : undefined })
    await site.admin.createGroup(topic)
    if (!isGrpc) return true
    await raftmq('group', 'set', topic, 'consumeMessageOrderly=true')
    // Otherwise the group would start at the end of the queue as of its first receive.
    await raftmq('group', 'reset', topic, '-t', topic, '--to-first', '--yes')
    return true
  })
}

/** One at a time: several JVMs that start together starve the servers of CPU. Returns what stops their sends. */
async function startClients({ dir, lane: { pauseMs }, site, clients }: Run): Promise<(() => void)[]> {
  const stops: (() => void)[] = []
  for (const { client: name, periods } of clients) {
    if (name !== 'mqtt' && name !== 'jms') await createTopic(site, name)
    const onEvent = (event: ClientEvent): void => periods.record(event, clock.monotonicMs())
    const request = { name, address: site.addresses[name], access: site.access, pauseMs, dir, onEvent }
    // Starting can fail while a starved machine delays the first TLS handshakes.
    stops.push(await until(`${name} has connected`, () => startClient(request)))
    await until(`${name} has started`, periods.awaitProgress())
  }
  return stops
}

/** Gives n0 its role, and the connections of the balancer. Returns false if the previous fault has undone that. */
async function assignRole(run: Run, role: Cell['role']): Promise<boolean> {
  const { nodes, admin, haproxy } = run.site
  const elect = ({ id, host }: Machine): Promise<unknown> =>
    until(`${id} leads`, async () => {
      if (!(await passes(host, '/leader'))) await admin.transferLeader({ broker: 'broker-a', to: id })
      return passes(host, '/leader')
    })
  const isConnected = async (): Promise<boolean> =>
    (await run.site.balancedTo()).every((address) => address === nodes[0].host.address)
  await elect(nodes[0])
  if (!(await isConnected())) await haproxy?.restart()
  await settle(run)
  if (role === 'follower') await elect(nodes[1])
  await sleep(clock, SETTLE_MS)
  await settle(run)
  // A starved machine may move the leader or a connection at any time.
  return !run.lane.diagnoses || ((await isConnected()) && passes(nodes[role === 'leader' ? 0 : 1].host, '/leader'))
}

async function findTarget(run: Run, { role, client }: Cell): Promise<Server | undefined> {
  const { nodes } = run.site
  if (role !== undefined) return (await assignRole(run, role)) ? nodes[0] : undefined
  if (client !== undefined) return run.site.connectedTo(client)
  const leads = await Promise.all(nodes.map(({ host }) => run.site.leads(host)))
  return nodes.find((_, at) => leads[at])
}

function currentTerm(site: Deployment): Promise<number> {
  return until('the term is known', async () => {
    const term = await site.term()
    return term > 0 && term
  })
}

/** Checks the health of the nodes and the diagnosis while the fault lasts. Returns the diagnosis. */
async function diagnose({ dir, lane, site }: Run, cell: Cell, problems: string[]): Promise<string> {
  if (cell.causes === undefined && !(await isReached(() => site.isHealthy(), lane.recoveryMs))) {
    problems.push('a node stays unhealthy')
  }
  if (cell.restarts === true && problems.length === 0) {
    await isReached(() => sleep(clock, 500).then(() => isDiagnosedByLeader(site, cell)), lane.recoveryMs)
  }
  const checked = await checkDiagnosis(site, cell, join(dir, 'diagnoses.log'))
  problems.push(...checked.problems)
  return checked.diagnosis
}

async function measure(run: Run, cell: Cell): Promise<Outcome> {
  const { lane, site, clients } = run
  const target = await until(`${cell.name} has a target`, () => findTarget(run, cell))
  const watched = clients.filter(({ client }) => client === (cell.client ?? client))
  const problems: string[] = []
  const repairs: (() => unknown)[] = [() => site.links.repair()]
  const firstTerm = await currentTerm(site)
  console.error(`${new Date().toISOString()} ${cell.name} (${target.host.address})`)
  for (const { periods } of clients) periods.begin(clock.monotonicMs())
  const held = sleep(clock, lane.holdMs)
  try {
    await cell.inject(site, (repair) => repairs.push(repair), target)
  } catch (error) {
    problems.push(errorMessage(error))
  }
  await Promise.all([held, sleep(clock, SETTLE_MS)])
  const stalled = await stalledAmong(watched, lane.recoveryMs)
  const diagnosis = lane.diagnoses ? await diagnose(run, cell, problems) : 'not checked'
  for (const repair of repairs) await repair()
  await settle(run)

  const samples = watched.map(({ client, periods }) => ({
    client,
    isStalled: stalled.includes(client),
    ...periods.gaps(clock.monotonicMs()),
  }))
  problems.push(...gapProblems(cell, samples))
  const failedSends = watched.reduce((sum, { periods }) => sum + (periods.counts.at(-1)?.failedSends ?? 0), 0)
  const elections = (await currentTerm(site)) - firstTerm
  if (cell.isMild === true && failedSends + elections > 0) problems.push('a send failed or an election happened')
  return { title: cell.title, samples, failedSends, elections, diagnosis, problems }
}

/** Checks every period of every client, including those in which another client was measured, and adds the counts. */
function checkMessages(clients: Clients, outcomes: readonly Outcome[]): Result[] {
  const counts = new Map(clients.map(({ client, periods }) => [client, periods.counts]))
  for (const [client, periods] of counts) {
    // What RocketMQ loses or reorders is a result for the table, and no failure of RaftMQ.
    if (client === ROCKETMQ_CLIENT) continue
    for (const [period, { lost, reordered }] of periods.entries()) {
      // The first period is the start-up, which counts towards the first cell.
      const { problems } = present(outcomes[Math.max(0, period - 1)], 'a cell for each period')
      if (lost > 0) problems.push(`${client} lost ${lost} messages`)
      // A JMS queue goes on delivering while a lost connection still holds some messages.
      if (reordered > 0 && client !== 'jms') problems.push(`${client} reordered ${reordered} messages`)
    }
  }
  return outcomes.map((outcome, at) => ({
    ...outcome,
    samples: outcome.samples.map((one) => ({ ...one, ...present(counts.get(one.client)?.[at + 1], 'a period') })),
  }))
}

async function runLane(dir: string, lane: Lane): Promise<readonly Result[]> {
  const site = await deploy(dir, lane.layout, lane.clients)
  const clients = lane.clients.map((client) => ({ client, periods: new Periods() }))
  const run = { dir, lane, site, clients }
  await until('all servers are healthy', () => site.isHealthy())
  await createTopic(site, BULK_TOPIC)
  const stops = await startClients(run)
  await settle(run)
  const cells = [...TOTAL_CELLS, ...PARTIAL_CELLS].filter(({ name }) => lane.cells.includes(name))
  const followsRoutes = lane.clients.some((client) => client === 'java-direct' || client === ROCKETMQ_CLIENT)
  const outcomes: Outcome[] = []
  for (let round = 0; round < lane.rounds; round++) {
    for (const cell of cells) {
      if (followsRoutes) await sleep(clock, (REFRESH_SPREAD_MS * round) / lane.rounds)
      const outcome = await measure(run, cell)
      outcomes.push(outcome)
      console.error(`  round ${round + 1}, ${progressLine(outcome)}`)
    }
  }
  for (const stop of stops) stop()
  await isReached(() => clients.every(({ periods }) => periods.isDrained), TIMEOUT_MS)
  return checkMessages(clients, outcomes)
}

// The parent holds standard input open, so this process does not outlive it.
process.stdin.resume().on('end', () => process.exit(1))
try {
  if (process.pid !== 1) throw new Error('a lane changes mounts and networks; start it with npm run chaos -- failover')
  const [dir = '', lane = ''] = process.argv.slice(2)
  process.stdout.write(JSON.stringify(await runLane(dir, parseJson<Lane>(lane))), () => process.exit(0))
} catch (error) {
  console.error(errorMessage(error))
  process.exit(1)
}
