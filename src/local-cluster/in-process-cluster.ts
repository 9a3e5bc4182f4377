/**
 * A cluster that runs in the caller's process, for test suites and tools. `raftmq up` uses separate processes instead.
 */
import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { inspect } from 'node:util'
import { Admin } from '../client/admin/admin.ts'
import { brokerKeys, readBrokerOptions, type BrokerConfiguration } from '../broker/foundation/config/options.ts'
import { systemClock } from '../lib/clock.ts'
import { knownKeys, shapeError } from '../lib/known-keys.ts'
import { silentLog } from '../lib/log.ts'
import { systemRandom } from '../lib/prng.ts'
import { propertiesOf } from '../lib/properties.ts'
import type { Namesrv } from '../namesrv/namesrv.ts'
import { formatNamesrvOptions } from '../namesrv/options.ts'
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
import type { Cluster, ClusterNode, StartClusterOptions } from './cluster-api.ts'
import type { ActiveFault, Fault, FaultOptions } from '../domain/faults.ts'
import { refuseFault } from './faults/catalog.ts'
import { conditionsOf } from './delay-options.ts'
import { delayFaults } from './faults/delays.ts'
import { NamedFaults } from './named-faults.ts'
import { nextAcknowledgement } from './next-acknowledgement.ts'
import type { NodeFaults } from './faults/node-faults.ts'
import { Partitions } from './faults/partitions.ts'
import { InProcessNode } from './in-process-node.ts'
import { ProcessFaults } from './process-faults.ts'
import { isAddressInUse, unusedPorts } from './free-ports.ts'
import { protocolNames } from './optional-protocols.ts'
import { clusterErrors, leaderAmong, notReady, servesWith } from './readiness.ts'
import { nodeCredentials, localClusterTls } from './admin-access.ts'
import { DEFAULT_CLUSTER_NAME } from '../domain/rocketmq-constants.ts'

export type { Cluster, ClusterNode, StartClusterOptions }

const keys = knownKeys<StartClusterOptions>({
  nodes: true,
  brokers: true,
  dir: true,
  flush: true,
  replication: true,
  profile: true,
  rttMs: true,
  fsyncMs: true,
  grpc: true,
  mqtt: true,
  amqp: true,
  scriptFilters: true,
  properties: true,
  log: true,
  readyTimeoutMs: true,
})

const faultKeys = knownKeys<FaultOptions>({ broker: true, node: true, durationMs: true })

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
  const delays = delayFaults(conditionsOf(options))
  const dir = options.dir === undefined ? mkdtempSync(join(tmpdir(), 'raftmq-')) : resolve(options.dir)
  await rejectRocketMqStore(nodeFileSystem, dir)
  for (let attempt = 1; ; attempt++) {
    const cluster = new InProcessCluster(dir, options, delays)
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

class InProcessCluster implements Cluster {
  readonly #dir: string
  readonly #options: StartClusterOptions
  readonly #listeners = new Set<() => void>()
  readonly #partitions = new Partitions()
  readonly #delays: NodeFaults
  readonly #nodeFaults: ProcessFaults<InProcessNode>
  readonly #faults: NamedFaults
  /** Replaced on a change, because callers keep `nodes`. */
  #members: readonly InProcessNode[] = []
  /** The highest node ID allocated in each group. IDs are never reused. */
  readonly #lastId = new Map<string, number>()
  #namesrv: Namesrv | undefined
  #namesrvProperties: ReadonlyMap<string, string> = new Map()
  #closing: Promise<void> | undefined

  constructor(dir: string, options: StartClusterOptions, delays: NodeFaults) {
    this.#dir = dir
    this.#options = options
    this.#delays = delays
    const clock = systemClock
    const members = (): readonly InProcessNode[] => this.#members
    this.#nodeFaults = new ProcessFaults({
      clock,
      get nodes() {
        return members()
      },
      canPause: true,
      start: (member) => void this.restart(member).catch((error: unknown) => member.logFailure(error)),
      print: (line) => options.log?.info({}, line),
    })
    this.#faults = new NamedFaults({
      clock,
      faults: this.#nodeFaults,
      members,
      nextAcknowledgement: (plan) => nextAcknowledgement(clock, this.#access, plan),
    })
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
    this.#members = plans.map((plan) => this.#newMember(plan))
    for (const { broker } of plans) this.#lastId.set(broker, nodes - 1)
    const namesrvOptions = localNamesrvOptions(this.#dir, 0, clusterSecretFile)
    this.#namesrvProperties = new Map(formatNamesrvOptions(namesrvOptions))
    this.#namesrv = await startNamesrv(namesrvOptions, log)
    await Promise.all(this.#members.map((member) => this.restart(member)))
  }

  leader(broker = 'broker-a'): ClusterNode | undefined {
    const plan = leaderAmong(this.#faults.available, broker)?.plan
    return this.#members.find((member) => member.plan === plan)
  }

  get #plans(): readonly NodePlan[] {
    return this.#members.map(({ plan }) => plan)
  }

  async ready(): Promise<void> {
    const { readyTimeoutMs = READY_TIMEOUT_MS } = this.#options
    await this.#faults.settled()
    const faults = this.#faults.list()
    const readiness = Promise.withResolvers<void>()
    const check = (): void => {
      if (this.#closing !== undefined) {
        readiness.reject(clusterErrors.create('CLUSTER_NOT_READY', 'the cluster was closed'))
      }
      if (servesWith(this.#faults.available, this.#members)) readiness.resolve()
    }
    const timeout = systemClock.after(readyTimeoutMs, () =>
      readiness.reject(notReady(this.#members, readyTimeoutMs, faults)),
    )
    this.#listeners.add(check)
    check()
    try {
      await readiness.promise
    } finally {
      timeout.cancel()
      this.#listeners.delete(check)
    }
  }

  async inject(fault: Fault, options: FaultOptions = {}): Promise<ActiveFault> {
    const problem = shapeError(options, 'inject', faultKeys)
    if (problem !== undefined) refuseFault(problem)
    return (await this.#faults.inject({ ...options, fault })).description
  }

  async stop(node: ClusterNode): Promise<void> {
    await this.#findMember(node).stop()
  }

  kill(node: ClusterNode): void {
    void this.#findMember(node).kill()
  }

  async restart(node: ClusterNode): Promise<void> {
    const member = this.#findMember(node)
    if (this.#closing === undefined) await member.start(this.#nodeFaults.faultsAtStart(member.plan))
  }

  pause(node: ClusterNode): void {
    this.#findMember(node).signal('SIGSTOP')
  }

  resume(node: ClusterNode): void {
    this.#findMember(node).signal('SIGCONT')
  }

  partition(nodes: ClusterNode | readonly ClusterNode[]): void {
    this.#partitions.separate([nodes].flat().map((node) => this.#findMember(node).plan))
    this.#applyPartitions()
  }

  heal(): void {
    void this.#faults.heal()
    this.#partitions.rejoin(this.#plans)
    this.#applyPartitions()
    for (const member of this.#members) member.signal('SIGCONT')
  }

  #applyPartitions(): void {
    for (const member of this.#members) {
      member.setPartition({
        blockedPorts: this.#partitions.blockedPorts(member.plan, this.#plans),
        isInMinority: this.#partitions.isInMinority(member.plan, this.#plans),
      })
    }
    this.#changed()
  }

  #changed(): void {
    for (const check of this.#listeners) check()
  }

  async addNode(broker = 'broker-a'): Promise<ClusterNode> {
    const plans = this.#members.filter((member) => member.broker === broker).map(({ plan }) => plan)
    const latest = this.#lastId.get(broker)
    if (latest === undefined) throw new TypeError(`unknown broker group: ${broker}`)
    const [client = 0, peer = 0] = await unusedPorts(2, systemRandom)
    const [others] = await this.#protocolPorts(1)
    const plan = planNewNode(plans, `n${latest + 1}`, { client, peer, ...others })
    this.#lastId.set(broker, latest + 1)
    const member = this.#newMember(plan)
    await this.#withAdmin((admin) =>
      admin.changeMembers(broker, { change: 'add', id: plan.id, peerAddress: `${HOST}:${peer}` }),
    )
    this.#members = [...this.#members, member]
    this.#applyPartitions()
    await this.restart(member)
    await this.#withAdmin((admin) => admin.changeMembers(broker, { change: 'promote', id: plan.id }))
    return member
  }

  async removeNode(node: ClusterNode): Promise<void> {
    const member = this.#findMember(node)
    await this.#withAdmin((admin) => admin.changeMembers(node.broker, { change: 'remove', id: node.id }))
    // A running node shuts itself down when it learns of its removal, which a fault would prevent.
    if (!this.#faults.available.includes(member)) this.kill(member)
    await member.ended
    await member.close()
    await this.#nodeFaults.restore(member.plan)
    this.#members = this.#members.filter((other) => other !== member)
    this.#applyPartitions()
  }

  /** For each node, a port for every protocol that the options enable. */
  async #protocolPorts(nodes: number): Promise<readonly Partial<NodePorts>[]> {
    const names = (['grpc', ...protocolNames] as const).filter((name) => this.#options[name] === true)
    const free = await unusedPorts(nodes * names.length, systemRandom)
    return Array.from({ length: free.length === 0 ? 0 : nodes }, (_, node) =>
      Object.fromEntries(names.map((name, at) => [name, free[node * names.length + at]])),
    )
  }

  get #access(): Parameters<typeof nextAcknowledgement>[1] {
    const properties = new Map(Object.entries(this.#options.properties ?? {}))
    const tls = localClusterTls([this.#namesrvProperties, properties])
    return { namesrv: this.namesrv, tls, ...nodeCredentials(properties) }
  }

  async #withAdmin(callback: (admin: Admin) => Promise<void>): Promise<void> {
    using admin = new Admin(this.#access)
    await callback(admin)
  }

  close(): Promise<void> {
    if (this.#closing !== undefined) return this.#closing
    this.#nodeFaults.close()
    this.#closing = this.#close()
    this.heal()
    return this.#closing
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #close(): Promise<void> {
    // Leaders stop last. They would otherwise spend an election timeout on handing over to a node that is stopping.
    await Promise.all(this.#members.filter(({ status }) => status?.role !== 'leader').map((member) => member.close()))
    await Promise.all(this.#members.map((member) => member.close()))
    await this.#namesrv?.close()
    if (this.#options.dir === undefined) await rm(this.#dir, { recursive: true, force: true })
  }

  #newMember(plan: NodePlan): InProcessNode {
    return new InProcessNode(plan, {
      configure: () => this.#configure(plan),
      delays: this.#delays,
      log: this.#options.log ?? silentLog,
      onChange: () => this.#changed(),
    })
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
  #findMember(node: ClusterNode | undefined): InProcessNode {
    const member = this.#members.find(({ broker, id }) => broker === node?.broker && id === node.id)
    if (member === undefined) throw new TypeError(`not a node of this cluster: ${inspect(node)}`)
    return member
  }
}
