/**
 * In-memory registry of connected producers and consumers by group (RocketMQ ProducerManager, ConsumerManager). A
 * follower holds its own clients; the leader also holds those that followers report, so its consumer lists are
 * complete. A consumer sends heartbeats to every broker of a route, so one client may be registered over several
 * connections. Lists contain it once.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Heartbeat, ConsumerInfo } from '../api/shapes.ts'
import { brokerError } from '../common/errors.ts'
import { GroupMembers } from './group-members.ts'
import { GroupsByConnection } from './groups-by-connection.ts'
import { Producers } from './producers.ts'
import { type Subscription, subscriptionOf } from './subscription.ts'

/** Identifies a client connection by its node and that node's connection id. */
export interface ClientLocation {
  /** Undefined for this node. */
  readonly node: string | undefined
  readonly connectionId: number
}

export interface Member {
  readonly clientId: string
  readonly language: number
  readonly version: number
  readonly address: string
  readonly location: ClientLocation
  readonly lastHeartbeatMs: number
  /** Wall-clock time of the last heartbeat, for display. */
  readonly lastHeartbeatAtMs: number
}

export interface ConsumerGroup {
  /** CONSUME_ACTIVELY, CONSUME_PASSIVELY or CONSUME_POP. */
  readonly consumeType: string
  /** BROADCASTING or CLUSTERING. */
  readonly messageModel: string
  readonly consumeFromWhere: string | undefined
  readonly subscriptions: ReadonlyMap<string, Subscription>
  /** One per connection. */
  readonly members: Iterable<Member>
}

/** A registry change that a follower forwards to the leader. */
export type ClientReport =
  | { readonly kind: 'heartbeat'; readonly connectionId: number; readonly heartbeat: Heartbeat }
  | {
      readonly kind: 'unregister'
      readonly connectionId: number
      readonly clientId: string
      readonly producerGroup: string | undefined
      readonly consumerGroup: string | undefined
    }
  | { readonly kind: 'closed'; readonly connectionId: number }

export interface ClientsDeps {
  readonly clock: Clock
  readonly options: {
    /** RocketMQ channelExpiredTimeout. */
    readonly expireMs: number
    /** Maximum number of memberships (one client in one group); further joins are rejected with `BROKER_BUSY`. */
    readonly maxMembers: number
  }
}

interface Group {
  consumeType: string
  messageModel: string
  consumeFromWhere: string | undefined
  subscriptions: Map<string, Subscription>
  /** The consumer data as received, kept for reporting to a new leader. */
  data: ConsumerInfo
  readonly members: GroupMembers
}

const SWEEP_PERIOD_MS = 10_000

export class Clients {
  readonly #deps: ClientsDeps
  readonly #consumers = new Map<string, Group>()
  readonly #groupsByConnection = new GroupsByConnection()
  readonly #producers = new Producers((member) => keyOf(member.location))
  readonly #sweep: Timer
  readonly #changeListeners: ((group: string) => void)[] = []
  readonly #reportListeners: ((heartbeat: Heartbeat) => void)[] = []
  #memberCount = 0

  constructor(deps: ClientsDeps) {
    this.#deps = deps
    // Timers fire before sockets are read. After a process pause, heartbeats may still be in the socket buffers.
    this.#sweep = deps.clock.every(SWEEP_PERIOD_MS, () => deps.clock.endOfTurn(() => this.#expire()))
  }

  /** Calls `listener` whenever the members or subscribed topics of a consumer group change. */
  onGroupChanged(listener: (group: string) => void): void {
    this.#changeListeners.push(listener)
  }

  /** Calls `listener` after registering each heartbeat that another node reported. */
  onReported(listener: (heartbeat: Heartbeat) => void): void {
    this.#reportListeners.push(listener)
  }

  consumerGroup(group: string): ConsumerGroup | undefined {
    return this.#consumers.get(group)
  }

  subscription(group: string, topic: string): Subscription | undefined {
    return this.#consumers.get(group)?.subscriptions.get(topic)
  }

  /** The sorted, distinct client ids of the group's live consumers. */
  clientIds(group: string): readonly string[] {
    return this.#consumers.get(group)?.members.clientIds() ?? []
  }

  /** Changes whenever `clientIds` does. */
  membersDigest(group: string): string {
    return this.#consumers.get(group)?.members.digest ?? ''
  }

  /** One member per live consumer of the group, preferring a local connection. */
  consumers(group: string): Member[] {
    const byClient = new Map<string, Member>()
    for (const member of this.#consumers.get(group)?.members ?? []) {
      const known = byClient.get(member.clientId)
      if (known === undefined || (known.location.node !== undefined && member.location.node === undefined)) {
        byClient.set(member.clientId, member)
      }
    }
    return [...byClient.values()]
  }

  consumer(group: string, clientId: string): Member | undefined {
    return this.consumers(group).find((member) => member.clientId === clientId)
  }

  producers(group: string): Member[] | undefined {
    return this.#producers.ofGroup(group)
  }

  /** A live producer by client id, on the connection of its latest heartbeat (RocketMQ ProducerManager.findChannel). */
  producer(clientId: string): Member | undefined {
    return this.#producers.byClient(clientId)
  }

  producerGroups(): string[] {
    return this.#producers.groups()
  }

  /** Consumer groups with live members, optionally only those that subscribe to `topic`. */
  consumerGroups(topic?: string): string[] {
    return [...this.#consumers.keys()].filter((name) => topic === undefined || this.subscription(name, topic))
  }

  /** Registers a heartbeat. Throws `BROKER_BUSY` if the registry is full. */
  heartbeat(heartbeat: Heartbeat, location: ClientLocation): void {
    const { clock, options } = this.#deps
    // Existing members can renew even if the registry is full.
    const joining = this.#newMemberships(heartbeat, keyOf(location))
    if (joining > 0 && this.#memberCount + this.#producers.count + joining > options.maxMembers) {
      throw brokerError('BROKER_BUSY', `the client registry is full: ${this.#memberCount} clients are registered`)
    }
    const { clientId, language, version, address } = heartbeat
    const [lastHeartbeatMs, lastHeartbeatAtMs] = [clock.monotonicMs(), clock.nowMs()]
    const member = { clientId, language, version, address, location, lastHeartbeatMs, lastHeartbeatAtMs }
    for (const data of heartbeat.consumers) this.#joinConsumer(data, member, heartbeat.withoutSubscriptions)
    for (const group of heartbeat.producerGroups) this.#producers.join(group, member)
  }

  /** Removes a client from the given groups, on all of its connections. */
  unregister(request: {
    readonly clientId: string
    readonly producerGroup: string | undefined
    readonly consumerGroup: string | undefined
  }): void {
    const isLeaving = (member: Member): boolean => member.clientId === request.clientId
    if (request.producerGroup !== undefined) this.#producers.remove(request.producerGroup, isLeaving)
    if (request.consumerGroup !== undefined) this.#removeConsumers(request.consumerGroup, isLeaving)
  }

  connectionClosed(location: ClientLocation): void {
    const key = keyOf(location)
    this.#producers.connectionClosed(key)
    for (const name of this.#groupsByConnection.of(key)) this.#drop(name, [key])
  }

  /** Drops the clients of a node that has disconnected or restarted. */
  nodeLost(node: string): void {
    this.#remove((member) => member.location.node === node)
  }

  /** Drops reported clients after stepping down, because they are no longer updated here. */
  forgetRemote(): void {
    this.#remove((member) => member.location.node !== undefined)
  }

  /** Applies a follower's report. */
  report(node: string, report: ClientReport): void {
    const location: ClientLocation = { node, connectionId: report.connectionId }
    if (report.kind === 'heartbeat') {
      this.heartbeat(report.heartbeat, location)
      for (const listener of this.#reportListeners) listener(report.heartbeat)
    } else if (report.kind === 'unregister') this.unregister(report)
    else this.connectionClosed(location)
  }

  /** The reports that describe all local clients to a new leader. */
  localReports(): ClientReport[] {
    const reports = new Map<string, { member: Member; producerGroups: string[]; consumers: ConsumerInfo[] }>()
    const reportOf = (member: Member): { producerGroups: string[]; consumers: ConsumerInfo[] } => {
      const key = `${keyOf(member.location)}/${member.clientId}`
      let report = reports.get(key)
      if (report === undefined) reports.set(key, (report = { member, producerGroups: [], consumers: [] }))
      return report
    }
    for (const group of this.#producers.groups()) {
      for (const member of this.#producers.ofGroup(group) ?? [])
        if (isLocal(member)) reportOf(member).producerGroups.push(group)
    }
    for (const group of this.#consumers.values()) {
      for (const member of group.members) if (isLocal(member)) reportOf(member).consumers.push(group.data)
    }
    return [...reports.values()].map(({ member, producerGroups, consumers }) => ({
      kind: 'heartbeat',
      connectionId: member.location.connectionId,
      heartbeat: {
        clientId: member.clientId,
        language: member.language,
        version: member.version,
        address: member.address,
        producerGroups,
        consumers,
        withoutSubscriptions: false,
      },
    }))
  }

  close(): void {
    this.#sweep.cancel()
  }

  /** Number of memberships that the heartbeat would add. */
  #newMemberships({ consumers, producerGroups }: Heartbeat, key: string): number {
    const joins = consumers.filter(({ groupName }) => this.#consumers.get(groupName)?.members.has(key) !== true)
    return joins.length + producerGroups.filter((group) => !this.#producers.has(group, key)).length
  }

  #joinConsumer(data: ConsumerInfo, member: Member, withoutSubscriptions: boolean): void {
    const { consumeType, messageModel, consumeFromWhere } = data
    let group = this.#consumers.get(data.groupName)
    if (group === undefined) {
      const subscriptions = new Map<string, Subscription>()
      group = { consumeType, messageModel, consumeFromWhere, subscriptions, data, members: new GroupMembers() }
      this.#consumers.set(data.groupName, group)
    }
    group.consumeType = consumeType
    group.messageModel = messageModel
    group.consumeFromWhere = consumeFromWhere
    const key = keyOf(member.location)
    if (!group.members.has(key)) this.#memberCount++
    this.#groupsByConnection.add(key, data.groupName)
    let isChanged = group.members.set(key, member)
    if (!withoutSubscriptions) {
      isChanged = updateSubscriptions(group, data) || isChanged
      group.data = data
    }
    if (isChanged) this.#emitGroupChanged(data.groupName)
  }

  #remove(shouldRemove: (member: Member) => boolean): void {
    for (const group of this.#producers.groups()) this.#producers.remove(group, shouldRemove)
    for (const group of this.#consumers.keys()) this.#removeConsumers(group, shouldRemove)
  }

  #removeConsumers(name: string, shouldRemove: (member: Member) => boolean): void {
    const group = this.#consumers.get(name)
    if (group === undefined) return
    const removed = [...group.members.entries()].filter(([, member]) => shouldRemove(member)).map(([key]) => key)
    if (removed.length > 0) this.#drop(name, removed)
  }

  /** A client remains a member if it has another connection. */
  #drop(name: string, keys: readonly string[]): void {
    const group = this.#consumers.get(name)
    if (group === undefined) return
    let isChanged = false
    for (const key of keys) {
      this.#groupsByConnection.delete(key, name)
      isChanged = group.members.delete(key) || isChanged
      this.#memberCount--
    }
    if (group.members.size === 0) this.#consumers.delete(name)
    if (isChanged) this.#emitGroupChanged(name)
  }

  #emitGroupChanged(group: string): void {
    for (const listener of this.#changeListeners) listener(group)
  }

  #expire(): void {
    const oldestMs = this.#deps.clock.monotonicMs() - this.#deps.options.expireMs
    this.#remove((member) => member.lastHeartbeatMs < oldestMs)
  }
}

/** RocketMQ ConsumerGroupInfo.updateSubscription. Returns true if a topic was added or removed. */
function updateSubscriptions(group: Group, data: ConsumerInfo): boolean {
  let isChanged = false
  const topics = new Set<string>()
  for (const subscription of data.subscriptionDataSet) {
    topics.add(subscription.topic)
    const known = group.subscriptions.get(subscription.topic)
    if (known === undefined) isChanged = true
    if (known === undefined || subscription.subVersion > known.data.subVersion) {
      group.subscriptions.set(subscription.topic, subscriptionOf(subscription))
    }
  }
  for (const topic of group.subscriptions.keys()) {
    if (topics.has(topic)) continue
    group.subscriptions.delete(topic)
    isChanged = true
  }
  return isChanged
}

function keyOf(location: ClientLocation): string {
  return `${location.node ?? ''}/${location.connectionId}`
}

function isLocal(member: Member): boolean {
  return member.location.node === undefined
}
