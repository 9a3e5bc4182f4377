/**
 * Runs one seed of the liveness scope, after TigerBeetle's liveness mode. A majority stays healthy, and the other nodes
 * get faults that last until every client has made progress and the group has named the faulty nodes. Other scopes heal
 * their faults before they require progress, so they cannot find a group that only recovers with its faulty node.
 *
 * Some seeds give a fault to all nodes instead. No remedy can help then, so none may be applied.
 */
import { readNodes } from '../../src/client/admin/base/node-statuses.ts'
import { present } from '../../src/lib/assert.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { fitnessFindings } from '../../src/tools/doctor/fitness.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { noDiskFaults } from '../node/disk.ts'
import { pick } from '../node/faults.ts'
import { createHarness, tearDown } from '../node/harness.ts'
import { CLIENT_HOST, type Machine } from '../node/machine.ts'
import { NAMESRV_HOSTS } from '../node/name-server.ts'
import { expectRecovery, runWithTimeout } from '../node/recovery-phase.ts'
import { bootstrap, reportOf } from '../node/scope/run-seed.ts'
import type { SeedReport, SeedRequest } from '../seed-run.ts'
import { Progress, startOwnClient, startStockClient, STOCK } from './clients.ts'
import { expectFixedLeader, type SharedFault, sharedFaults } from './shared-faults.ts'

interface LastingFault {
  readonly name: string
  /** What `raftmq status` must say. */
  readonly cause: string
  /** The node can pass on the requests of its clients, which therefore need no new route. */
  readonly forwards?: true
  inject(machine: Machine, cluster: Cluster): unknown
}

const OUTSIDE = [CLIENT_HOST, ...NAMESRV_HOSTS]

const faults: readonly LastingFault[] = [
  {
    name: 'hung fsync',
    cause: 'disk-slow',
    forwards: true,
    inject: ({ disk }) => {
      disk.faults.hangs = 'syncs'
    },
  },
  {
    name: 'hung disk',
    cause: 'disk-slow',
    forwards: true,
    inject: ({ disk }) => {
      disk.faults.hangs = 'everything'
    },
  },
  {
    name: 'slow disk',
    cause: 'disk-slow',
    forwards: true,
    inject: ({ disk }) => {
      disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 4_000 }
    },
  },
  {
    name: 'full disk',
    cause: 'disk-full',
    forwards: true,
    inject: ({ disk }) => {
      disk.faults.capacityBytes = 0
    },
  },
  {
    name: 'no peers',
    cause: 'peer-network',
    inject: ({ host }, { network, hosts }) => network.partitions.isolate(host, hosts),
  },
  {
    name: 'deaf to peers',
    cause: 'peer-network',
    inject: ({ host }, { network, hosts }) => hosts.forEach((other) => network.partitions.block(other, host)),
  },
  {
    name: 'mute to peers',
    cause: 'peer-network',
    inject: ({ host }, { network, hosts }) => hosts.forEach((other) => network.partitions.block(host, other)),
  },
  {
    name: 'only peers',
    cause: 'client-network',
    inject: ({ host }, { network }) => network.partitions.isolate(host, OUTSIDE),
  },
  {
    name: 'unplugged',
    cause: 'unreachable',
    inject: ({ host }, { network, hosts }) => network.partitions.isolate(host, [...hosts, ...OUTSIDE]),
  },
]

/** The defaults, because the limits below are promised for them. */
const TIMEOUTS = { raftHeartbeatMs: 100, raftElectionTimeoutMinMs: 500, raftElectionTimeoutMaxMs: 1_000 }
/** From a fault until the group has reacted to it. */
const REACTION_MS = 5_000
/** From then on, for a message to be sent and delivered. A send that began before may first have to time out. */
const DELIVERY_MS = STOCK.sendTimeoutMs + 2_000
const REROUTE_MS = STOCK.routeRefreshMs + STOCK.pullTimeoutMs + DELIVERY_MS
const DIAGNOSIS_MS = 15_000

export async function runLivenessSeed({
  seed,
  nodes = seed % 4 === 0 ? 5 : 3,
  flush,
  trace,
}: SeedRequest): Promise<SeedReport> {
  const random = seededRandom(seed ^ 0x11fe)
  const modes = { flush: flush ?? pick(['sync', 'async'] as const, random), replication: 'sync' } as const
  const harness = createHarness({ seed: seed ^ 0x11fe, nodes, modes, tracesLogs: true, trace, victim: 0, features: [] })
  const { cluster, messages, tables } = harness
  cluster.propertiesOf = () => TIMEOUTS
  const host = new ClientHost(cluster)
  const own = new Progress()
  const stock = new Progress()
  const faulty = new Map<Machine, LastingFault>()
  let closeOwnClient: (() => Promise<unknown>) | undefined

  const wait = (ms: number, isDone?: () => boolean): Promise<boolean> =>
    cluster.run(cluster.scheduler.nowMs + ms, isDone)
  const describeFaults = (): string => Array.from(faulty, ([{ id }, { name }]) => `${id}: ${name}`).join(', ')

  async function startClients(): Promise<void> {
    for (const topic of ['own', 'stock']) await host.retryForever(() => host.admin.createTopic({ topic, queues: 1 }))
    closeOwnClient = await startOwnClient(host, 'own', own)
    await startStockClient(host, 'stock', stock)
  }

  async function expectProgress(client: string, progress: Progress, withinMs: number): Promise<void> {
    if (await wait(withinMs, progress.expect())) return
    throw new Violation('liveness', `${client} has received no new message in ${withinMs} ms (${describeFaults()})`)
  }

  async function expectDiagnosis(): Promise<void> {
    const expected = Array.from(faulty, ([{ id }, { cause }]) => `${id} is unfit (${cause})`)
    for (const deadlineMs = cluster.scheduler.nowMs + DIAGNOSIS_MS; ; await wait(500)) {
      const observed = await runWithTimeout(cluster, DIAGNOSIS_MS, 'the nodes report', readNodes(host.admin))
      const problems = fitnessFindings(observed).map(({ problem }) => problem)
      if (problems.length === expected.length && expected.every((text) => problems.join().includes(text))) return
      if (cluster.scheduler.nowMs > deadlineMs) {
        throw new Violation('diagnosis', `expected ${describeFaults()}, but status says: ${problems.join('; ')}`)
      }
    }
  }

  async function injectFault(fault: LastingFault): Promise<void> {
    const healthy = cluster.machines.filter((machine) => !faulty.has(machine))
    const isLeader = random.next() < 0.7 && healthy.some((machine) => machine === cluster.leader)
    const machine = isLeader ? present(cluster.leader, 'a leader') : pick(healthy, random)
    faulty.set(machine, fault)
    cluster.counts.add(fault.name)
    cluster.log(`lasting fault of ${machine.id}: ${fault.name}`)
    fault.inject(machine, cluster)
    await wait(random.integer(0, 1) * random.integer(0, REACTION_MS))
  }

  async function injectMinorityFaults(first: LastingFault): Promise<void> {
    // The wait for a route refresh is long, and costs far less without the base workload.
    const isBusy = first.forwards === true && nodes === 3 && random.next() < 0.5
    if (isBusy) for (const workload of [messages, tables]) workload.start()
    await runWithTimeout(cluster, DIAGNOSIS_MS, 'the clients start', startClients())
    await wait(random.integer(1_000, 3_000))
    await injectFault(first)
    while (2 * (faulty.size + 1) < nodes) await injectFault(pick(faults, random))
    await wait(faulty.size * REACTION_MS)
    const keepsRoute = [...faulty.values()].every(({ forwards }) => forwards)
    await expectProgress('our client', own, DELIVERY_MS)
    await expectProgress('a stock client', stock, keepsRoute ? DELIVERY_MS : REROUTE_MS)
    await expectDiagnosis()

    const { terms } = cluster
    if (!isBusy) for (const workload of [messages, tables]) workload.start()
    await wait(REACTION_MS)
    await expectProgress('our client', own, DELIVERY_MS)
    await expectProgress('a stock client', stock, DELIVERY_MS)
    if (cluster.terms > terms) throw new Violation('elections', `leadership keeps moving (${describeFaults()})`)
    const refused = cluster.machines.find(
      (machine) => !faulty.has(machine) && machine.process?.broker?.isHealthy !== true,
    )
    if (refused !== undefined) throw new Violation('liveness', `${refused.id} is out of service (${describeFaults()})`)
  }

  async function injectSharedFault(fault: SharedFault): Promise<void> {
    await runWithTimeout(cluster, DIAGNOSIS_MS, 'the clients start', startClients())
    await wait(random.integer(1_000, 3_000))
    await expectFixedLeader(cluster, fault, { random, clients: { 'our client': own, 'a stock client': stock } })
    for (const workload of [messages, tables]) workload.start()
  }

  let violation: unknown
  try {
    await bootstrap(harness)
    // Consecutive seeds cover every fault.
    const all = [...faults, ...sharedFaults]
    const first = present(all[(seed + all.length - 1) % all.length], 'a fault')
    await ('cause' in first ? injectMinorityFaults(first) : injectSharedFault(first))
    cluster.network.partitions.heal()
    for (const { disk } of cluster.machines) disk.faults = noDiskFaults()
    faulty.clear()
    await expectDiagnosis()
  } catch (error) {
    violation = error
  }
  let isClosed = closeOwnClient === undefined
  void closeOwnClient?.().then(() => {
    isClosed = true
  })
  await cluster.drain(() => isClosed)
  host.close()
  violation ??= await expectRecovery(harness).catch((error: unknown) => error)
  const report = reportOf(harness, { seed, steps: undefined, violation })
  await tearDown(harness)
  return report
}
