/**
 * A cluster that runs in the caller's process, for test suites and tools. `raftmq up` uses separate processes instead.
 */
import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { inspect } from 'node:util'
import { Admin } from '../client/admin/admin.ts'
import { startBroker } from '../server/main.ts'
import { checkAddresses } from '../host/broker-addresses.ts'
import { brokerKeys, readBrokerOptions, type BrokerConfiguration } from '../broker/config/options.ts'
import type { BrokerStatus, RunningBroker } from '../server/running-broker.ts'
import { clockOfOneNode, systemClock } from '../lib/clock.ts'
import { deferred } from '../lib/deferred.ts'
import { defineErrors, errorMessage } from '../lib/errors.ts'
import { knownKeys, shapeFault } from '../lib/known-keys.ts'
import { logAbout, silentLog, type Log } from '../lib/log.ts'
import { systemRandom } from '../lib/prng.ts'
import { propertiesOf } from '../lib/properties.ts'
import type { Namesrv } from '../namesrv/namesrv.ts'
import { formatNamesrvOptions } from '../namesrv/options.ts'
import { loadClusterSecret } from '../host/cluster-secret-file.ts'
import { thisMachine } from '../host/machine.ts'
import { makeFolder } from '../host/make-directory.ts'
import { startNamesrv } from '../host/start-namesrv.ts'
import { ensureLocalSecret, localSecretFile, localNamesrvOptions } from './cluster-directory.ts'
import { HOST, planCluster, planErrors, planJoining, type NodePlan, type NodePorts } from './cluster-plan.ts'
import { isPortTaken, unusedPorts } from './free-ports.ts'
import { isServing } from './readiness.ts'
import { nodeCredentials, tlsAmongOwn } from './internal-tls.ts'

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
  readonly nodes: readonly ClusterNode[]
  /** The leader of `broker` (default `broker-a`); undefined if the group has no ready leader. */
  leader(broker?: string): ClusterNode | undefined
  /**
   * Resolves when every group has a ready leader and every running node is ready. Rejects with `CLUSTER_NOT_READY` on
   * timeout.
   */
  ready(): Promise<void>
  /** Shuts a node down gracefully: transfers leadership and completes requests in flight. Its data is kept. */
  stop(node: ClusterNode): Promise<void>
  /** Stops a node abruptly, approximating `kill -9`. Its data is kept. */
  kill(node: ClusterNode): void
  /** Restarts a stopped or killed node with its existing data. Resolves when it has started. */
  restart(node: ClusterNode): Promise<void>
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
  properties: true,
  log: true,
  readyTimeoutMs: true,
})

const READY_TIMEOUT_MS = 30_000
/** Retries port collisions: parallel test processes can pick the same port before either binds it. */
const TRIES_MAX = 5

/**
 * Starts a name server and broker groups in this process, on free ports of 127.0.0.1. Resolves when they are ready.
 * @throws `CLUSTER_INVALID`, `CLUSTER_NOT_READY`, `OPTIONS_INVALID`, or the startup error of a node (such as
 * `STORE_*`).
 */
export async function startCluster(options: StartClusterOptions = {}): Promise<Cluster> {
  const fault = shapeFault(options, 'startCluster', keys)
  if (fault !== undefined) throw planErrors.create('CLUSTER_INVALID', fault)
  // A broker only warns about unknown keys, which would go unnoticed in a test.
  const unknown = Object.keys(options.properties ?? {}).find((key) => brokerKeys.of(key).class === 'unknown')
  if (unknown !== undefined) throw planErrors.create('CLUSTER_INVALID', `properties: ${brokerKeys.whyNot(unknown)}`)
  const dir = options.dir === undefined ? mkdtempSync(join(tmpdir(), 'raftmq-')) : resolve(options.dir)
  for (let tries = 1; ; tries++) {
    const cluster = new InProcessCluster(dir, options)
    try {
      await cluster.start()
      await cluster.ready()
      return cluster
    } catch (error) {
      await cluster.close()
      if (tries === TRIES_MAX || !isPortTaken(error)) throw error
    }
  }
}

class Member implements ClusterNode {
  readonly plan: NodePlan
  running: RunningBroker | undefined
  status: BrokerStatus | undefined
  /** The most recently started instance, which may still be starting or may have stopped. */
  last: Promise<RunningBroker> | undefined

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

class InProcessCluster implements Cluster {
  readonly #dir: string
  readonly #options: StartClusterOptions
  readonly #changed = new Set<() => void>()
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

  get nodes(): readonly ClusterNode[] {
    return this.#members
  }

  async start(): Promise<void> {
    const { nodes = 3, brokers = 1, flush, replication, log = silentLog } = this.#options
    makeFolder(this.#dir)
    ensureLocalSecret(this.#dir)
    const clusterSecretFile = this.#options.properties?.['clusterSecretFile'] ?? localSecretFile(this.#dir)
    const free = await unusedPorts(nodes * brokers * 2, systemRandom)
    const ports = (group: number, node: number): NodePorts => {
      const at = (group * nodes + node) * 2
      return { client: free[at] ?? 0, peer: free[at + 1] ?? 0 }
    }
    const plans = planCluster({
      nodes,
      brokers,
      dir: this.#dir,
      flush,
      replication,
      clusterName: 'DefaultCluster',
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
    return this.#members.find(
      ({ plan, status }) => plan.broker === broker && status?.role === 'leader' && status.isReady,
    )
  }

  async ready(): Promise<void> {
    const { readyTimeoutMs = READY_TIMEOUT_MS } = this.#options
    const end = deferred<void>()
    const look = (): void => {
      if (this.#closing !== undefined) end.reject(clusterErrors.create('CLUSTER_NOT_READY', 'the cluster was closed'))
      const up = this.#members.filter(({ running }) => running !== undefined)
      const isLeft = ({ broker }: Member): boolean => up.some((other) => other.broker === broker)
      if (this.#members.every(isLeft) && isServing(up)) end.resolve()
    }
    const overdue = systemClock.after(readyTimeoutMs, () => {
      const states = this.#members.map(({ broker, id, status }) => `${broker} ${id}: ${describe(status)}`).join(', ')
      const message = `the cluster is not ready after ${readyTimeoutMs} ms (${states})`
      end.reject(clusterErrors.create('CLUSTER_NOT_READY', message))
    })
    this.#changed.add(look)
    look()
    try {
      await end.promise
    } finally {
      overdue.cancel()
      this.#changed.delete(look)
    }
  }

  async stop(node: ClusterNode): Promise<void> {
    const member = this.#memberOf(node)
    const { running } = member
    member.running = undefined
    member.status = undefined
    await running?.close()
  }

  kill(node: ClusterNode): void {
    const member = this.#memberOf(node)
    member.running?.kill()
    member.running = undefined
    member.status = undefined
  }

  async restart(node: ClusterNode): Promise<void> {
    const member = this.#memberOf(node)
    if (member.running !== undefined) return
    // A node that was just killed may still hold its directory lock.
    await (await member.last?.catch(() => undefined))?.ended
    await this.#run(member)
  }

  async addNode(broker = 'broker-a'): Promise<ClusterNode> {
    const plans = this.#members.filter((member) => member.broker === broker).map(({ plan }) => plan)
    const last = this.#lastId.get(broker)
    if (last === undefined) throw new TypeError(`unknown broker group: ${broker}`)
    const [client = 0, peer = 0] = await unusedPorts(2, systemRandom)
    const plan = planJoining(plans, `n${last + 1}`, { client, peer })
    this.#lastId.set(broker, last + 1)
    const member = new Member(plan)
    await this.#withAdmin((admin) =>
      admin.changeMembers(broker, { change: 'add', id: plan.id, peerAddress: `${HOST}:${peer}` }),
    )
    this.#members = [...this.#members, member]
    await this.#run(member)
    await this.#withAdmin((admin) => admin.changeMembers(broker, { change: 'promote', id: plan.id }))
    return member
  }

  async removeNode(node: ClusterNode): Promise<void> {
    const member = this.#memberOf(node)
    await this.#withAdmin((admin) => admin.changeMembers(node.broker, { change: 'remove', id: node.id }))
    // A running node shuts itself down when it learns of its removal.
    await member.running?.ended
    this.#members = this.#members.filter((other) => other !== member)
  }

  async #withAdmin(work: (admin: Admin) => Promise<void>): Promise<void> {
    const said = new Map(Object.entries(this.#options.properties ?? {}))
    const tls = tlsAmongOwn([this.#namesrvProperties, said])
    const admin = new Admin({ namesrv: this.namesrv, tls, ...nodeCredentials(said) })
    try {
      await work(admin)
    } finally {
      admin.close()
    }
  }

  close(): Promise<void> {
    if (this.#closing !== undefined) return this.#closing
    this.#closing = this.#close()
    for (const look of this.#changed) look()
    return this.#closing
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #close(): Promise<void> {
    // Also close nodes that are starting or were killed, so that nothing writes to the directory after it is deleted.
    await Promise.all(this.#members.map(async ({ last }) => (await last?.catch(() => undefined))?.close()))
    await this.#namesrv?.close()
    if (this.#options.dir === undefined) await rm(this.#dir, { recursive: true, force: true })
  }

  async #run(member: Member): Promise<void> {
    if (this.#closing !== undefined) return
    const { log = silentLog } = this.#options
    let broker: RunningBroker | undefined
    const configuration = this.#configure(member.plan)
    member.last = startChecked(configuration, {
      clusterSecret: loadClusterSecret(configuration.options),
      log: logAbout({ broker: member.broker, node: member.id }, log),
      clock: clockOfOneNode(systemRandom),
      random: systemRandom,
      pid: process.pid,
      onStatus: (status) => {
        if (broker !== undefined && member.running !== broker) return
        member.status = status
        for (const look of this.#changed) look()
      },
    })
    const running = await member.last
    broker = running
    member.running = running
    member.status = running.status
    for (const look of this.#changed) look()
    void this.#watch(member, running, log)
  }

  /** Treats a node that hit a fatal error as killed. */
  async #watch(member: Member, running: RunningBroker, log: Log): Promise<void> {
    const reason = await running.ended
    if (member.running !== running) return
    member.running = undefined
    member.status = undefined
    if (reason !== undefined) log.error({ broker: member.broker, node: member.id }, errorMessage(reason))
  }

  #configure(plan: NodePlan): BrokerConfiguration {
    const said = { ...Object.fromEntries(plan.properties), namesrvAddr: this.namesrv, ...this.#options.properties }
    return readBrokerOptions(propertiesOf(said, 'startCluster'), thisMachine())
  }

  /** Accepts undefined because JavaScript callers may pass the result of `leader()` unchecked. */
  #memberOf(node: ClusterNode | undefined): Member {
    const member = this.#members.find(({ broker, id }) => broker === node?.broker && id === node.id)
    if (member === undefined) throw new TypeError(`not a node of this cluster: ${inspect(node)}`)
    return member
  }
}

const describe = (status: BrokerStatus | undefined): string =>
  status === undefined ? 'not running' : `${status.role}${status.isReady ? '' : ', not ready'}`

const startChecked: typeof startBroker = async (configuration, parts) =>
  startBroker(await checkAddresses(configuration), parts)
