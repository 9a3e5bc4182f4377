/** The operator of a cluster-scope run. */
import { present } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import type { Random } from '../../src/lib/prng.ts'
import type { CreateTopic } from '../node/base-workload.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { type DeclaredLoss, declaredLossOf, noLoss } from '../node/declared-loss.ts'
import { bootLater, pick } from '../node/faults.ts'
import { addressOf, BROKER, type Machine, nameOf } from '../node/machine.ts'
import type { Queue } from '../node/read-queue.ts'
import { BLACKOUT } from './blackouts.ts'
import { call, type Send, senderTo } from './row-kinds.ts'

const FIRST_GROUPS = [BROKER, 'broker-b'] as const
/** Its name sorts first, which must not make it special. */
const LATE_GROUP = 'broker-0'
const RETIREMENT_STEPS = [
  'drainBrokerGroup',
  'drainBrokerGroup',
  'removeBrokerGroup',
  'removeBrokerGroup',
  'undrainBrokerGroup',
]
const POLL_MS = 200

export class Operator {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  readonly #nodes: number
  readonly #queues: Queue[] = []
  /** What each group has declared. */
  readonly #losses = new Map<string, DeclaredLoss>()
  #leaving: string | undefined
  #groups: readonly string[] = FIRST_GROUPS

  constructor(cluster: Cluster, host: ClientHost, nodes: number) {
    this.#cluster = cluster
    this.#host = host
    this.#nodes = nodes
  }

  /** The groups that have been started and not removed. */
  get groups(): readonly string[] {
    return this.#groups
  }

  get machines(): readonly Machine[] {
    return this.#groups.flatMap((group) => this.#cluster.machinesOf(group))
  }

  /** Whether the group has been active since the start. */
  isSteady(group: string): boolean {
    return group !== LATE_GROUP && group !== this.#leaving
  }

  /** A random node of a group, usually its leader. */
  randomMachine(group = pick(this.#groups, this.#host.random)): Machine {
    const { random } = this.#host
    const machine = pick(this.#cluster.machinesOf(group), random)
    return random.next() < 0.5 ? (this.#cluster.leaderOf(group) ?? machine) : machine
  }

  /** Starts two groups at about the same time. Half of the time, they must agree on the founder without being told. */
  async startCluster(): Promise<void> {
    const cluster = this.#cluster
    const host = this.#host
    const founder = host.random.next() < 0.5 ? '' : pick(FIRST_GROUPS, host.random)
    cluster.addGroup(FIRST_GROUPS[1], this.#nodes)
    for (const machine of cluster.machines) {
      machine.metadataBrokerName = founder
      bootLater(cluster, machine, host.random.next() * 400)
    }
    await this.waitForGroups()
  }

  /** Resolves once every group has joined and has the latest metadata. */
  waitForGroups(): Promise<void> {
    return this.#waitUntil(async () => {
      const groups = (await this.#host.admin.describeCluster())?.groups ?? []
      const joined = groups.filter(({ state, isCurrent }) => state !== 'joining' && isCurrent).map(({ name }) => name)
      return this.#groups.filter((name) => !joined.includes(name))
    })
  }

  /** Starts the last group, unless that has happened. Like `raftmq init`, it names an existing group. */
  addGroup(): void {
    if (this.#cluster.machinesOf(LATE_GROUP).length > 0) return
    this.#groups = [...this.#groups, LATE_GROUP]
    for (const machine of this.#cluster.addGroup(LATE_GROUP, this.#nodes)) {
      machine.metadataBrokerName = BROKER
      this.#cluster.boot(machine)
    }
  }

  moveMetadata(to: string): void {
    this.#attempt(`moving the metadata to ${to}`, (send) => call(send, 'moveMetadata', { to }))
  }

  request(operation: string, request: object): void {
    this.#attempt(`${operation} ${JSON.stringify(request)}`, (send) => call(send, operation, request))
  }

  /** Creates a static topic, whose queues `moveQueues` then moves. */
  readonly createTopic: CreateTopic = async ({ topic, queues: queueCount, deduplicationWindowMs }) => {
    await this.#host.admin.createStaticTopic(topic, { queueCount, deduplicationWindowMs })
    this.addQueues(topic, queueCount)
  }

  /** Includes the queues of a static topic in `moveQueues`. */
  addQueues(topic: string, queueCount: number): void {
    for (let queueId = 0; queueId < queueCount; queueId++) this.#queues.push({ topic, queueId })
  }

  /** Sends some queues to random groups, which may start, redirect or cancel their moves. */
  moveQueues(random: Random): void {
    const share = random.next()
    const queues = new Set([pick(this.#queues, random), ...this.#queues.filter(() => random.next() < share)])
    const moves = [...queues].map((queue) => ({ ...queue, brokerName: pick(this.#groups, random) }))
    const text = moves.map(({ topic, queueId, brokerName }) => `${topic}/${queueId} to ${brokerName}`).join(', ')
    this.#attempt(`moving ${text}`, (send) => call(send, 'moveQueues', { moves }))
  }

  /** Takes a step in retiring one group, which is the same throughout a run. Most removals are refused. */
  retire(random: Random): void {
    const brokerName = (this.#leaving ??= pick(this.#groups, random))
    const operation = pick(RETIREMENT_STEPS, random)
    this.#attempt(`${operation} of ${brokerName}`, (send) => call(send, operation, { brokerName }))
  }

  /**
   * Drains and removes the group of `retire`, if there is one, and then stops it. Dead letters never leave by
   * themselves, so they are given up once `isDelivered`.
   */
  async finishRetirement(isDelivered: () => boolean): Promise<void> {
    const name = this.#leaving
    const { admin } = this.#host
    if (name === undefined) return
    await this.#waitUntil(async () => {
      const group = (await admin.describeCluster())?.groups.find((each) => each.name === name)
      if (group?.state === 'removed') return []
      if (group?.state !== 'draining') return [await admin.drainBrokerGroup(name)]
      const remains = isDelivered() ? (await admin.drainStatus(name)).remains : []
      await admin.removeBrokerGroup(name, {
        force: remains.length > 0 && remains.every(({ kind }) => kind === 'dead letters'),
      })
      return [`the removal of ${name}`]
    })
    await this.declaredLoss()
    this.#groups = this.#groups.filter((group) => group !== name)
    this.#cluster.counts.add('group removed')
    for (const machine of this.#cluster.machinesOf(name)) this.#cluster.kill(machine)
  }

  /**
   * What all groups have declared together, including a removed one. Only a blackout gives a group a reason to rely on
   * untrusted logs.
   */
  async declaredLoss(): Promise<DeclaredLoss> {
    const cluster = this.#cluster
    const host = this.#host
    const hadBlackout = cluster.counts.of(BLACKOUT) > 0
    for (const group of cluster.modes.wasAsync.replication || hadBlackout ? this.#groups : []) {
      const read = () => host.admin.runtimeInfo(addressOf(present(cluster.leaderOf(group), 'a leader')))
      this.#losses.set(group, declaredLossOf(await host.retryForever(async () => read()), cluster, group))
    }
    const losses = [...this.#losses.values()]
    return {
      ...noLoss,
      losses: losses.flatMap((declared) => declared.losses).filter(({ isUnclean }) => hadBlackout || !isUnclean),
      isUntrusted: hadBlackout && losses.some(({ isUntrusted }) => isUntrusted),
    }
  }

  /** Resolves once no queue is moving and no group reports a problem. */
  async waitForMoves(): Promise<void> {
    const { admin } = this.#host
    await this.#waitUntil(async () => {
      const queues = (await admin.staticTopics()).flatMap((topic) => topic.queues)
      const moving = queues.filter(({ movingTo }) => movingTo !== undefined)
      return [...moving, ...(await admin.queueMoves())]
    })
  }

  /** Polls until nothing is pending. The trace shows what is. */
  async #waitUntil(pending: () => Promise<readonly unknown[]>): Promise<void> {
    for (;;) {
      const items = await pending().catch((error: unknown) => [errorMessage(error)])
      if (items.length === 0) return
      this.#cluster.log(`waiting for ${JSON.stringify(items)}`)
      await this.#host.sleep(POLL_MS)
    }
  }

  /** Sends a request to a random node once. It may fail, or succeed without a response. */
  #attempt(description: string, request: (send: Send) => Promise<unknown>): void {
    const cluster = this.#cluster
    const machine = this.randomMachine()
    cluster.log(`${description} through ${nameOf(machine)}`)
    request(senderTo(this.#host.invoke, addressOf(machine))).then(
      () => cluster.log(`${description} succeeds`),
      (error: unknown) => cluster.log(`${description} fails: ${errorMessage(error)}`),
    )
  }
}
