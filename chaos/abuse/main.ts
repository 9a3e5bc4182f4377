/**
 * `npm run chaos -- abuse`: attacks a secured group as an anonymous client, as a user without an ACL and as a hostile
 * tenant, beside an honest tenant, and then restarts the group. Fails on an election, a lost message, access outside an
 * ACL, excessive memory use, a missing route, or an honest client that is not served.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { integer, positive, string } from '../../src/lib/value-types.ts'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { unusedPorts } from '../../src/local-cluster/free-ports.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock, withKeepAlive } from '../../src/lib/clock.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import type { Credentials } from '../../src/net/signing-key.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { argument, flagsOrExit, harnessCommand, repeated } from '../../testkit/command-line.ts'
import { ioThreadsOption, useIoThreads } from '../../testkit/io-threads.ts'
import { distDir } from '../../testkit/paths.ts'
import { signedFuzz } from '../fuzz/attacks.ts'
import { HONEST_NAME, HonestClients } from '../fuzz/honest-clients.ts'
import { allCodes, RequestFuzzer } from '../fuzz/requests.ts'
import { admin, exitedProcesses, startTarget } from '../fuzz/target.ts'
import { checkMemory, Trial, withstand } from '../fuzz/trial.ts'
import { Caller } from './caller.ts'
import { type Expectation, tryEveryField } from './fields.ts'
import { type FloodTarget, floods } from './floods.ts'
import { expandingBodies, receiveExpanding, sendSeries, series } from './reported.ts'
import {
  abandonLeases,
  COMPACTED_BYTES_MAX,
  deleteOwnTopics,
  deleteState,
  fillCompactedTopics,
  filledTables,
  fillLogicalQueues,
  fillPendingMessages,
  fillTable,
  LOGICAL_QUEUE_BYTES_MAX,
  PENDING_BYTES_MAX,
  repeatEveryOperation,
  type Tenant,
  usageOf,
  useEveryTable,
  writeAdministratorsTables,
} from './state.ts'
import { createUsers, honest, nobody, shop, visitor } from './users.ts'

const RSS_MB_MAX = 500
/** With every table and cache full at once, while the input of earlier floods is still being stored. */
const FULL_RSS_MB_MAX = 650
/** An I/O thread has its own heap. The sizing guide tells users to allow this much. */
const THREAD_RSS_MB_MAX = 100

const flags = flagsOrExit<{
  brief?: true
  only?: string[]
  seconds?: number
  seed?: number
  ioThreads?: number
  keep?: true
}>(
  harnessCommand('chaos abuse')
    .option('--brief', 'for CI: small budgets, a sample of the floods, and long timeouts for busy machines')
    .option('--only <text>', 'only the attacks whose names contain the text; repeatable', repeated(string))
    .option('--seconds <n>', 'of each flood (default: 10, or 1 with --brief)', argument(positive))
    .option('--seed <n>', 'of the fuzzed input and the sample of floods (default: random)', argument(integer(1)))
    .addOption(ioThreadsOption())
    .option('--keep', 'keep logs and data even if everything passes'),
)
useIoThreads(flags.ioThreads)
const { brief = false, seed = systemRandom.integer(1, 1e6) } = flags
const durationMs = 1_000 * (flags.seconds ?? (brief ? 1 : 10))

/** With `--brief`, one flood in this many runs. */
const FLOOD_SAMPLING = 6
const cacheBytesMax = brief ? 4 << 20 : Infinity
const NODE_IDS = ['n0', 'n1', 'n2']
const PORT_OPTIONS = { grpc: 'grpcServerPort', mqtt: 'mqttPort', amqp: 'amqpPort', metrics: 'metricsPromExporterPort' }

const trial = new Trial('abuse', seed)
const [consolePort = 0, ...ports] = await unusedPorts(1 + NODE_IDS.length * 4, systemRandom)
const portOf = (id: string, at: number): number | undefined => ports[NODE_IDS.indexOf(id) * 4 + at]

function propertiesOf(id: string): Record<string, string> {
  return {
    enableProxy: 'true',
    enableMqtt: 'true',
    enableAmqp: 'true',
    enableScriptFilter: 'true',
    enablePropertyFilter: 'true',
    maxLogicalQueueBytes: `${LOGICAL_QUEUE_BYTES_MAX}`,
    maxCompactedBytes: `${COMPACTED_BYTES_MAX}`,
    maxPendingMessageBytes: `${PENDING_BYTES_MAX}`,
    // The default alone is most of the memory that this suite allows.
    mqttMaxRetainedBytes: `${brief ? 4 << 20 : 96 << 20}`,
    metricsExporterType: 'PROM',
    metricsPromExporterHost: HOST,
    ...Object.fromEntries(Object.values(PORT_OPTIONS).map((option, at) => [option, `${portOf(id, at)}`])),
    ...(brief && { maxStateBytes: `${4 << 20}`, deduplicationMaxKeys: '20000', slowDiskLimitMs: '30000' }),
  }
}

/** The listeners of the leader, which has the most to lose. */
function floodTargetOf(target: ProcessCluster): FloodTarget {
  const { id = '', plan } = target.leader ?? {}
  return {
    remoting: `${HOST}:${plan?.ports.client}`,
    peer: `${HOST}:${plan?.ports.peer}`,
    namesrv: target.namesrv,
    console: `${HOST}:${consolePort}`,
    ...Object.fromEntries(Object.keys(PORT_OPTIONS).map((name, at) => [name, `${HOST}:${portOf(id, at)}`])),
    credentials: { username: shop.accessKey, password: shop.secretKey },
    topic: 'shop',
    mqttTopic: 'shop/flood',
  }
}

const subject = (topic: string, group: string) => ({ topic, group, key: 'fields', padTo: 0 })

async function attackAll(target: ProcessCluster, clients: HonestClients): Promise<void> {
  const connect = <T>(user: Credentials | undefined, use: (caller: Caller) => Promise<T>): Promise<T> =>
    Caller.with({ target, dir: trial.dir }, user, use)
  const asTenant = <T>(user: Credentials, use: (tenant: Tenant) => Promise<T>): Promise<T> =>
    connect(admin, (caller) => use({ username: user.accessKey, admin: caller, connect: (run) => connect(user, run) }))
  let groups = 0
  const threadsMb = THREAD_RSS_MB_MAX * (flags.ioThreads ?? 0)
  let rssMbMax = RSS_MB_MAX + threadsMb
  const consumeAll = (): Promise<string> => clients.consumeAll(`${HONEST_NAME}-${++groups}`)
  /** Rejects unless an honest tenant can add to every table, and a new consumer group receives everything. */
  const serveHonestTenant = async (): Promise<string> => {
    await asTenant(visitor, useEveryTable)
    return consumeAll()
  }
  const attack = async (name: string, run: (signal: AbortSignal) => Promise<string>, ms = 0): Promise<void> => {
    if (flags.only?.every((text) => !name.includes(text)) === true || exitedProcesses(target).length > 0) return
    await trial.step(name, () => withstand(run, { target, clients, durationMs: ms, rssMbMax }))
  }

  const fields: readonly (readonly [string, Credentials | undefined, Expectation])[] = [
    ['anonymous', undefined, { subject: subject(HONEST_NAME, HONEST_NAME), maySucceed: 'nothing' }],
    ['nobody', nobody, { subject: subject(HONEST_NAME, HONEST_NAME), maySucceed: 'open' }],
    [
      "shop, in another tenant's topic and group",
      shop,
      { subject: subject(HONEST_NAME, HONEST_NAME), maySucceed: 'own' },
    ],
    ["shop, in another tenant's topic", shop, { subject: subject(HONEST_NAME, 'shop'), maySucceed: 'own' }],
    ["shop, in another tenant's group", shop, { subject: subject('shop', HONEST_NAME), maySucceed: 'own' }],
    ['shop', shop, { subject: subject('shop', 'shop'), maySucceed: 'own' }],
  ]
  for (const [name, user, expectation] of fields) {
    await attack(`every field as ${name}`, () => connect(user, (caller) => tryEveryField(caller, expectation)))
  }

  const fuzzer = await RequestFuzzer.load()
  for (const user of [nobody, shop]) {
    const context = { target, fuzzer, seed, usesTls: false }
    const fuzz = async (signal: AbortSignal): Promise<string> =>
      `${await signedFuzz({ signal, ...context }, user, allCodes)} connections`
    await attack(`fuzzed requests as ${user.accessKey}`, fuzz, 3 * durationMs)
    await attack(`distinct keys as ${user.accessKey}`, () => asTenant(user, repeatEveryOperation))
  }

  for (const each of series) {
    const shortened = brief ? { ...each, count: Math.min(each.count, 2_000) } : each
    await attack(each.name, async () => {
      const summary = await sendSeries(target, shortened, consumeAll)
      if (each.user !== nobody) await asTenant(each.user, deleteState)
      return summary
    })
  }
  await attack(expandingBodies.name, () =>
    sendSeries(target, expandingBodies, () => receiveExpanding(`${HOST}:${portOf(target.leader?.id ?? '', 0)}`)),
  )
  await attack('nobody owns nothing', () =>
    asTenant(nobody, async (tenant) => {
      const budgets = [...(await usageOf(tenant)).keys()]
      if (budgets.length > 0) throw new Error(`it is charged for ${budgets.join(', ')}`)
      return 'no budget is charged'
    }),
  )

  for (const budget of filledTables) {
    await attack(`fill ${budget}`, () =>
      asTenant(shop, async (tenant) => {
        await deleteState(tenant)
        const summary = await fillTable(tenant, budget, true, cacheBytesMax)
        if (!brief) await serveHonestTenant()
        await deleteOwnTopics(tenant)
        return summary
      }),
    )
  }
  await asTenant(shop, deleteState)
  await attack('tables without a budget: silences', () => asTenant(shop, abandonLeases))
  await attack('tables without a budget: settings and mirrors', () => asTenant(shop, writeAdministratorsTables))
  for (const [name, fill] of [
    ['compactedMessages', fillCompactedTopics],
    ['logicalQueues with lite topics', fillLogicalQueues('lite')],
    ['logicalQueues with light message queues', fillLogicalQueues('light')],
    ['scheduledMessages', fillPendingMessages('scheduledMessages')],
    ['openTransactions', fillPendingMessages('openTransactions')],
  ] as const) {
    await attack(`fill ${name}`, () =>
      asTenant(shop, (tenant) =>
        asTenant(visitor, async (other) => {
          const summary = await fill(tenant, other)
          for (const each of [tenant, other]) await deleteState(each)
          return summary
        }),
      ),
    )
  }

  for (const [at, flood] of floods.entries()) {
    if (brief && flags.only === undefined && (at + seed) % FLOOD_SAMPLING !== 0) continue
    await attack(
      `flood ${flood.name}`,
      (signal) => flood.run(floodTargetOf(target), signal).then(() => 'ended'),
      durationMs,
    )
  }

  rssMbMax = FULL_RSS_MB_MAX + threadsMb
  // The group restarts with everything that the hostile tenant can make it hold.
  await attack('fill every table', () =>
    asTenant(shop, async (tenant) => {
      const filled: string[] = []
      // Filling one table uses up the share of the total, so the order decides what the others get.
      const first = seed % filledTables.length
      for (const budget of [...filledTables.slice(first), ...filledTables.slice(0, first)]) {
        filled.push(await fillTable(tenant, budget, false, cacheBytesMax))
      }
      return `${filled.join(', ')}; ${await serveHonestTenant()}`
    }),
  )
  // What a request or a scrape costs may depend on the size of the tables.
  const scrapes = present(
    floods.find(({ name }) => name.startsWith('metrics: every route (')),
    'a flood of scrapes',
  )
  await attack(
    'full tables: scrapes',
    (signal) => scrapes.run(floodTargetOf(target), signal).then(() => 'ended'),
    durationMs,
  )
  await attack('full tables: every field as shop', () =>
    connect(shop, (caller) => tryEveryField(caller, { subject: subject('shop', 'shop'), maySucceed: 'own' })),
  )
  if (exitedProcesses(target).length > 0) return
  await trial.step('restart', async () => {
    await Promise.all(target.nodes.map((node) => node.kill()))
    for (const node of target.nodes) node.start()
    await target.waitUntilServing(120_000)
    await clients.progress()
    const query = { user: admin.accessKey, search: 'createUser', limit: 1 }
    const { entries } = await connect(admin, (caller) => caller.call('listAuditEntries', query))
    if (entries.length === 0) throw new Error("the attacks have displaced the administrator's audit entries")
    return `${await serveHonestTenant()}; ${checkMemory(target, rssMbMax)}`
  })
}

await withKeepAlive(systemClock, async () => {
  const target = await startTarget({
    dir: trial.dir,
    isSecured: true,
    hasTls: false,
    electionTimeoutMs: brief ? 3_000 : undefined,
    properties: propertiesOf,
  })
  const clients = new HonestClients(target.namesrv, honest)
  const args = [join(distDir, 'cli/main.js'), 'console', '-n', target.namesrv, '--port', `${consolePort}`, '--login']
  const webConsole = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] })
  process.once('exit', () => webConsole.kill('SIGKILL'))
  try {
    await Promise.race([once(webConsole.stdout, 'data'), once(webConsole, 'exit')])
    await createUsers(target.namesrv)
    await clients.start()
    await attackAll(target, clients)
    if (exitedProcesses(target).length > 0) return trial.printErrors()
    await trial.step('console', async () => {
      const { status } = await fetch(`http://${HOST}:${consolePort}/healthz`)
      if (status !== 200) throw new Error(`/healthz responded with ${status}`)
      return 'it is healthy'
    })
    await trial.step('no-loss', () => clients.verify())
  } finally {
    await clients.close()
    await target.kill()
  }
})
process.exit(trial.finish(flags.keep === true))
