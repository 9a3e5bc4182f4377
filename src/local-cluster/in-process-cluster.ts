/**
 * A cluster that runs in the caller's process, for test suites and tools. `raftmq up` uses separate processes instead.
 */
import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { inspect } from 'node:util'
import { Admin } from '../client/admin/admin.ts'
import { machineOverrides } from '../process/machine-overrides.ts'
import { startBroker } from '../server/main.ts'
import { checkAddresses } from '../process/broker-addresses.ts'
import { brokerKeys, readBrokerOptions, type BrokerConfiguration } from '../broker/foundation/config/options.ts'
import type { BrokerStatus, RunningBroker } from '../server/running-broker.ts'
import { randomPhaseClock, systemClock } from '../lib/clock.ts'
import { deferred } from '../lib/deferred.ts'
import { defineErrors, errorMessage } from '../lib/errors.ts'
import { knownKeys, shapeError } from '../lib/known-keys.ts'
import { childLog, silentLog, type Log } from '../lib/log.ts'
import { systemRandom } from '../lib/prng.ts'
import { propertiesOf } from '../lib/properties.ts'
import type { Namesrv } from '../namesrv/namesrv.ts'
import { formatNamesrvOptions } from '../namesrv/options.ts'
import { loadClusterSecret } from '../process/cluster-secret-file.ts'
import { thisMachine } from '../process/machine.ts'
import { makeDirectory } from '../lib/directories.ts'
import { startNamesrv } from '../process/start-namesrv.ts'
import { nodeFileSystem, rejectRocketMqStore } from '../store/index.ts'
import { ensureLocalSecret, localSecretFile, localNamesrvOptions } from './cluster-directory.ts'
import {
  endpointsOf,
  HOST,
  planCluster,
  planErrors,
  planNewNode,
  type NodePlan,
  type NodePorts,
} from './cluster-plan.ts'
import { FaultyNetwork } from './faults/faulty-network.ts'
import { Partitions } from './faults/partitions.ts'
import { pausableClock } from './faults/pausable-clock.ts'
import { isAddressInUse, unusedPorts } from './free-ports.ts'
import { protocolNames } from './optional-protocols.ts'
import { isServing } from './readiness.ts'
import { nodeCredentials, localClusterTls } from './admin-access.ts'
import { DEFAULT_CLUSTER_NAME } from '../domain/rocketmq-constants.ts'

export const clusterErrors = defineErrors({
  CLUSTER_NOT_READY: {
    doc: 'An in-process cluster did not become ready in time. The message lists the state of each node.',
    retriable: true,
  },
})

export interface StartClusterOptions {
  /** Nodes per broker group. Default 3; 1 starts a standalone broker. */
  readonly nodes?: number | undefined
  /** The number of broker groups. Default 1. */
  readonly brokers?: number | undefined
  /** The data directory, which is kept after `close`. Default: a temporary directory that `close` deletes. */
  readonly dir?: string | undefined
  /**
   * The flush and replication modes of new groups. Default `sync`. Existing groups keep their mode; see `status.mode`.
   */
  readonly flush?: 'sync' | 'async' | undefined
  readonly replication?: 'sync' | 'async' | undefined
  /** Whether the nodes also serve RocketMQ 5 gRPC clients; see `Cluster.grpc`. Default false. */
  readonly grpc?: boolean | undefined
  /** Whether the nodes also serve MQTT clients; see `Cluster.mqtt`. Default false. */
  readonly mqtt?: boolean | undefined
  /** Whether the nodes also serve AMQP 1.0 and JMS clients; see `Cluster.amqp`. Default false. */
  readonly amqp?: boolean | undefined
  /** Whether consumer groups may register script filters (`enableScriptFilter`). Default false. */
  readonly scriptFilters?: boolean | undefined
  /** Additional broker properties for every node (`docs/reference/options.md`). */
  readonly properties?: Readonly<Record<string, string>> | undefined
  /** A logger such as `console` or a pino instance. Default: no logging. */
  readonly log?: Log | undefined
  /** How long to wait for all groups to become ready. Default 30,000. */
  readonly readyTimeoutMs?: number | undefined
}

/** A broker node of an in-process cluster. */
export interface ClusterNode {
  /** The name of the broker group: broker-a, broker-b, …. */
  readonly broker: string
  /** The node ID: n0, n1, …. */
  readonly id: string
  /** The client address as host:port. */
  readonly address: string
  readonly dir: string
  /** Undefined while the node is stopped or killed. */
  readonly status: BrokerStatus | undefined
}

export interface Cluster {
  /** The name server address (host:port) to pass to clients. */
  readonly namesrv: string
  /** The gRPC addresses (`host:port;…`, in the order of `nodes`); undefined without the `grpc` option. */
  readonly grpc: string | undefined
  /** The MQTT addresses, in the same form; undefined without the `mqtt` option. */
  readonly mqtt: string | undefined
  /** The AMQP addresses, in the same form; undefined without the `amqp` option. */
  readonly amqp: string | undefined
  readonly nodes: readonly ClusterNode[]
  /**
   * The leader of `broker` (default `broker-a`); undefined if the group has no ready leader. A node that is paused or
   * cut off from the majority is never returned.
   */
  leader(broker?: string): ClusterNode | undefined
  /**
   * Resolves when every group has a ready leader and every running node is ready, except those that are paused or cut
   * off from the majority. Rejects with `CLUSTER_NOT_READY` on timeout.
   */
  ready(): Promise<void>
  /** Shuts a node down gracefully: transfers leadership and completes requests in flight. Its data is kept. */
  stop(node: ClusterNode): Promise<void>
  /** Stops a node abruptly, approximating `kill -9`. Its data is kept. */
  kill(node: ClusterNode): void
  /** Restarts a stopped or killed node with its existing data. Resolves when it has started. */
  restart(node: ClusterNode): Promise<void>
  /**
   * Freezes a node, like SIGSTOP or a long garbage collection: its connections stay open, but it sends and receives
   * nothing and its timers do not fire. Stopping or killing the node ends the pause.
   */
  pause(node: ClusterNode): void
  resume(node: ClusterNode): void
  /**
   * Cuts `nodes` off from the other nodes of their groups, in both directions and across restarts. They still reach
   * each other, clients and the name server. Each call creates one more side.
   */
  partition(nodes: ClusterNode | readonly ClusterNode[]): void
  /** Ends all partitions and pauses. Stopped and killed nodes stay down. */
  heal(): void
  /** Adds a node to `broker` (default `broker-a`). Resolves when it has synced the log and become a voter. */
  addNode(broker?: string): Promise<ClusterNode>
  /** Permanently removes a node, running or not, from its group. Resolves when the change is committed. */
  removeNode(node: ClusterNode): Promise<void>
  /** Shuts everything down gracefully and deletes a temporary data directory. Idempotent. */
  close(): Promise<void>
  /** Supports `await using cluster = await startCluster()`. */
  [Symbol.asyncDispose](): Promise<void>
}

const keys = knownKeys<StartClusterOptions>({
  nodes: true,
  brokers: true,
  dir: true,
  flush: true,
  replication: true,
  grpc: true,
  mqtt: true,
  amqp: true,
  scriptFilters: true,
  properties: true,
  log: true,
  readyTimeoutMs: true,
})

const READY_TIMEOUT_MS = 30_000
/** Retries port collisions: parallel test processes can pick the same port before either binds it. */
const MAX_ATTEMPTS = 5

/**
 * Starts a name server and broker groups in this process, on free ports of 127.0.0.1. Resolves when they are ready.
 * @throws `CLUSTER_INVALID`, `CLUSTER_NOT_READY`, `OPTIONS_INVALID`, or the startup error of a node (such as
 * `STORE_*`).
 */
export async function startCluster(options: StartClusterOptions = {}): Promise<Cluster> {
  const problem = shapeError(options, 'startCluster', keys)
  if (problem !== undefined) throw planErrors.create('CLUSTER_INVALID', problem)
  // A broker only warns about unknown keys, which would go unnoticed in a test.
  const unknown = Object.keys(options.properties ?? {}).find((key) => brokerKeys.of(key).class === 'unknown')
  if (unknown !== undefined) {
    throw planErrors.create('CLUSTER_INVALID', `properties: ${brokerKeys.rejectionMessage(unknown)}`)
  }
  const dir = options.dir === undefined ? mkdtempSync(join(tmpdir(), 'raftmq-')) : resolve(options.dir)
  await rejectRocketMqStore(nodeFileSystem, dir)
  for (let attempt = 1; ; attempt++) {
    const cluster = new InProcessCluster(dir, options)
    try {
      await cluster.start()
      await cluster.ready()
      return cluster
    } catch (error) {
      await cluster.close()
      if (attempt === MAX_ATTEMPTS || !isAddressInUse(error)) throw error
    }
  }
}

class Member implements ClusterNode {
  readonly plan: NodePlan
  running: RunningBroker | undefined
  status: BrokerStatus | undefined
  /** The most recently started instance, which may still be starting or may have stopped. */
  latest: Promise<RunningBroker> | undefined
  isPaused = false
  readonly clock = pausableClock(randomPhaseClock(systemRandom))
  readonly network = new FaultyNetwork(systemClock)

  constructor(plan: NodePlan) {
    this.plan = plan
  }

  get broker(): string {
    return this.plan.broker
  }

  get id(): string {
    return this.plan.id
  }

  get address(): string {
    return `${HOST}:${this.plan.ports.client}`
  }

  get dir(): string {
    return this.plan.dir
  }

  /** Limits `console.log` and test output to the public fields. */
  [inspect.custom](): ClusterNode {
    const { broker, id, address, dir, status } = this
    return { broker, id, address, dir, status }
  }
}

/** Also closes a node that is starting or was killed, so that nothing writes to the directory after it is deleted. */
const closeMember = async ({ latest }: Member): Promise<void> => (await latest?.catch(() => undefined))?.close()

class InProcessCluster implements Cluster {
  readonly #dir: string
  readonly #options: StartClusterOptions
  readonly #listeners = new Set<() => void>()
  readonly #partitions = new Partitions()
  #members: readonly Member[] = []
  /** The highest node ID allocated in each group. IDs are never reused. */
  readonly #lastId = new Map<string, number>()
  #namesrv: Namesrv | undefined
  #namesrvProperties: ReadonlyMap<string, string> = new Map()
  #closing: Promise<void> | undefined

  constructor(dir: string, options: StartClusterOptions) {
    this.#dir = dir
    this.#options = options
  }

  get namesrv(): string {
    return `${HOST}:${this.#namesrv?.port ?? 0}`
  }

  get grpc(): string | undefined {
    return endpointsOf(this.#plans, 'grpc')
  }

  get mqtt(): string | undefined {
    return endpointsOf(this.#plans, 'mqtt')
  }

  get amqp(): string | undefined {
    return endpointsOf(this.#plans, 'amqp')
  }

  get nodes(): readonly ClusterNode[] {
    return this.#members
  }

  async start(): Promise<void> {
    const { nodes = 3, brokers = 1, flush, replication, log = silentLog } = this.#options
    makeDirectory(this.#dir)
    ensureLocalSecret(this.#dir)
    const clusterSecretFile = this.#options.properties?.['clusterSecretFile'] ?? localSecretFile(this.#dir)
    const free = await unusedPorts(nodes * brokers * 2, systemRandom)
    const others = await this.#protocolPorts(nodes * brokers)
    const ports = (group: number, node: number): NodePorts => {
      const index = (group * nodes + node) * 2
      return { client: free[index] ?? 0, peer: free[index + 1] ?? 0, ...others[index / 2] }
    }
    const plans = planCluster({
      nodes,
      brokers,
      dir: this.#dir,
      flush,
      replication,
      clusterName: DEFAULT_CLUSTER_NAME,
      clusterSecretFile,
      ports,
    })
    this.#members = plans.map((plan) => new Member(plan))
    for (const { broker } of plans) this.#lastId.set(broker, nodes - 1)
    const namesrvOptions = localNamesrvOptions(this.#dir, 0, clusterSecretFile)
    this.#namesrvProperties = new Map(formatNamesrvOptions(namesrvOptions))
    this.#namesrv = await startNamesrv(namesrvOptions, log)
    await Promise.all(this.#members.map((member) => this.#run(member)))
  }

  leader(broker = 'broker-a'): ClusterNode | undefined {
    return this.#available.find(
      ({ plan, status }) => plan.broker === broker && status?.role === 'leader' && status.isReady,
    )
  }

  get #plans(): readonly NodePlan[] {
    return this.#members.map(({ plan }) => plan)
  }

  /** The nodes that can take part in a quorum, highest term first, because a deposed leader may not know it yet. */
  get #available(): readonly Member[] {
    return this.#members
      .filter(({ running, isPaused }) => running !== undefined && !isPaused)
      .filter(({ plan }) => !this.#partitions.isInMinority(plan, this.#plans))
      .sort((a, b) => (b.status?.term ?? 0) - (a.status?.term ?? 0))
  }

  async ready(): Promise<void> {
    const { readyTimeoutMs = READY_TIMEOUT_MS } = this.#options
    const readiness = deferred<void>()
    const check = (): void => {
      if (this.#closing !== undefined) {
        readiness.reject(clusterErrors.create('CLUSTER_NOT_READY', 'the cluster was closed'))
      }
      const up = this.#available
      const hasRunningNode = ({ broker }: Member): boolean => up.some((other) => other.broker === broker)
      const isDeposed = (member: Member): boolean =>
        member.status?.role === 'leader' && member !== this.leader(member.broker)
      if (this.#members.every(hasRunningNode) && isServing(up) && !up.some(isDeposed)) readiness.resolve()
    }
    const timeout = systemClock.after(readyTimeoutMs, () => {
      const states = this.#members.map(({ broker, id, status }) => `${broker} ${id}: ${describe(status)}`).join(', ')
      const message = `the cluster is not ready after ${readyTimeoutMs} ms (${states})`
      readiness.reject(clusterErrors.create('CLUSTER_NOT_READY', message))
    })
    this.#listeners.add(check)
    check()
    try {
      await readiness.promise
    } finally {
      timeout.cancel()
      this.#listeners.delete(check)
    }
  }

  async stop(node: ClusterNode): Promise<void> {
    const member = this.#findMember(node)
    const { running } = member
    member.running = undefined
    member.status = undefined
    this.resume(member)
    await running?.close()
  }

  kill(node: ClusterNode): void {
    const member = this.#findMember(node)
    member.running?.kill()
    member.running = undefined
    member.status = undefined
    this.resume(member)
  }

  pause(node: ClusterNode): void {
    const member = this.#findMember(node)
    member.isPaused = member.running !== undefined
    this.#applyFaults()
  }

  resume(node: ClusterNode): void {
    this.#findMember(node).isPaused = false
    this.#applyFaults()
  }

  partition(nodes: ClusterNode | readonly ClusterNode[]): void {
    this.#partitions.separate([nodes].flat().map((node) => this.#findMember(node).plan))
    this.#applyFaults()
  }

  heal(): void {
    this.#partitions.rejoin(this.#plans)
    for (const member of this.#members) member.isPaused = false
    this.#applyFaults()
  }

  #applyFaults(): void {
    for (const { plan, isPaused, clock, network } of this.#members) {
      network.set({ isPaused, blockedPorts: this.#partitions.blockedPorts(plan, this.#plans) })
      clock.setPaused(isPaused)
    }
    for (const check of this.#listeners) check()
  }

  async restart(node: ClusterNode): Promise<void> {
    const member = this.#findMember(node)
    if (member.running !== undefined) return
    // A node that was just killed may still hold its directory lock.
    await (await member.latest?.catch(() => undefined))?.ended
    await this.#run(member)
  }

  async addNode(broker = 'broker-a'): Promise<ClusterNode> {
    const plans = this.#members.filter((member) => member.broker === broker).map(({ plan }) => plan)
    const latest = this.#lastId.get(broker)
    if (latest === undefined) throw new TypeError(`unknown broker group: ${broker}`)
    const [client = 0, peer = 0] = await unusedPorts(2, systemRandom)
    const [others] = await this.#protocolPorts(1)
    const plan = planNewNode(plans, `n${latest + 1}`, { client, peer, ...others })
    this.#lastId.set(broker, latest + 1)
    const member = new Member(plan)
    await this.#withAdmin((admin) =>
      admin.changeMembers(broker, { change: 'add', id: plan.id, peerAddress: `${HOST}:${peer}` }),
    )
    this.#members = [...this.#members, member]
    this.#applyFaults()
    await this.#run(member)
    await this.#withAdmin((admin) => admin.changeMembers(broker, { change: 'promote', id: plan.id }))
    return member
  }

  async removeNode(node: ClusterNode): Promise<void> {
    const member = this.#findMember(node)
    await this.#withAdmin((admin) => admin.changeMembers(node.broker, { change: 'remove', id: node.id }))
    // A running node shuts itself down when it learns of its removal, which a fault would prevent.
    if (!this.#available.includes(member)) this.kill(member)
    await member.running?.ended
    this.#members = this.#members.filter((other) => other !== member)
  }

  /** For each node, a port for every protocol that the options enable. */
  async #protocolPorts(nodes: number): Promise<readonly Partial<NodePorts>[]> {
    const names = (['grpc', ...protocolNames] as const).filter((name) => this.#options[name] === true)
    const free = await unusedPorts(nodes * names.length, systemRandom)
    return Array.from({ length: free.length === 0 ? 0 : nodes }, (_, node) =>
      Object.fromEntries(names.map((name, at) => [name, free[node * names.length + at]])),
    )
  }

  async #withAdmin(callback: (admin: Admin) => Promise<void>): Promise<void> {
    const properties = new Map(Object.entries(this.#options.properties ?? {}))
    const tls = localClusterTls([this.#namesrvProperties, properties])
    const admin = new Admin({ namesrv: this.namesrv, tls, ...nodeCredentials(properties) })
    try {
      await callback(admin)
    } finally {
      admin.close()
    }
  }

  close(): Promise<void> {
    if (this.#closing !== undefined) return this.#closing
    this.#closing = this.#close()
    this.heal()
    return this.#closing
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #close(): Promise<void> {
    // Leaders stop last. They would otherwise spend an election timeout on handing over to a node that is stopping.
    await Promise.all(this.#members.filter(({ status }) => status?.role !== 'leader').map(closeMember))
    await Promise.all(this.#members.map(closeMember))
    await this.#namesrv?.close()
    if (this.#options.dir === undefined) await rm(this.#dir, { recursive: true, force: true })
  }

  async #run(member: Member): Promise<void> {
    if (this.#closing !== undefined) return
    const { log = silentLog } = this.#options
    let broker: RunningBroker | undefined
    const configuration = this.#configure(member.plan)
    member.latest = startChecked(configuration, {
      moreFeatures: machineOverrides().moreFeatures,
      clusterSecret: loadClusterSecret(configuration.options),
      log: childLog({ broker: member.broker, node: member.id }, log),
      clock: member.clock,
      wrapSockets: member.network.wrap,
      random: systemRandom,
      pid: process.pid,
      onStatus: (status) => {
        if (broker !== undefined && member.running !== broker) return
        member.status = status
        for (const check of this.#listeners) check()
      },
    })
    const running = await member.latest
    broker = running
    member.running = running
    member.status = running.status
    for (const check of this.#listeners) check()
    void this.#watch(member, running, log)
  }

  /** Treats a node that hit a fatal error as killed. */
  async #watch(member: Member, running: RunningBroker, log: Log): Promise<void> {
    const reason = await running.ended
    if (member.running !== running) return
    member.running = undefined
    member.status = undefined
    member.isPaused = false
    this.#applyFaults()
    if (reason !== undefined) log.error({ broker: member.broker, node: member.id }, errorMessage(reason))
  }

  #configure(plan: NodePlan): BrokerConfiguration {
    const properties = {
      ...Object.fromEntries(plan.properties),
      enableScriptFilter: String(this.#options.scriptFilters ?? false),
      namesrvAddr: this.namesrv,
      ...this.#options.properties,
    }
    return readBrokerOptions(propertiesOf(properties, 'startCluster'), thisMachine())
  }

  /** Accepts undefined because JavaScript callers may pass the result of `leader()` unchecked. */
  #findMember(node: ClusterNode | undefined): Member {
    const member = this.#members.find(({ broker, id }) => broker === node?.broker && id === node.id)
    if (member === undefined) throw new TypeError(`not a node of this cluster: ${inspect(node)}`)
    return member
  }
}

const describe = (status: BrokerStatus | undefined): string =>
  status === undefined ? 'not running' : `${status.role}${status.isReady ? '' : ', not ready'}`

const startChecked: typeof startBroker = async (configuration, deps) =>
  startBroker(await checkAddresses(configuration), deps)
