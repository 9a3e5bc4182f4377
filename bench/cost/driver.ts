/** Runs one workload in lockstep with the counted process, and prints its `Counts` as JSON. */
import { execFileSync, spawn } from 'node:child_process'
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Admin } from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import { localNamesrvOptions, writeNamesrvProperties } from '../../src/local-cluster/cluster-directory.ts'
import { nodeProcessOptions } from '../../src/process/node-environment.ts'
import { startNamesrv } from '../../src/process/start-namesrv.ts'
import { parseJson } from '../../testkit/json.ts'
import { checkout } from '../../testkit/paths.ts'
import { freePorts } from '../../testkit/ports.ts'
import { ACCESS_CONTROL, connectToRaftmq, securedProperties } from '../security.ts'
import { createApplicationUser } from '../workloads/resources.ts'
import { callgrindOptions, countedInstructions, PROFILE_FLAGS, profileText } from './callgrind.ts'
import { QUEUES, TOPIC } from './clients.ts'
import { namesrvOf, plansOf, PORTS, startNode } from './group.ts'
import { Load } from './load.ts'
import { Baton, enterLockstep, Order, runUntilIdle } from './lockstep.ts'
import { workloadOf } from './workloads.ts'

const V8_FLAGS = [
  // One thread, fixed seeds, and no decision that depends on the time.
  '--predictable',
  '--random-seed=1',
  '--hash-seed=1',
  // A full collection is too rare to be averaged over a short run, so none is counted.
  '--initial-old-space-size=1024',
  '--no-incremental-marking',
  '--min-semi-space-size=8',
  // Functions reach their final tier sooner.
  '--no-maglev',
  '--invocation-count-for-turbofan=150',
  '--minimum-invocations-after-ic-update=30',
]
/** Large copies would use `rep movsb`, for which callgrind counts one instruction per byte. */
const GLIBC_TUNABLES = 'glibc.cpu.x86_rep_movsb_threshold=0x40000000'
/** The young generation of a larger node would be collected too rarely for a short run. */
const MEMORY_BYTES = 2 ** 30
/** The driver's turns are not counted, so it can wait longer than grpc-js needs to pass on a response. */
const QUIET_TURNS = 12
const SETUP_STEP_MS = 100
/**
 * The times by which the group has a leader, has the topic and the user, and the clients have started. Most workloads
 * are then counted before the first checkpoint, which would weigh far too much in one second.
 */
const ELECTED_MS = 3_000
const CREATED_MS = 4_400
const STARTED_MS = 5_000

const [variant = '', dir = '', mode = ''] = process.argv.slice(2)
const workload = workloadOf(parseJson(variant))
const hasClients = workload.counted !== 'clients'
const tls = workload.isSecured ? securedProperties(dir) : undefined
const security = tls && { ...tls, ...ACCESS_CONTROL }
const site = { dir, firstPort: await freePorts(PORTS), hasGrpc: workload.hasGrpc, security }
const load = new Load(workload)
let nowMs = 0
let doneByCounted = 0

/** Both ends of a pipe. Unlike those of `spawn`, they block. */
function openPipe(path: string): { readonly input: number; readonly output: number } {
  execFileSync('mkfifo', [path])
  const both = openSync(path, 'r+')
  const ends = { input: openSync(path, 'r'), output: openSync(path, 'w') }
  closeSync(both)
  return ends
}

/** Lets the processes take turns until both are idle. */
async function settle(firstOrder: number = Order.NONE): Promise<void> {
  await runUntilIdle(nowMs, QUIET_TURNS)
  for (let order = firstOrder, isActive = true; isActive; order = Order.NONE) {
    const reply = baton.pass(nowMs, order)
    if (reply === undefined) throw new Error('the counted process has ended')
    doneByCounted = reply[1] ?? 0
    isActive = (await runUntilIdle(nowMs, QUIET_TURNS)) || reply[0] === 1
  }
}

/** Opening files and databases takes real time, so the steps of the setup leave some. */
async function setUpUntil(untilMs: number, work?: Promise<unknown>): Promise<void> {
  let isDone = work === undefined
  void work?.finally(() => {
    isDone = true
  })
  for (; nowMs < untilMs; nowMs += SETUP_STEP_MS) {
    await settle()
    await sleep(isDone ? 5 : 50)
  }
  if (!isDone) throw new Error(`the setup has not finished after ${untilMs} ms`)
}

async function sendBatches(count: number): Promise<void> {
  for (let sent = 0; sent < count; sent++) {
    if (hasClients) load.sendBatch()
    await settle(hasClients ? Order.NONE : Order.SEND_BATCH)
    nowMs += workload.periodMs
  }
}

if (mode !== 'bytes') {
  execFileSync('cc', ['-shared', '-fPIC', '-o', join(dir, 'count.node'), join(checkout, 'bench/cost/count.c')])
}
const orders = openPipe(join(dir, 'orders'))
const replies = openPipe(join(dir, 'replies'))
const baton = new Baton(replies.input, orders.output)
const variables = { PATH: process.env['PATH'], GLIBC_TUNABLES }
const { env, execArgv } = nodeProcessOptions({ env: variables, execArgv: V8_FLAGS }, MEMORY_BYTES)
const program = [fileURLToPath(new URL('counted.mjs', import.meta.url)), variant, JSON.stringify(site), mode]
const node = [process.execPath, ...execArgv, ...(mode === 'profile' ? PROFILE_FLAGS : []), ...program]
const [command = '', ...args] = mode === 'bytes' ? node : ['valgrind', ...callgrindOptions(dir), ...node]
const counted = spawn(command, args, {
  env,
  cwd: dir,
  stdio: ['ignore', 'ignore', 'inherit', orders.input, replies.output],
})
process.on('exit', () => counted.kill('SIGKILL'))
closeSync(orders.input)
closeSync(replies.output)
baton.take()

enterLockstep()
writeNamesrvProperties(dir, Object.entries(tls ?? {}))
await startNamesrv(localNamesrvOptions(dir, site.firstPort, tls?.['clusterSecretFile']), silentLog)
for (const index of plansOf(site).keys()) if (index !== workload.counted) await startNode(site, index)
await setUpUntil(ELECTED_MS)
const admin = connectToRaftmq(namesrvOf(site), workload.isSecured)
const topic = new Admin(admin).createTopic({ topic: TOPIC, queues: QUEUES })
await setUpUntil(CREATED_MS, workload.isSecured ? topic.then(() => createApplicationUser(admin)) : topic)
admin.close()
if (!hasClients) await settle(Order.START_CLIENTS)
await setUpUntil(STARTED_MS, hasClients ? load.start(site) : undefined)

await sendBatches(workload.warmBatches)
const doneBefore = load.done + doneByCounted
await settle(Order.START_COUNTING)
await sendBatches(workload.countedBatches)
await settle(Order.STOP_COUNTING)
const done = load.done + doneByCounted - doneBefore
const sent = workload.countedBatches * workload.batch
// A workload that stalls would look cheap.
if (Math.abs(done - sent) > sent / 10) throw new Error(`${done} messages completed while ${sent} were sent`)
// Delayed messages arrive in bursts, so a few more or fewer are delivered than are sent. Both cost about the same.
const messages = (sent + done) / 2

if (mode === 'profile') writeSync(2, `${profileText(dir, counted.pid ?? 0, messages)}\n`)
const [instructions, ...others] = countedInstructions(dir).map((count) => Math.round(count / messages))
const ioThreadInstructions = others.length === 0 ? undefined : others.reduce((sum, count) => sum + count)
const allocatedBytes = Math.round(Number(readFileSync(join(dir, 'allocated-bytes'), 'utf8')) / messages)
// Exit before the clients notice that the counted process has gone.
writeSync(1, JSON.stringify({ instructions, ioThreadInstructions, allocatedBytes }))
process.exit(0)
