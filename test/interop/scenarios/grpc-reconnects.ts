/** The RocketMQ 5 SDKs after a reconnect, when some of them do not repeat their settings for minutes. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { Admin } from '../../../src/client/index.ts'
import { STOCK_POP_MESSAGES_MAX } from '../../../src/message/pop-limits.ts'
import { parseJson } from '../../../testkit/json.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { raftmqUp, runRaftmq, type UpCluster } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { goSkipReason } from '../../../testkit/sdks/go-client.ts'
import { pythonSkipReason } from '../../../testkit/sdks/python-client.ts'
import { type Sdk, SdkDriver, SDKS } from '../../../testkit/sdks/sdk-driver.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'
import { leaderAddress } from '../support/raftmq.ts'
import { pause, type Scenario, until } from '../support/scenario.ts'

const missing = (await goSkipReason()) ?? (await pythonSkipReason())

const GET_CONSUMER_LIST_BY_GROUP = 38
const UPDATE_AND_CREATE_SUBSCRIPTION_GROUP = 200
const COUNT = 30
/** The whole batch takes longer than its invisible time, and than the 30 s within which a request must arrive. */
const HANDLE_MS = 2_000
const INVISIBLE_MS = 40_000
const CHECK_INTERVAL_MS = 1_000
const CHECKS_MAX = 3
/** These reopen their telemetry stream only with their periodic task. */
const LATE: readonly Sdk[] = ['go', 'python']

/** Like a load balancer, it relays each connection to the current `port`, and can reset them all. */
async function startRelay(port: number) {
  const sockets = new Set<Socket>()
  const own = await freePorts(1)
  const reset = (): void => sockets.forEach((socket) => socket.destroy())
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: '127.0.0.1', port: relay.port, noDelay: true })
    for (const socket of [near, far]) {
      sockets.add(socket.on('error', () => undefined))
      socket.on('close', () => [near, far].forEach((one) => sockets.delete(one.destroy())))
    }
    near.pipe(far).pipe(near)
  })
  const relay = { address: `127.0.0.1:${own}`, port, reset, close: () => server.close() }
  await once(server.listen(own, '127.0.0.1'), 'listening')
  return relay
}

/** An application often retries a call that meets a broken connection. */
async function retried(call: () => Promise<void>): Promise<void> {
  let failure = ''
  const succeeds = () =>
    call().then(
      () => true,
      (error: unknown) => {
        failure = String(error)
        return false
      },
    )
  await until('a call succeeds', succeeds, () => failure)
}

/** One SDK's producer, and the members of its FIFO group. */
async function startApplication(sdk: Sdk, driver: SdkDriver, { namesrv }: UpCluster, admin: Admin) {
  const fifo = `${sdk}-fifo`
  const half = `${sdk}-half`
  const unused = [`${sdk}-unused-1`, `${sdk}-unused-2`]
  for (const topic of [fifo, ...unused]) await admin.createTopic({ topic, queues: 1, messageType: 'FIFO' })
  await admin.createTopic({ topic: half, queues: 1, messageType: 'TRANSACTION' })
  const ordered = JSON.stringify({ groupName: fifo, consumeMessageOrderly: true })
  await sendRaw(await leaderAddress(namesrv), UPDATE_AND_CREATE_SUBSCRIPTION_GROUP, {}, ordered)
  await retried(() => driver.run('produce', fifo))
  for (let at = 0; at < COUNT; at++) await retried(() => driver.run('send', fifo, `key ${at}`))
  await retried(() => driver.run('commit', half, 'committed'))
  const handled: string[] = []
  const countOf = async (topic: string): Promise<number> => (await admin.topicStats(topic))[0]?.maxOffset ?? 0
  return {
    sdk,
    half,
    handled,
    /** More than `COUNT` if a retry has stored a message twice. */
    sent: await countOf(fifo),
    join: (member: string) =>
      retried(() => driver.consume(fifo, HANDLE_MS, (body) => handled.push(`${member} ${body}`))),
    /** Leaves a transaction undecided. Returns what waits until its check has committed it. */
    abandon: async (): Promise<() => Promise<void>> => {
      const before = await countOf(half)
      await retried(() => driver.run('abandon', half, 'abandoned'))
      const isCommitted = async (): Promise<boolean> => (await countOf(half)) > before
      return () => until(`${sdk} is asked about its transaction`, isCommitted, () => `${before} committed`)
    },
    resync(): Promise<void> {
      const topic = unused.pop() ?? ''
      return retried(() => driver.run('resync', topic))
    },
    async members(): Promise<number> {
      const { code, body } = await sendRaw(await leaderAddress(namesrv), GET_CONSUMER_LIST_BY_GROUP, {
        consumerGroup: fifo,
      })
      return code === 0 ? parseJson<{ consumerIdList: string[] }>(body.toString()).consumerIdList.length : 0
    },
  }
}

type Application = Awaited<ReturnType<typeof startApplication>>

const each = <Result>(all: readonly Application[], step: (one: Application) => Promise<Result>) =>
  Promise.all(all.map(step))

/** A transaction waits, without using up its checks, until its producer can be asked. */
async function afterReset(all: readonly Application[], { namesrv }: UpCluster): Promise<void> {
  const late = all.filter(({ sdk }) => LATE.includes(sdk))
  const checks = await each(all, (one) => one.abandon())
  await pause((CHECKS_MAX + 3) * CHECK_INTERVAL_MS)
  let report = ''
  const isNamed = async (): Promise<boolean> => {
    // It exits with 1 if another check finds an error, such as a lack of CPU time.
    report = await runRaftmq(['doctor', '-n', namesrv]).catch((error: unknown) => String(Object(error).stdout))
    return late.every(({ half }) => new RegExp(`no producer can be asked about .* of ${half} `).test(report))
  }
  await until('doctor names the transactions', isNamed, () => report)
  await each(late, (one) => one.resync())
  for (const untilChecked of checks) await untilChecked()
}

/** One member holds all messages of a key when its gateway dies, and the other is idle. */
async function throughKill(all: readonly Application[], kill: () => void): Promise<void> {
  await each(all, async ({ sdk, join, handled }) => {
    await join('first')
    await until(
      `${sdk} has its messages`,
      () => handled.length > 0,
      () => handled,
    )
    await join('second')
  })
  kill()
  await each(all, async (one) => {
    const { sdk, handled, sent } = one
    const hasMembers = async (): Promise<boolean> => (await one.members().catch(() => 0)) === 2
    await until(`the new leader lists both members of ${sdk}`, hasMembers, () => handled)
    // The Python SDK writes nothing on the stream that it now opens.
    await one.resync()
    await until(
      `${sdk} has handled every message`,
      () => handled.length >= sent,
      () => handled,
    )
    const report = `${sdk} has stored ${sent} messages, and handled ${handled.join(', ')}`
    const sequence = handled
      .map((line) => Number(line.split(' ')[2]))
      .filter((step, at, steps) => step !== steps[at - 1])
    assert.deepEqual(sequence, [...Array.from({ length: COUNT }).keys()], report)
    assert.ok(
      handled.slice(0, STOCK_POP_MESSAGES_MAX).every((line) => line.startsWith('first ')),
      report,
    )
    const untilChecked = await one.abandon()
    await untilChecked()
  })
}

export const grpcReconnects: readonly Scenario[] = [
  {
    name: 'Java, Node.js, Go and Python gRPC SDKs reconnect: FIFO, members and transactions after a reset and a kill',
    skip: ({ name }) => missing ?? (name === 'raftmq' ? undefined : 'it starts its own RaftMQ cluster'),
    timeoutMs: 400_000,
    async run() {
      const dir = temporaryDirectory('reconnects')
      const settings = [
        ...TOLERATE_STALLS_LINES,
        `defaultInvisibleTimeMills=${INVISIBLE_MS}`,
        `transactionCheckInterval=${CHECK_INTERVAL_MS}`,
        `transactionCheckMax=${CHECKS_MAX}`,
        'transactionTimeOut=500',
      ]
      const cluster = await raftmqUp({ dir, settings })
      const ports = cluster.grpc.split(';').map((address) => Number(address.split(':')[1]))
      const admin = new Admin({ namesrv: cluster.namesrv, requestTimeoutMs: 30_000 })
      const relay = await startRelay(0)
      const drivers: SdkDriver[] = []
      try {
        const leader = await leaderAddress(cluster.namesrv)
        const at = cluster.nodes.findIndex(({ address }) => address === leader)
        relay.port = ports[at] ?? 0
        const all: Application[] = []
        for (const sdk of SDKS) {
          const driver = await SdkDriver.start(sdk, relay.address)
          drivers.push(driver)
          all.push(await startApplication(sdk, driver, cluster, admin))
        }
        // The Python SDK runs its periodic task for the first time after a second.
        await pause(2_000)
        relay.reset()
        await afterReset(all, cluster)
        await throughKill(all, () => {
          relay.port = ports[(at + 1) % ports.length] ?? 0
          process.kill(cluster.nodes[at]?.pid ?? Number.NaN, 'SIGKILL')
        })
      } finally {
        for (const driver of drivers) driver.kill()
        relay.close()
        admin.close()
        await cluster.stop()
        rmSync(dir, { recursive: true, force: true })
      }
    },
  },
]
