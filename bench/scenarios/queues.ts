/** Measures how failover and the catch-up of a follower depend on the number of queues. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../src/client/admin/admin.ts'
import { clean } from '../../src/client/admin/brokers/cleanup.ts'
import { AdminConnection, leaderAddress } from '../../src/client/admin/base/connection.ts'
import { readStatus } from '../../src/client/admin/base/node-statuses.ts'
import { succeeded, updateOffset } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock, sleep } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import type { NodeStatus } from '../../src/net/status/node-status.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { markdownTable, spreadText } from '../../src/tools/report/text.ts'
import { checkout } from '../../testkit/paths.ts'
import { freePorts } from '../../testkit/ports.ts'
import { environmentOf } from '../environment.ts'
import { maxOfNodes, withGroup } from '../group.ts'
import { cpuMicrosOf, openFilesOf, rssMegabytesOf } from '../process-usage.ts'
import { publishSection } from '../publish.ts'
import { environmentText } from '../results.ts'
import { type Bench, type Metric, Samples, type Scenario } from '../scenario.ts'
import { longestStallMs, machineMs, probeEnvironment } from '../stall-probe.ts'

const BROKER = 'broker-a'
const QUEUES_PER_TOPIC = 8
const CONSUMER_GROUPS = 50
const SEGMENT_BYTES = 4 * 1024 * 1024
const CONCURRENCY = 256
/** The leader collects offset commits for a fraction of a second before it replicates and answers them. */
const COMMIT_CONCURRENCY = 4_096
const TIMEOUT_MS = 120_000
/** A new leader and a restarted node have work left when they start to serve, such as a checkpoint. */
const SETTLE_MS = 2_000
const body = Buffer.alloc(128, 'x')

export const queues: Scenario = {
  name: 'queues',
  title: 'failover and follower catch-up with 400 to 40,000 queues, each with messages and a consumer offset',
  async run(bench) {
    const columns: (readonly [title: string, samples: Samples])[] = []
    for (const count of bench.settings.queues) {
      const samples = new Samples()
      await measure(bench, count, samples)
      columns.push([`${count.toLocaleString('en-US')} queues`, samples])
    }
    if (bench.settings.publishes) {
      const summaries = columns.map(([, { metrics }]) => summaryOf(metrics))
      const rows = [...(summaries[0]?.keys() ?? [])].map((name) => [
        name,
        ...summaries.map((one) => one.get(name) ?? ''),
      ])
      const machine = environmentText({ environment: environmentOf(checkout, bench.dir), isQuick: bench.isQuick })
      const table = markdownTable([['', ...columns.map(([title]) => title)], ...rows])
      publishSection('queues', `${table}\n\nMeasured on ${machine}.`, 'docs/reference/capacity.md')
    }
    const metrics = columns.flatMap(([title, samples]) =>
      samples.metrics.map((metric) => ({ ...metric, name: `${title}: ${metric.name}` })),
    )
    return { metrics, notes: [] }
  },
}

/** The cells of one column of the manual's table, by row: the durations, the memory and the worst stall. */
function summaryOf(metrics: readonly Metric[]): ReadonlyMap<string, string> {
  const stalls = metrics.filter(({ name }) => name.includes('longest stall')).flatMap(({ values }) => values)
  const shown = [
    ...metrics.filter(({ name }) => name.endsWith(': time') || name.startsWith('RSS')),
    ...(stalls.length === 0 ? [] : [{ name: 'Longest stall of a node', unit: 'ms', values: [Math.max(...stalls)] }]),
  ]
  return new Map(shown.map((metric) => [metric.name.replace(/: time$/, ''), spreadText(metric)]))
}

async function measure(bench: Bench, count: number, samples: Samples): Promise<void> {
  const stalls = join(bench.dir, `stalls-${count}`)
  mkdirSync(stalls)
  const firstPort = await freePorts(3)
  const metricsPortOf = (id: string): number => firstPort + Number(id.slice(1))
  const options = {
    namesrvProperties: [],
    environment: () => probeEnvironment(stalls),
    properties: (id: string) =>
      [
        ['mappedFileSizeCommitLog', String(SEGMENT_BYTES)],
        ['metricsExporterType', 'PROM'],
        ['metricsPromExporterPort', String(metricsPortOf(id))],
      ] as const,
  }
  await withGroup(bench, options, async (cluster) => {
    const run = new Run({ bench, cluster, samples, stalls, count })
    try {
      await run.fill()
      for (let round = 0; round < bench.rounds; round++) {
        await run.scrape(metricsPortOf)
        await run.failOver()
        await run.catchUp('Log replay')
        await run.catchUp('Snapshot')
      }
      samples.add('RSS of the largest node', 'MB', maxOfNodes(cluster, rssMegabytesOf))
      samples.add('Open files', '', maxOfNodes(cluster, openFilesOf))
    } finally {
      run.close()
    }
  })
}

interface RunDeps {
  readonly bench: Bench
  readonly cluster: ProcessCluster
  readonly samples: Samples
  /** The directory of `stall-probe.ts`. */
  readonly stalls: string
  readonly count: number
}

/** A thread that is merely busy uses a whole period of CPU time between two timers. */
const STALL_MIN_MS = 15

const topicOf = (queue: number): string => `Queues${Math.floor(queue / QUEUES_PER_TOPIC)}`
const groupOf = (queue: number): string => `queues${Math.floor(queue / QUEUES_PER_TOPIC) % CONSUMER_GROUPS}`
const addressOf = ({ ports }: NodeProcess): string => `127.0.0.1:${ports.client}`

class Run {
  readonly #deps: RunDeps
  readonly #connection: AdminConnection
  readonly #admin: Admin
  /** The messages in each queue. */
  #depth = 0

  constructor(deps: RunDeps) {
    this.#deps = deps
    this.#connection = new AdminConnection({ namesrv: deps.cluster.namesrv })
    this.#admin = new Admin(this.#connection)
  }

  close(): void {
    this.#connection.close()
  }

  async fill(): Promise<void> {
    const leader = await this.#deps.cluster.waitForLeader()
    for (let at = 0; at < CONSUMER_GROUPS; at++) await this.#admin.createGroup(groupOf(at * QUEUES_PER_TOPIC))
    await this.#phase('Creating the topics', { leader }, () =>
      inParallel(Math.ceil(this.#deps.count / QUEUES_PER_TOPIC), (at) =>
        this.#admin.createTopic({ topic: topicOf(at * QUEUES_PER_TOPIC), queues: QUEUES_PER_TOPIC }),
      ),
    )
    await this.#touchQueues()
  }

  async scrape(metricsPortOf: (id: string) => number): Promise<void> {
    const leader = await this.#deps.cluster.waitForLeader()
    await this.#phase('Metrics scrape', { leader }, async () => {
      const response = await fetch(`http://127.0.0.1:${metricsPortOf(leader.id)}/metrics`)
      if (!response.ok) throw new Error(`the scrape failed with status ${response.status}`)
      await response.text()
    })
  }

  /** Ends when a client that asks the name server can send to the last topic. */
  async failOver(): Promise<void> {
    const { cluster, count } = this.#deps
    const leader = await cluster.waitForLeader()
    const nodes = {
      get 'new leader'() {
        return present(cluster.leader, 'a leader')
      },
    }
    await this.#phase('Failover', nodes, async () => {
      await leader.kill()
      await retry(async () => {
        const { brokers } = await this.#connection.requireRoute(topicOf(count - 1))
        await this.#send(leaderAddress(present(brokers.get(BROKER), 'the group')), count - 1, body)
      })
    })
    leader.start()
    await cluster.waitUntilServing()
  }

  /** The follower misses one message and one offset commit in every queue. Ends when it has applied them. */
  async catchUp(how: 'Log replay' | 'Snapshot'): Promise<void> {
    const { cluster } = this.#deps
    const leader = await cluster.waitForLeader()
    const follower = present(cluster.followers[0], 'a follower')
    await follower.kill()
    const followerEnd = (await this.#status(leader)).commitLogMaxOffset
    await this.#touchQueues()
    if (how === 'Snapshot') await this.#deleteLogThrough(leader, followerEnd)
    const commitIndex = (await this.#status(leader)).commitIndex
    await this.#phase(how, { leader, follower }, async () => {
      follower.start()
      await cluster.waitUntilServing(TIMEOUT_MS)
      await retry(async () => {
        if ((await this.#status(follower)).appliedIndex < commitIndex) throw new Error('the follower is behind')
      })
    })
  }

  async #deleteLogThrough(leader: NodeProcess, offset: number): Promise<void> {
    // Retention never deletes the active segment.
    const large = Buffer.alloc(SEGMENT_BYTES / 8, 'x')
    for (let n = 0; n < 16; n++) await this.#send(addressOf(leader), 0, large)
    const retain = async (hours: number): Promise<void> => {
      const request = { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from(`fileReservedTime=${hours}`) }
      succeeded(await this.#connection.invoke(addressOf(leader), request))
    }
    await this.#phase('Retention', { leader }, async () => {
      await retain(0)
      await retry(async () => {
        await clean(this.#connection, 'log')
        if ((await this.#status(leader)).commitLogMinOffset <= offset) throw new Error('retention has not run')
      }, 200)
      await retain(72)
    })
  }

  /** Sends a message to every queue, and commits the offset before it. */
  async #touchQueues(): Promise<void> {
    const leader = await this.#deps.cluster.waitForLeader()
    const queueOffset = this.#depth++
    const { count } = this.#deps
    const commit = (at: number): Promise<boolean> => {
      const queue = { topic: topicOf(at), brokerName: BROKER, queueId: at % QUEUES_PER_TOPIC }
      return updateOffset(this.#connection.invoke, addressOf(leader), { group: groupOf(at), queue, queueOffset })
    }
    await this.#phase('A send and a commit to every queue', { leader }, async () => {
      await inParallel(count, (at) => this.#send(addressOf(leader), at, body))
      await inParallel(count, commit, COMMIT_CONCURRENCY)
    })
  }

  async #send(address: string, queue: number, content: Buffer): Promise<void> {
    const header = { a: 'bench', b: topicOf(queue), e: queue % QUEUES_PER_TOPIC, f: 0, g: clock.nowMs(), h: 0 }
    succeeded(await this.#connection.invoke(address, { code: RequestCode.SEND_MESSAGE_V2, header, body: content }))
  }

  #status(node: NodeProcess): Promise<NodeStatus> {
    return readStatus(this.#admin, addressOf(node))
  }

  /**
   * Records the duration of `work`, and the CPU time and longest stall of `nodes`, which are read when it has settled.
   */
  async #phase(name: string, nodes: Readonly<Record<string, NodeProcess>>, work: () => Promise<void>): Promise<void> {
    const { bench, cluster, samples, stalls } = this.#deps
    const pids = cluster.processes.flatMap(({ pid }) => pid ?? [])
    const before = new Map(pids.map((pid) => [pid, cpuMicrosOf(pid)]))
    const sinceMs = machineMs()
    const startMs = clock.monotonicMs()
    await work()
    samples.add(`${name}: time`, 'ms', clock.monotonicMs() - startMs)
    await sleep(clock, bench.isQuick ? SETTLE_MS / 4 : SETTLE_MS)
    for (const [role, node] of Object.entries(nodes)) {
      const pid = present(node.pid, `the process of the ${role}`)
      const micros = cpuMicrosOf(pid)
      if (micros === undefined) continue
      const longestMs = longestStallMs(stalls, pid, sinceMs)
      samples.add(`${name}: CPU time of the ${role}`, 'ms', (micros - (before.get(pid) ?? 0)) / 1_000)
      samples.add(`${name}: longest stall of the ${role}`, 'ms', longestMs >= STALL_MIN_MS ? longestMs : 0)
    }
    bench.log(`${this.#deps.count} queues: ${name}`)
  }
}

async function inParallel(
  count: number,
  work: (at: number) => Promise<unknown>,
  concurrency = CONCURRENCY,
): Promise<void> {
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < count) {
      const at = next++
      await retry(() => work(at))
    }
  }
  await Promise.all(Array.from({ length: concurrency }, worker))
}

async function retry(attempt: () => Promise<unknown>, everyMs = 20): Promise<void> {
  const deadlineMs = clock.monotonicMs() + TIMEOUT_MS
  for (;;) {
    try {
      return void (await attempt())
    } catch (error) {
      if (clock.monotonicMs() > deadlineMs) {
        throw new Error(`gave up after ${TIMEOUT_MS} ms: ${errorMessage(error)}`, { cause: error })
      }
    }
    await sleep(clock, everyMs)
  }
}
