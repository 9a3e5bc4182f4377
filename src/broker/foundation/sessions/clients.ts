/**
 * In-memory registry of connected producers and consumers by group (RocketMQ ProducerManager, ConsumerManager). A
 * follower holds its own clients; the leader also holds those that followers report, so its consumer lists are
 * complete. A consumer sends heartbeats to every broker of a route, so one client may be registered over several
 * connections. Lists contain it once.
 */
import { crc32 } from 'node:zlib'
import type { Clock } from '../../../lib/clock.ts'
import { Liveness } from '../../../lib/liveness.ts'
import type { Heartbeat, ConsumerInfo } from '../api/shapes.ts'
import type { Budget } from '../limits/ledger.ts'
import { ownerOf } from '../limits/owner.ts'
import { GroupMembers } from './group-members.ts'
import { MemberFilters, type Peers } from './member-filters.ts'
import { SetMap } from '../../../lib/set-map.ts'
import { Producers } from './producers.ts'
import { type Subscription, subscriptionBytes, subscriptionOf } from './subscription.ts'
import type { ClientLocation, Registrant, Member } from './member.ts'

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
  | {
      readonly kind: 'heartbeat'
      readonly connectionId: number
      readonly heartbeat: Heartbeat
      readonly registrant: Registrant
    }
  | {
      readonly kind: 'unregister'
      readonly connectionId: number
      readonly username: string
      readonly clientId: string
      readonly producerGroup: string | undefined
      readonly consumerGroup: string | undefined
    }
  | { readonly kind: 'closed'; readonly connectionId: number }

export interface ClientsDeps {
  readonly clock: Clock
  readonly budget: Budget
  readonly options: {
    /** RocketMQ channelExpiredTimeout. */
    readonly expireMs: number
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
  readonly filters: MemberFilters
  /** Those of the members that cannot pass queues. They decide nothing, and serve to report a mismatch. */
  readonly stockFilters: MemberFilters
  /** A hash of each member's last subscriptions, and the number of members that have each hash. */
  readonly hashes: { readonly byMember: Map<string, number>; readonly counts: Map<number, number> }
  owner: string
  /** What the group is charged, excluding its members. */
  bytes: number
}

const SWEEP_PERIOD_MS = 10_000
const MEMBER_BYTES = 480
const GROUP_BYTES = 768

export class Clients {
  readonly #deps: ClientsDeps
  readonly #consumers = new Map<string, Group>()
  readonly #groupsByConnection = new SetMap()
  readonly #producers = new Producers((member) => keyOf(member.location), this.#account.bind(this))
  readonly #liveness: Liveness<Member>
  readonly #changeListeners: ((group: string) => void)[] = []
  readonly #reportListeners: ((heartbeat: Heartbeat, owner: string) => void)[] = []

  constructor(deps: ClientsDeps) {
    this.#deps = deps
    this.#liveness = new Liveness({
      clock: deps.clock,
      periodMs: SWEEP_PERIOD_MS,
      peers: () => this.#members(),
      timeoutMs: () => deps.options.expireMs,
      checked: (members) => {
        const expired = new Set(members)
        if (expired.size > 0) this.#remove((member) => expired.has(member))
      },
    })
    this.#liveness.start()
  }

  /** Calls `listener` whenever the members of a consumer group, their subscriptions or their shares change. */
  onGroupChanged(listener: (group: string) => void): void {
    this.#changeListeners.push(listener)
  }

  /** Calls `listener` after registering each heartbeat that another node reported. */
  onReported(listener: (heartbeat: Heartbeat, owner: string) => void): void {
    this.#reportListeners.push(listener)
  }

  consumerGroup(group: string): ConsumerGroup | undefined {
    return this.#consumers.get(group)
  }

  subscription(group: string, topic: string): Subscription | undefined {
    return this.#consumers.get(group)?.subscriptions.get(topic)
  }

  /**
   * Whether the members differ in their subscriptions, as during a rolling deployment. `subscription` returns only the
   * latest.
   */
  hasMixedSubscriptions(group: string): boolean {
    return (this.#consumers.get(group)?.hashes.counts.size ?? 0) > 1
  }

  /**
   * Each member's subscriptions. Undefined unless every member can pass queues, because all must compute the same
   * assignment. With `ifMixed`, also undefined if they subscribe alike, which takes constant time.
   */
  filtersOf(name: string, ifMixed = true): MemberFilters | undefined {
    const group = this.#consumers.get(name)
    if (group === undefined || (ifMixed && !group.filters.isMixed)) return undefined
    return group.filters.size === group.members.clientIds().length ? group.filters : undefined
  }

  /** The members by their subscriptions, whichever their client. Empty if all subscribe alike. */
  mixedSubscriptions(name: string): readonly Peers[] {
    const group = this.hasMixedSubscriptions(name) ? this.#consumers.get(name) : undefined
    return group === undefined ? [] : [...group.filters.peers, ...group.stockFilters.peers]
  }

  /** See `MemberFilters.pass`. */
  passQueue(group: string, passed: Parameters<MemberFilters['pass']>[0]): void {
    this.filtersOf(group)?.pass(passed)
    this.#emitGroupChanged(group)
  }

  /** The sorted, distinct client ids of the group's live consumers. */
  clientIds(group: string): readonly string[] {
    return this.#consumers.get(group)?.members.clientIds() ?? []
  }

  /** Changes whenever `clientIds` or the members' shares do. */
  membersDigest(name: string): string {
    const group = this.#consumers.get(name)
    return group === undefined ? '' : group.members.digest + group.filters.digest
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

  /** A user's live producer, on the connection of its latest heartbeat (RocketMQ ProducerManager.findChannel). */
  producer(clientId: string, username: string): Member | undefined {
    return this.#producers.ofClient(clientId).findLast((member) => member.registrant.principal.username === username)
  }

  producerGroups(): string[] {
    return this.#producers.groups()
  }

  /** Consumer groups with live members, optionally only those that subscribe to `topic`. */
  consumerGroups(topic?: string): string[] {
    return [...this.#consumers.keys()].filter((name) => topic === undefined || this.subscription(name, topic))
  }

  /** Registers a heartbeat. Throws `BROKER_LIMIT_EXCEEDED`, and changes nothing, if its owner has no room for it. */
  heartbeat(heartbeat: Heartbeat, location: ClientLocation, registrant: Registrant): void {
    const { clock, budget } = this.#deps
    const { clientId, language, version, address } = heartbeat
    const owner = ownerOf(registrant)
    const member = {
      registrant,
      owner,
      clientId,
      language,
      version,
      address,
      location,
      lastHeartbeatAtMs: clock.nowMs(),
    }
    budget.check(owner, this.#growth(heartbeat, member))
    this.#liveness.heardFrom(member)
    for (const data of heartbeat.consumers) this.#joinConsumer(data, member, heartbeat.withoutSubscriptions)
    for (const group of heartbeat.producerGroups) this.#producers.join(group, member)
  }

  /** Removes a user's client from the given groups, on all of its connections. */
  unregister(request: {
    readonly username: string
    readonly clientId: string
    readonly producerGroup: string | undefined
    readonly consumerGroup: string | undefined
  }): void {
    const isLeaving = (member: Member): boolean =>
      member.clientId === request.clientId && member.registrant.principal.username === request.username
    if (request.producerGroup !== undefined) this.#producers.remove(request.producerGroup, isLeaving)
    if (request.consumerGroup !== undefined) this.#removeConsumers(request.consumerGroup, isLeaving)
  }

  connectionClosed(location: ClientLocation): void {
    const key = keyOf(location)
    this.#producers.connectionClosed(key)
    for (const name of this.#groupsByConnection.get(key)) this.#drop(name, [key])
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
      this.heartbeat(report.heartbeat, location, report.registrant)
      for (const listener of this.#reportListeners) listener(report.heartbeat, ownerOf(report.registrant))
    } else if (report.kind === 'unregister') this.unregister(report)
    else this.connectionClosed(location)
  }

  /** The reports that describe all local clients to a new leader. */
  localReports(): ClientReport[] {
    const reports = new Map<string, { member: Member; producerGroups: string[]; consumers: ConsumerInfo[] }>()
    const reportOf = (member: Member): { producerGroups: string[]; consumers: ConsumerInfo[] } => {
      const key = JSON.stringify([keyOf(member.location), member.clientId, member.registrant.principal.username])
      return reports.getOrInsertComputed(key, () => ({ member, producerGroups: [], consumers: [] }))
    }
    for (const group of this.#producers.groups()) {
      for (const member of this.#producers.ofGroup(group) ?? []) {
        if (isLocal(member)) reportOf(member).producerGroups.push(group)
      }
    }
    for (const group of this.#consumers.values()) {
      for (const [key, member] of group.members.entries()) {
        if (!isLocal(member)) continue
        reportOf(member).consumers.push(group.filters.dataOf(key, group.stockFilters.dataOf(key, group.data)))
      }
    }
    return [...reports.values()].map(({ member, producerGroups, consumers }) => ({
      kind: 'heartbeat',
      connectionId: member.location.connectionId,
      registrant: member.registrant,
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
    this.#liveness.stop()
  }

  /** What the heartbeat adds to its owner's account. It is 0 for a renewal, which therefore works at the limit too. */
  #growth({ consumers, producerGroups, withoutSubscriptions }: Heartbeat, member: Member): number {
    const key = keyOf(member.location)
    const joining = (group: string, known: Member | undefined): number =>
      Math.max(0, memberBytes(group, member) - (known?.owner === member.owner ? memberBytes(group, known) : 0))
    let bytes = 0
    for (const name of producerGroups) bytes += joining(name, this.#producers.get(name, key))
    for (const data of consumers) {
      const group = this.#consumers.get(data.groupName)
      bytes += joining(data.groupName, group?.members.get(key))
      if (group !== undefined && withoutSubscriptions) continue
      const none = (): MemberFilters => new MemberFilters(data.groupName, this.#deps.budget)
      bytes += (group?.filters ?? none()).growth(data) + (group?.stockFilters ?? none()).growth(ifStock(data, member))
      const needed = groupBytes(data, group)
      if (needed > (group?.bytes ?? 0)) bytes += needed - (group?.owner === member.owner ? group.bytes : 0)
    }
    return bytes
  }

  #account(group: string, member: Member | undefined, sign: 1 | -1): void {
    if (member !== undefined) this.#deps.budget.charge(member.owner, sign * memberBytes(group, member), sign)
  }

  /** A group is charged to the last owner that made it grow. */
  #resize(group: Group, owner: string, bytes: number): void {
    const { budget } = this.#deps
    budget.release(group.owner, group.bytes, 0)
    if (bytes > group.bytes) group.owner = owner
    group.bytes = bytes
    budget.charge(group.owner, bytes, 0)
  }

  #joinConsumer(data: ConsumerInfo, member: Member, withoutSubscriptions: boolean): void {
    const { consumeType, messageModel, consumeFromWhere } = data
    let group = this.#consumers.get(data.groupName)
    if (group === undefined) {
      const subscriptions = new Map<string, Subscription>()
      group = {
        consumeType,
        messageModel,
        consumeFromWhere,
        subscriptions,
        data,
        members: new GroupMembers(),
        filters: new MemberFilters(data.groupName, this.#deps.budget),
        stockFilters: new MemberFilters(data.groupName, this.#deps.budget),
        hashes: { byMember: new Map(), counts: new Map() },
        owner: member.owner,
        bytes: 0,
      }
      this.#consumers.set(data.groupName, group)
      this.#resize(group, member.owner, groupBytes(data, undefined))
    }
    group.consumeType = consumeType
    group.messageModel = messageModel
    group.consumeFromWhere = consumeFromWhere
    const key = keyOf(member.location)
    this.#account(data.groupName, group.members.get(key), -1)
    this.#account(data.groupName, member, 1)
    this.#groupsByConnection.add(key, data.groupName)
    let isChanged = group.members.set(key, member)
    if (!withoutSubscriptions) {
      const known = group.subscriptions
      // Parsed first, so that an invalid subscription leaves the group and its account as they are.
      const subscriptions = updatedSubscriptions(group, data)
      this.#resize(group, member.owner, groupBytes(data, group))
      isChanged ||= subscriptions.size !== known.size || [...subscriptions.keys()].some((topic) => !known.has(topic))
      group.subscriptions = subscriptions
      group.data = data
      setHash(group, key, subscriptionsHash(data))
      group.stockFilters.set(key, member, ifStock(data, member))
      isChanged = group.filters.set(key, member, data) || isChanged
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
      this.#account(name, group.members.get(key), -1)
      setHash(group, key, undefined)
      group.stockFilters.delete(key)
      isChanged = group.filters.delete(key) || isChanged
      isChanged = group.members.delete(key) || isChanged
    }
    if (group.members.size === 0) {
      this.#consumers.delete(name)
      this.#resize(group, group.owner, 0)
    }
    if (isChanged) this.#emitGroupChanged(name)
  }

  #emitGroupChanged(group: string): void {
    for (const listener of this.#changeListeners) listener(group)
  }

  *#members(): Generator<Member> {
    for (const { members } of this.#consumers.values()) yield* members
    for (const group of this.producerGroups()) yield* this.producers(group) ?? []
  }
}

/** `MemberFilters` keeps only data with a revision. For a stock client, the time of its heartbeat serves as one. */
const ifStock = (data: ConsumerInfo, { lastHeartbeatAtMs }: Member): ConsumerInfo => ({
  ...data,
  raftmqRevision: data.raftmqRevision === undefined ? lastHeartbeatAtMs : undefined,
})

/** Independent of the order of the subscriptions. */
const subscriptionsHash = ({ subscriptionDataSet }: ConsumerInfo): number =>
  subscriptionDataSet.reduce((sum, { topic, subString }) => (sum + crc32(`${topic} ${subString}`)) | 0, 0)

function setHash({ hashes: { byMember, counts } }: Group, member: string, hash: number | undefined): void {
  const add = (counted: number | undefined, change: number): void => {
    if (counted === undefined) return
    const count = (counts.get(counted) ?? 0) + change
    if (count === 0) counts.delete(counted)
    else counts.set(counted, count)
  }
  add(byMember.get(member), -1)
  add(hash, 1)
  if (hash === undefined) byMember.delete(member)
  else byMember.set(member, hash)
}

/** RocketMQ ConsumerGroupInfo.updateSubscription. */
function updatedSubscriptions({ subscriptions }: Group, data: ConsumerInfo): Map<string, Subscription> {
  const updated = new Map<string, Subscription>()
  for (const received of data.subscriptionDataSet) {
    const known = updated.get(received.topic) ?? subscriptions.get(received.topic)
    const isCurrent = known !== undefined && known.data.subVersion >= received.subVersion
    updated.set(received.topic, isCurrent ? known : subscriptionOf(received))
  }
  return updated
}

/**
 * The memory to charge for a group's subscriptions. The group stores the data as received, and also keeps a known
 * subscription unless the received one is newer, so the larger of the two counts.
 */
function groupBytes(data: ConsumerInfo, group: Group | undefined): number {
  let bytes = GROUP_BYTES
  for (const received of data.subscriptionDataSet) {
    const known = group?.subscriptions.get(received.topic)
    const kept = known !== undefined && known.data.subVersion >= received.subVersion ? known.data : received
    bytes += Math.max(subscriptionBytes(received), subscriptionBytes(kept))
  }
  return bytes
}

const memberBytes = (group: string, { clientId }: Member): number => MEMBER_BYTES + 2 * (group.length + clientId.length)

function keyOf(location: ClientLocation): string {
  return `${location.node ?? ''}/${location.connectionId}`
}

function isLocal(member: Member): boolean {
  return member.location.node === undefined
}
