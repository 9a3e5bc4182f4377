/** Measures how a failover depends on the number of consumers that all turn to the new leader at once. */
import { mkdirSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { succeeded } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { silentLog as log } from '../../src/lib/log.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { nodeSockets, type Sockets } from '../../src/net/sockets.ts'
import { GetConsumerListByGroupResponseBody } from '../../src/remoting/bodies/client.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { EmptyHeader } from '../../src/remoting/header.ts'
import { type Request, route, Router } from '../../src/remoting/route.ts'
import { eventually } from '../children.ts'
import { maxOfNodes, withGroup } from '../group.ts'
import { createTopic } from '../peers/topics.ts'
import { cpuMicrosOf, rssMegabytesOf } from '../process-usage.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'
import { FLUSH_MS, longestStallMs, machineMs, probeEnvironment } from '../stall-probe.ts'

const TOPIC = 'Reconnect'
const BYSTANDER = 'Bystander'
const QUEUES = 4
/** These four are the Java client's. */
const TIMEOUT_MS = 3_000
const HOLD_MS = 15_000
const HEARTBEAT_MS = 30_000
const RETRY_MS = 3_000
const SEND_MS = 100
const LEAVE_MS = 3_000
const WAIT = { withinMs: 120_000, everyMs: 20 }

export const reconnect: Scenario = {
  name: 'reconnect',
  title: '500 and 5,000 consumers in groups of 1 to 1,000 turn to a new leader at once, without and with I/O threads',
  async run(bench) {
    if (process.platform === 'darwin') return { skipped: 'needs more loopback addresses than 127.0.0.1' }
    const samples = new Samples()
    for (const count of bench.isQuick ? [50] : [500, 5_000]) {
      for (const ioThreads of [0, 2]) await measure(bench, { count, ioThreads }, samples)
    }
    return { metrics: samples.metrics, notes: ['Needs an open file limit of 20,000.'] }
  },
}

const ignore = (): void => undefined
const addressOf = ({ ports }: NodeProcess): string => `127.0.0.1:${ports.client}`

async function measure(bench: Bench, run: { count: number; ioThreads: number }, samples: Samples): Promise<void> {
  const { count, ioThreads } = run
  const stalls = join(bench.dir, `stalls-${count}-${ioThreads}`)
  mkdirSync(stalls)
  const add = (name: string, unit: string, value: number | undefined): void =>
    samples.add(`${count.toLocaleString('en-US')} consumers, ${ioThreads} I/O threads: ${name}`, unit, value)
  const options = {
    namesrvProperties: [],
    environment: () => probeEnvironment(stalls),
    properties: () => [['ioThreads', String(ioThreads)]] as const,
  }
  await withGroup(bench, options, async (cluster) => {
    for (const topic of [TOPIC, BYSTANDER]) await createTopic(cluster.namesrv, topic)
    using fleet = new Fleet(cluster, count)
    await fleet.turnTo(await cluster.waitForLeader())
    for (let round = 0; round < bench.rounds; round++) {
      const old = await cluster.waitForLeader()
      const before = new Map(cluster.nodes.map(({ pid = 0 }) => [pid, cpuMicrosOf(pid) ?? 0]))
      const sinceMs = machineMs()
      fleet.leader = undefined
      await old.kill()
      const leader = await cluster.waitForLeader()
      const { term } = present(leader.status, 'the status of the leader')
      add('election', 'ms', machineMs() - sinceMs)
      const sends = await fleet.turnTo(leader)
      add('all served', 'ms', machineMs() - sinceMs)
      await sleep(2 * FLUSH_MS)
      const pid = present(leader.pid, 'the process of the leader')
      const micros = cpuMicrosOf(pid)
      add('CPU time of the leader', 'ms', micros && (micros - (before.get(pid) ?? 0)) / 1_000)
      add('longest stall of the leader', 'ms', longestStallMs(stalls, pid, sinceMs))
      add('further elections', '', (cluster.leader?.status?.term ?? NaN) - term)
      add('notifications', '', fleet.notifications)
      add('failed requests', '', fleet.failures.length)
      add('slowest send of a bystander', 'ms', Math.max(...sends))
      add('RSS of the largest node', 'MB', maxOfNodes(cluster, rssMegabytesOf))
      bench.log(`${count} consumers: ${fleet.failures.length} failures ${fleet.failures[0] ?? ''}`)
      old.start()
      await cluster.waitUntilServing()
    }
    const { pid = 0 } = await cluster.waitForLeader()
    const sinceMs = machineMs()
    fleet[Symbol.dispose]()
    await sleep(LEAVE_MS)
    add('longest stall of the leader when all leave', 'ms', longestStallMs(stalls, pid, sinceMs))
  })
}

/** A fifth of the consumers are in one group, and the others in groups of 100, 10 and 1. */
function groupOf(at: number, count: number): { readonly name: string; readonly size: number } {
  const fifth = count / 5
  const size = Math.min(fifth, [fifth, 100, 10, 10, 1][Math.floor(at / fifth)] ?? 1)
  return { name: `reconnect${at - (at % size)}`, size }
}

/** A node shares its time between addresses, and each consumer has its own. */
function socketsOf(at: number): Sockets {
  const localAddress = `127.1.${Math.floor(at / 250)}.${1 + (at % 250)}`
  return { ...nodeSockets, connect: (to, connected) => connect({ ...to, localAddress, noDelay: true }, connected) }
}

class Fleet implements Disposable {
  readonly nodes: readonly string[]
  /** Undefined during an election. */
  leader: string | undefined
  /** Since the last `turnTo`. */
  notifications = 0
  failures: string[] = []
  isClosed = false
  readonly #consumers: readonly Consumer[]
  readonly #bystander = new RemotingClient({ clock, log })

  constructor(cluster: ProcessCluster, count: number) {
    this.nodes = cluster.nodes.map(addressOf)
    this.#consumers = Array.from({ length: count }, (_, at) => new Consumer(this, at, groupOf(at, count)))
  }

  /** Resolves when every consumer is served, with the duration of each send of a bystander meanwhile. */
  async turnTo(leader: NodeProcess): Promise<number[]> {
    const address = addressOf(leader)
    this.leader = address
    this.notifications = 0
    this.failures = []
    const sends = [this.#send(address)]
    await sends[0]
    using _ = setInterval(() => sends.push(this.#send(address)), SEND_MS)
    for (const [at, consumer] of this.#consumers.entries()) {
      void consumer.join(address)
      // A client writes as soon as it is connected, and does not wait for the others to connect.
      if (at % 100 === 99) await setImmediate()
    }
    if (!(await eventually(() => this.#consumers.every(({ isServed }) => isServed), WAIT))) {
      const waiting = this.#consumers.filter(({ isServed }) => !isServed).length
      throw new Error(`${waiting} consumers were not served within ${WAIT.withinMs} ms: ${this.failures.at(-1)}`)
    }
    return await Promise.all(sends)
  }

  [Symbol.dispose](): void {
    this.isClosed = true
    for (const { client } of [...this.#consumers, { client: this.#bystander }]) client.close()
  }

  async #send(leader: string): Promise<number> {
    const startMs = machineMs()
    const header = { a: BYSTANDER, b: BYSTANDER, e: 0, f: 0, g: clock.nowMs(), h: 0 }
    const request = { code: RequestCode.SEND_MESSAGE_V2, header, body: Buffer.alloc(128) }
    await this.#bystander
      .invoke(leader, request, WAIT.withinMs)
      .then(succeeded)
      .catch((error: unknown) => this.failures.push(`bystander: ${errorMessage(error)}`))
    return machineMs() - startMs
  }
}

/** Makes the requests of a Java push consumer that has one queue. */
class Consumer {
  readonly client: RemotingClient
  readonly #fleet: Fleet
  readonly #at: number
  readonly #group: ReturnType<typeof groupOf>
  #members = 0
  #hasPulled = false
  #wantedRebalances = 0

  constructor(fleet: Fleet, at: number, group: ReturnType<typeof groupOf>) {
    this.#fleet = fleet
    this.#at = at
    this.#group = group
    const handle = (): undefined => {
      fleet.notifications += 1
      void this.#rebalance()
    }
    const routes = [route({ code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, request: EmptyHeader, handle })]
    this.client = new RemotingClient({ clock, log, sockets: socketsOf(at), router: new Router({ routes, log }) })
  }

  /** The leader has listed its whole group, and answered a pull. */
  get isServed(): boolean {
    return this.#hasPulled && this.#members === this.#group.size
  }

  /** Runs until the leader changes. */
  async join(leader: string): Promise<void> {
    const { nodes } = this.#fleet
    this.#members = 0
    this.#hasPulled = false
    const subscriptionDataSet = [TOPIC, `%RETRY%${this.#group.name}`].map((topic) => ({ topic, subVersion: 1 }))
    const consumerDataSet = [{ groupName: this.#group.name, subscriptionDataSet }]
    const body = Buffer.from(JSON.stringify({ clientID: `127.0.0.1@${this.#at}#1234567890123456`, consumerDataSet }))
    const heartbeat = { code: RequestCode.HEART_BEAT, body }
    const queue = { consumerGroup: this.#group.name, topic: TOPIC, queueId: this.#at % QUEUES }
    // Every second consumer is also registered with the followers, so the new leader knows it already.
    const followers = this.#at % 2 === 0 ? nodes.filter((node) => node !== leader) : []
    const beat = async (): Promise<void> => {
      await this.#call(leader, heartbeat).catch(ignore)
      void this.#rebalance()
      for (const node of followers) await this.#call(node, heartbeat).catch(ignore)
    }
    using _ = setInterval(() => void beat(), HEARTBEAT_MS)
    await beat()
    let hasOffset = false
    while (this.#fleet.leader === leader && !this.#fleet.isClosed) {
      try {
        if (!hasOffset) await this.#call(leader, { code: RequestCode.QUERY_CONSUMER_OFFSET, header: queue })
        hasOffset = true
        const hold = { sysFlag: this.#hasPulled ? 3 : 1, suspendTimeoutMillis: HOLD_MS }
        const header = { ...queue, ...hold, queueOffset: 0, commitOffset: 0, maxMsgNums: 32, subVersion: 1 }
        await this.#call(leader, { code: RequestCode.PULL_MESSAGE, header }, 2 * HOLD_MS)
        this.#hasPulled = true
      } catch {
        await sleep(RETRY_MS)
      }
    }
  }

  /** Notifications that arrive during a rebalance cause one more. */
  async #rebalance(): Promise<void> {
    const { leader } = this.#fleet
    if (leader === undefined || this.#wantedRebalances++ > 0) return
    const request = { code: RequestCode.GET_CONSUMER_LIST_BY_GROUP, header: { consumerGroup: this.#group.name } }
    while (this.#wantedRebalances > 0 && !this.#fleet.isClosed) {
      const wanted = this.#wantedRebalances
      try {
        const body = await this.#call(this.#fleet.leader ?? leader, request)
        this.#members = GetConsumerListByGroupResponseBody.decode(body).consumerIdList.length
        this.#wantedRebalances -= wanted
      } catch {
        await sleep(RETRY_MS)
      }
    }
  }

  async #call(address: string, request: Request, timeoutMs = TIMEOUT_MS): Promise<Buffer> {
    try {
      const response = await this.client.invoke(address, request, timeoutMs)
      const isEmpty = response.code === ResponseCode.PULL_NOT_FOUND || response.code === ResponseCode.QUERY_NOT_FOUND
      return (isEmpty ? response : succeeded(response)).body
    } catch (error) {
      if (address === this.#fleet.leader) this.#fleet.failures.push(errorMessage(error))
      throw error
    }
  }
}
