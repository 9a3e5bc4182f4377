/**
 * The route table: broker groups, their addresses, liveness and topics (RocketMQ RouteInfoManager). It performs no I/O;
 * the caller supplies the time and the channel.
 *
 * A group's topics come from its leader, whose Raft term is in `DataVersion.stateVersion`. A leader is fenced if the
 * group has seen a higher term or has a live leader with a different log. A fence is a lease: it expires when another
 * broker keeps registering for `TAKEOVER_MS` without any contact from the holder. A deposed leader steps down much
 * sooner and a live one reports more often, so only a bogus or failed holder loses the route this way.
 */
import { lruCache } from '../lib/lru-cache.ts'
import { noDataVersion, sameDataVersion, type DataVersion } from '../remoting/bodies/data-version.ts'
import type { BrokerData, ClusterInfo, QueueData, TopicRouteData } from '../remoting/bodies/route.ts'
import type { TopicConfigWrapper } from '../remoting/bodies/topic.ts'
import { formatQueueList } from '../remoting/queue-lists.ts'
import { withQueuesInOneGroup } from '../remoting/static-routes.ts'
import { namesrvErrors } from './errors.ts'
import { TopicTable } from './topic-table.ts'
import { Perm } from '../domain/topic-flags.ts'
import { MEMBER_TOPIC_PREFIX } from '../message/topic-name.ts'
import { LEADER_ID } from '../domain/rocketmq-constants.ts'

/** RocketMQ DEFAULT_BROKER_CHANNEL_EXPIRED_TIME. Brokers may only request a shorter timeout. */
const HEARTBEAT_TIMEOUT_MS = 120_000
/** Three times the interval at which a RaftMQ leader checks its route. */
const TAKEOVER_MS = 15_000
/** A rejected broker's claim expires after this time; live brokers register at least once a minute. */
export const CLAIM_EXPIRY_MS = 65_000
const BROKERS_MAX = 5_000
/** RocketMQ's BrokerContainer registers several brokers over one connection. */
const BROKERS_PER_CHANNEL_MAX = 64
const FILTER_SERVERS_MAX = 16
/** Applies to all names and addresses. The longest valid name is a POP retry topic. */
const NAME_LENGTH_MAX = 512

export interface BrokerIdentity {
  readonly clusterName: string
  readonly brokerName: string
  /** `host:port`. */
  readonly brokerAddr: string
}

/** The connection on which a broker registered, compared by identity. */
export interface Channel {
  readonly closed: boolean
}

export interface Registration extends BrokerIdentity {
  /** 0 for the leader. */
  readonly brokerId: number
  readonly haServerAddr: string
  /** See `BrokerData.raftmqDirectAddrs`. */
  readonly directAddrs?: string[] | undefined
  readonly hostId?: string | undefined
  readonly zoneName: string | undefined
  readonly heartbeatTimeoutMs: number | undefined
  /** Undefined for brokers without acting-master support (RocketMQ before 5.0, and RaftMQ). */
  readonly enableActingMaster: boolean | undefined
  readonly topics: TopicConfigWrapper
  readonly filterServers: readonly string[]
  /** See `RegisterBrokerBody.raftmqOtherQueues`. Undefined leaves them as they are. */
  readonly otherQueues?: Group['otherQueues']
  readonly channel: Channel
  /** Identifies the group's log. Terms of different logs are not comparable. Undefined for stock brokers. */
  readonly logId?: string | undefined
  /** Whether `topics` is the full set rather than a delta. Undefined for stock brokers. */
  readonly isComplete?: boolean | undefined
  /** `first`, `middle` or `last`, if `topics` is one page of the full set. */
  readonly page?: string | undefined
  /** The broker has proved that it is a node of this cluster. */
  readonly isIdentified?: boolean | undefined
  readonly stable?: StableAddress | undefined
}

/** A load balancer in front of a group. It is listed as the master, even during an election. */
interface StableAddress {
  readonly address: string
  /** The id under which the registering node is listed while it is the leader. */
  readonly followerId: number
}

/** `stock`: id 0 is the stable address, if the group has one. `nodes`: id 0 is the leader's own address. */
export type AddressView = 'stock' | 'nodes'

/** Another master with the same broker name. */
interface ConflictingMaster {
  readonly address: string
  readonly channel: Channel
}

export type RegistrationOutcome =
  /**
   * `leader` is returned to followers. `conflicting` is set when two masters with equal terms keep displacing each
   * other, as in RocketMQ.
   */
  | {
      readonly kind: 'registered'
      readonly leader?: { readonly address: string } & Pick<Registration, 'haServerAddr' | 'directAddrs'>
      readonly conflicting?: ConflictingMaster
    }
  /** The registration was ignored. `newest` is the highest term seen for the group. */
  | { readonly kind: 'fenced'; readonly newest: number; readonly conflicting?: ConflictingMaster }
  /** An incremental registration without a preceding full one (RocketMQ: "register broker failed"). */
  | { readonly kind: 'unknown-broker' }

/** The registration attempts of a fenced broker in one role and term. */
interface Claim {
  readonly role: string
  readonly firstMs: number
  /** Time of the first attempt since the last contact from the fence holder. */
  readonly unopposedMs: number
  readonly lastMs: number
}

interface Group {
  cluster: string
  readonly brokerName: string
  /** Invariant: each address appears under at most one id. */
  readonly addresses: Map<number, string>
  zoneName: string | undefined
  enableActingMaster: boolean
  /** As registered by the last leader or, before there is one, by a follower. */
  stable: StableAddress | undefined
  /** State of the last accepted leader, kept after its registration ends. */
  leaderStateVersion: number
  leaderLogId: string | undefined
  leaderLastContactMs: number
  /** The channel that last wrote the group's topics. */
  topicsChannel: Channel | undefined
  /**
   * The topics listed so far by a full registration. Set only if the group's other topics are to be deleted when it
   * completes.
   */
  listed: Set<string> | undefined
  otherQueues?: ReadonlyMap<string, ReadonlyMap<string, number>> | undefined
}

interface LiveBroker {
  readonly identity: BrokerIdentity
  readonly brokerId: number
  readonly logId: string | undefined
  readonly channel: Channel
  readonly haServerAddr: string
  readonly directAddrs: string[] | undefined
  readonly hostId: string | undefined
  readonly dataVersion: DataVersion
  readonly filterServers: readonly string[]
  readonly heartbeatTimeoutMs: number
  lastContactMs: number
}

export interface RouteTableOptions {
  readonly supportActingMaster: boolean
  readonly deleteTopicWithBrokerRegistration: boolean
  readonly maxRouteEntries: number
}

export class RouteTable {
  readonly topics = new TopicTable()
  readonly #options: () => RouteTableOptions
  readonly #groups = new Map<string, Group>()
  readonly #live = new Map<string, LiveBroker>()
  readonly #claims = lruCache<string, Claim>(BROKERS_MAX)

  constructor(options: () => RouteTableOptions) {
    this.#options = options
  }

  /** Throws NAMESRV_LIMIT without changing anything. */
  register(registration: Registration, nowMs: number): RegistrationOutcome {
    const { brokerName, brokerAddr, brokerId, topics, channel } = registration
    const { stateVersion } = topics.dataVersion
    const key = keyOf(registration)
    this.#checkLimits(registration)
    // An address belongs to one broker, so a previous registration under another name is stale.
    const former = this.#live.get(key)?.identity
    if (former !== undefined && former.brokerName !== brokerName) this.#drop(former)
    const fenced = this.#fence(registration, nowMs)
    if (fenced !== undefined) {
      // RocketMQ removes the rejected address, but a delayed request must not remove a newer registration.
      if ((this.#live.get(key)?.dataVersion.stateVersion ?? 0) <= stateVersion) this.#drop(registration)
      return fenced
    }
    const known = this.#groups.get(brokerName)
    const isFirst = known?.addresses.has(brokerId) !== true
    const isLeader = brokerId === LEADER_ID
    if (isFirst && topics.topicConfigTable.size === 1) return { kind: 'unknown-broker' }
    if (
      isLeader &&
      registration.isComplete === false &&
      registration.page !== 'first' &&
      known?.topicsChannel !== channel
    ) {
      return { kind: 'unknown-broker' }
    }
    this.#claims.delete(key)
    const group = known ?? this.#addGroup(registration)
    // True if this broker was displaced by a master with the same term and still claims leadership.
    const isReclaiming =
      isLeader && this.#live.get(key)?.brokerId === LEADER_ID && group.leaderStateVersion === stateVersion
    const conflicting = isReclaiming ? this.#otherLeader(group, brokerAddr) : undefined
    group.zoneName = registration.zoneName
    group.enableActingMaster = registration.enableActingMaster === true
    // Switch slave to master: first remove <1, IP:PORT>, then add <0, IP:PORT>.
    for (const [id, address] of group.addresses) {
      if (address === brokerAddr && id !== brokerId) group.addresses.delete(id)
    }
    group.addresses.set(brokerId, brokerAddr)
    if (isLeader || group.leaderLastContactMs === Number.NEGATIVE_INFINITY) group.stable = registration.stable
    if (isLeader) {
      group.cluster = registration.clusterName
      group.leaderStateVersion = stateVersion
      group.leaderLogId = registration.logId
      group.leaderLastContactMs = nowMs
      group.otherQueues = registration.otherQueues ?? group.otherQueues
    }
    this.#applyTopics(registration, group, isFirst)
    this.#live.set(key, liveOf(registration, nowMs))
    return isLeader ? { kind: 'registered', ...(conflicting && { conflicting }) } : this.#withLeader(group)
  }

  /** Handles REGISTER_TOPIC_IN_NAMESRV. Throws NAMESRV_LIMIT without changing anything. */
  putTopic(topic: string, queueDatas: readonly QueueData[]): void {
    checkLength(topic)
    this.#checkCapacity(queueDatas.filter(({ brokerName }) => !this.topics.has(topic, brokerName)).length)
    for (const queues of queueDatas) this.topics.put(topic, queues)
  }

  /** Removes an address from its group. Removing the last address also removes the group and its topics. */
  unregister(identity: BrokerIdentity): void {
    this.#drop(identity)
  }

  /** Handles BROKER_HEARTBEAT. Heartbeats from unregistered brokers are ignored. */
  heartbeat(clusterName: string, brokerAddr: string, nowMs: number): void {
    const live = this.#live.get(keyOf({ clusterName, brokerAddr }))
    if (live === undefined) return
    live.lastContactMs = nowMs
    const group = this.#groups.get(live.identity.brokerName)
    if (group?.addresses.get(LEADER_ID) === brokerAddr) group.leaderLastContactMs = nowMs
  }

  /** Whether the routes still reflect this broker's last registration on `channel`. */
  isCurrent(broker: BrokerIdentity & { readonly brokerId: number }, channel: Channel): boolean {
    const group = this.#groups.get(broker.brokerName)
    return (
      this.#live.get(keyOf(broker))?.channel === channel &&
      group?.addresses.get(broker.brokerId) === broker.brokerAddr &&
      (broker.brokerId !== LEADER_ID || group.topicsChannel === channel)
    )
  }

  /** The data version of the broker's last registration. */
  dataVersion(clusterName: string, brokerAddr: string): DataVersion | undefined {
    return this.#live.get(keyOf({ clusterName, brokerAddr }))?.dataVersion
  }

  /** Removes and returns the brokers whose latest registration used `channel`. */
  channelClosed(channel: Channel): BrokerIdentity[] {
    return this.#dropAll((live) => live.channel === channel)
  }

  /** Removes the brokers whose heartbeat timed out and returns them with their channels. */
  expire(nowMs: number): (BrokerIdentity & { readonly channel: Channel })[] {
    const expired = [...this.#live.values()].filter((live) => live.lastContactMs + live.heartbeatTimeoutMs < nowMs)
    for (const live of expired) this.#drop(live.identity)
    return expired.map((live) => ({ ...live.identity, channel: live.channel }))
  }

  /** Returns undefined if no registered broker serves the topic. */
  route(topic: string, view: AddressView = 'stock'): TopicRouteData | undefined {
    const queues = this.topics.queues(topic)
    if (queues === undefined) return undefined
    const groups = [...queues.keys()].flatMap((brokerName) => this.#groups.get(brokerName) ?? [])
    if (groups.length === 0) return undefined
    // A stock client would also send its messages without a key to the queues that are down.
    const keyQueues = view === 'nodes' || this.topics.isOrdered(topic) ? this.#keyQueues(topic, groups) : undefined
    const route = {
      brokerDatas: groups.map((group) => this.#brokerData(group, topic, queues.get(group.brokerName), view)),
      filterServerTable: this.#filterServers(groups),
      orderTopicConf: view === 'stock' ? keyQueues : undefined,
      raftmqKeyQueues: view === 'nodes' ? keyQueues : undefined,
      queueDatas: [...queues.values()],
      topicQueueMappingByBroker: this.topics.mappings(topic),
    }
    return view === 'stock' ? withQueuesInOneGroup(route) : route
  }

  clusterInfo(view: AddressView = 'stock'): ClusterInfo {
    return {
      brokerAddrTable: new Map(
        [...this.#groups].map(([name, group]) => [
          name,
          {
            ...brokerDataOf(group, group.addresses, view),
            raftmqDirectAddrs: view === 'nodes' ? this.#byAddress(group, (live) => live.directAddrs) : undefined,
            raftmqHostIds: view === 'nodes' ? this.#byAddress(group, (live) => live.hostId) : undefined,
          },
        ]),
      ),
      clusterAddrTable: this.#clusters(),
    }
  }

  /** A group's addresses by broker id; empty for an unknown group. */
  members(brokerName: string): ReadonlyMap<number, string> {
    return new Map(this.#groups.get(brokerName)?.addresses)
  }

  groupMembers(): ReadonlyMap<number, string>[] {
    return Array.from(this.#groups.keys(), (brokerName) => this.members(brokerName))
  }

  get isEmpty(): boolean {
    return this.#groups.size === 0
  }

  hasGroup(brokerName: string): boolean {
    return this.#groups.has(brokerName)
  }

  groupsOf(clusterName: string): string[] {
    return this.#clusters().get(clusterName) ?? []
  }

  /**
   * For GET_SYSTEM_TOPIC_LIST_FROM_NS: the topics named after clusters and groups, and one broker to query for the
   * rest.
   */
  systemTopics(): { readonly topicList: string[]; readonly brokerAddr: string | undefined } {
    const topicList = new Set([...this.#clusters()].flatMap(([cluster, names]) => [cluster, ...names]))
    const [first] = [...this.#groups.values()].flatMap((group) => [...group.addresses.values()])
    return { topicList: [...topicList], brokerAddr: first }
  }

  /**
   * The write queues of an ordinary topic as they are when all its groups are up. Undefined unless one lacks a leader.
   * Clients would otherwise divide the keys among the remaining queues, and overtake their own messages.
   */
  #keyQueues(topic: string, groups: readonly Group[]): string | undefined {
    const isDown = (name: string): boolean => {
      const group = this.#groups.get(name)
      // A group that returns registers its topics in pages.
      return group?.addresses.has(LEADER_ID) !== true || (group.listed !== undefined && !this.topics.has(topic, name))
    }
    const reported = groups.flatMap(({ otherQueues }) => [...(otherQueues?.get(topic) ?? [])])
    const counts = new Map(reported.filter(([name]) => isDown(name)))
    for (const [name, { perm, writeQueueNums }] of this.topics.queues(topic) ?? []) {
      counts.set(name, (perm & Perm.write) === 0 ? 0 : writeQueueNums)
    }
    const listed = [...counts].filter(([, count]) => count > 0).sort(([a], [b]) => (a < b ? -1 : 1))
    const isNeeded = listed.length > 1 && listed.some(([name]) => isDown(name)) && !this.topics.mappings(topic)
    return isNeeded ? formatQueueList(listed) : undefined
  }

  /** What the nodes of a group have registered. Undefined if none has. */
  #byAddress<T>(group: Group, pick: (live: LiveBroker) => T | undefined): Map<string, T> | undefined {
    const found = new Map<string, T>()
    for (const brokerAddr of group.addresses.values()) {
      const live = this.#live.get(keyOf({ clusterName: group.cluster, brokerAddr }))
      const value = live && pick(live)
      if (value !== undefined) found.set(brokerAddr, value)
    }
    return found.size === 0 ? undefined : found
  }

  /** Names of broker groups by cluster. */
  #clusters(): Map<string, string[]> {
    const clusters = new Map<string, string[]>()
    for (const { cluster, brokerName } of this.#groups.values()) clusters.getOrInsert(cluster, []).push(brokerName)
    return clusters
  }

  #checkLimits(registration: Registration): void {
    const { clusterName, brokerName, brokerAddr, haServerAddr, zoneName, logId, filterServers, topics } = registration
    if (filterServers.length > FILTER_SERVERS_MAX) throw limitError(`more than ${FILTER_SERVERS_MAX} filter servers`)
    for (const name of [clusterName, brokerName, brokerAddr, haServerAddr, zoneName, logId, ...filterServers]) {
      checkLength(name)
    }
    for (const name of [registration.stable?.address, registration.hostId]) checkLength(name)
    for (const { topicName } of topics.topicConfigTable.values()) checkLength(topicName)
    for (const { bname, scope, topic } of topics.topicQueueMappingInfoMap.values()) {
      for (const name of [bname, scope, topic]) checkLength(name)
    }
    for (const [topic, counts] of registration.otherQueues ?? []) {
      for (const name of [topic, ...counts.keys()]) checkLength(name)
    }
    // For a broker with a node identity, the limit applies to its group alone, so that other groups cannot crowd out
    // its routes. The broker's own budget for topics bounds how many it registers.
    const size = registration.isIdentified === true ? this.topics.sizeOf(brokerName) : this.topics.size
    this.#checkCapacity(this.topics.growth(brokerName, topics), size)
    if (this.#live.has(keyOf(registration))) return
    if (this.#live.size >= BROKERS_MAX) throw limitError(`${BROKERS_MAX} brokers are registered already`)
    const ofChannel = [...this.#live.values()].filter(({ channel }) => channel === registration.channel).length
    if (ofChannel >= BROKERS_PER_CHANNEL_MAX) {
      throw limitError(`this connection has registered ${ofChannel} brokers already`)
    }
  }

  #checkCapacity(growth: number, size = this.topics.size): void {
    const { maxRouteEntries } = this.#options()
    if (growth === 0 || size + growth <= maxRouteEntries) return
    throw limitError(`the routes would have more than ${maxRouteEntries} entries: raise maxRouteEntries`)
  }

  /** Returns the `fenced` outcome, or undefined if there is no fence or it has expired. */
  #fence(registration: Registration, nowMs: number): RegistrationOutcome | undefined {
    const { brokerName, brokerAddr, brokerId, logId } = registration
    const { stateVersion } = registration.topics.dataVersion
    const key = keyOf(registration)
    const role = `${brokerId} ${stateVersion} ${logId}`
    const last = this.#claims.get(key)
    const claim = last?.role === role && nowMs - last.lastMs <= CLAIM_EXPIRY_MS ? last : undefined
    const own = this.#live.get(key)
    const group = brokerId === LEADER_ID ? this.#groups.get(brokerName) : undefined
    const conflicting = group && this.#otherLeader(group, brokerAddr)
    const isOtherLog = areDifferentLogs(group?.leaderLogId, logId)
    const fences: { readonly term: number; readonly contactMs: number }[] = []
    if (own !== undefined && own.dataVersion.stateVersion > stateVersion && !areDifferentLogs(own.logId, logId)) {
      fences.push({ term: own.dataVersion.stateVersion, contactMs: own.lastContactMs })
    }
    // A conflicting master with an existing claim must not take over while the group is electing a leader.
    if (
      group &&
      (isOtherLog ? conflicting !== undefined || claim !== undefined : group.leaderStateVersion > stateVersion)
    ) {
      fences.push({ term: group.leaderStateVersion, contactMs: group.leaderLastContactMs })
    }
    if (fences.length === 0) return undefined
    const contactMs = Math.max(...fences.map((fence) => fence.contactMs))
    const unopposedMs = claim !== undefined && contactMs <= claim.unopposedMs ? claim.unopposedMs : nowMs
    if (nowMs - unopposedMs >= TAKEOVER_MS) return undefined
    const firstMs = claim?.firstMs ?? nowMs
    this.#claims.set(key, { role, firstMs, unopposedMs, lastMs: nowMs })
    const isConflictingMaster = conflicting !== undefined && (isOtherLog || nowMs - firstMs >= TAKEOVER_MS)
    return {
      kind: 'fenced',
      newest: Math.max(...fences.map(({ term }) => term)),
      ...(isConflictingMaster && { conflicting }),
    }
  }

  /** The current leader, unless it is at `ownAddress`. */
  #otherLeader(group: Group, ownAddress: string): ConflictingMaster | undefined {
    const address = group.addresses.get(LEADER_ID)
    if (address === undefined || address === ownAddress) return undefined
    const live = this.#live.get(keyOf({ clusterName: group.cluster, brokerAddr: address }))
    return live && { address, channel: live.channel }
  }

  #addGroup({ brokerName, clusterName }: BrokerIdentity): Group {
    const group: Group = {
      cluster: clusterName,
      brokerName,
      addresses: new Map(),
      zoneName: undefined,
      enableActingMaster: false,
      stable: undefined,
      leaderStateVersion: 0,
      leaderLogId: undefined,
      leaderLastContactMs: Number.NEGATIVE_INFINITY,
      topicsChannel: undefined,
      listed: undefined,
    }
    this.#groups.set(brokerName, group)
    return group
  }

  #applyTopics(registration: Registration, group: Group, isFirst: boolean): void {
    const { brokerName, brokerId, topics } = registration
    const isPrimeSlave =
      registration.enableActingMaster !== undefined &&
      brokerId !== LEADER_ID &&
      brokerId === Math.min(...group.addresses.keys())
    if (brokerId !== LEADER_ID && !isPrimeSlave) return
    const previous = this.#live.get(keyOf(registration))?.dataVersion
    const isNewWriter = group.topicsChannel !== registration.channel
    group.topicsChannel = registration.channel
    const changed = isFirst || isNewWriter || previous === undefined || !sameDataVersion(previous, topics.dataVersion)
    this.#deleteUnlisted(registration, group, isNewWriter)
    const mask = isPrimeSlave && group.enableActingMaster ? ~Perm.write : -1
    for (const config of topics.topicConfigTable.values()) {
      if (changed || !this.topics.has(config.topicName, brokerName)) {
        this.topics.putConfig(brokerName, config, config.perm & mask)
      }
    }
    if (!changed) return
    for (const [topic, mapping] of topics.topicQueueMappingInfoMap) this.topics.putMapping(topic, brokerName, mapping)
  }

  /**
   * Deletes the group's topics that a full registration does not list. A paged registration deletes them only after its
   * last page, so that a new leader's topics keep their routes while the pages arrive.
   */
  #deleteUnlisted(registration: Registration, group: Group, isNewWriter: boolean): void {
    const { brokerName, brokerId, topics, isComplete, page } = registration
    if (isNewWriter) group.listed = undefined
    if (isComplete !== false || page === 'first') {
      // A full registration by the leader replaces all topics that other brokers registered under this name.
      const replaces = isNewWriter && brokerId === LEADER_ID && isComplete !== undefined
      const mayDelete =
        this.#options().deleteTopicWithBrokerRegistration &&
        (page !== undefined || topics.topicQueueMappingInfoMap.size === 0)
      group.listed = replaces || mayDelete || group.listed !== undefined ? new Set() : undefined
    }
    const { listed } = group
    if (listed === undefined) return
    for (const { topicName } of topics.topicConfigTable.values()) listed.add(topicName)
    // Bound the memory used by a paged registration whose last page never arrives.
    if (listed.size > this.#options().maxRouteEntries) group.listed = undefined
    if (isComplete === false && page !== 'last') return
    group.listed = undefined
    for (const topic of this.topics.namesOf(brokerName)) if (!listed.has(topic)) this.topics.deleteOf(topic, brokerName)
  }

  #withLeader(group: Group): RegistrationOutcome {
    const address = group.addresses.get(LEADER_ID)
    const live =
      address === undefined ? undefined : this.#live.get(keyOf({ clusterName: group.cluster, brokerAddr: address }))
    if (address === undefined || live === undefined) return { kind: 'registered' }
    return { kind: 'registered', leader: { address, haServerAddr: live.haServerAddr, directAddrs: live.directAddrs } }
  }

  #dropAll(matches: (live: LiveBroker) => boolean): BrokerIdentity[] {
    const identities = [...this.#live.values()].filter(matches).map((live) => live.identity)
    for (const identity of identities) this.#drop(identity)
    return identities
  }

  #drop(identity: BrokerIdentity): void {
    if (this.#live.get(keyOf(identity))?.identity.brokerName === identity.brokerName) this.#live.delete(keyOf(identity))
    const group = this.#groups.get(identity.brokerName)
    if (group === undefined) return
    for (const [id, address] of group.addresses) if (address === identity.brokerAddr) group.addresses.delete(id)
    if (group.addresses.size > 0) {
      if (group.enableActingMaster && !group.addresses.has(LEADER_ID)) this.topics.wipeWrite(identity.brokerName)
      return
    }
    this.#groups.delete(identity.brokerName)
    this.topics.deleteBroker(identity.brokerName)
  }

  #brokerData(group: Group, topic: string, queues: QueueData | undefined, view: AddressView): BrokerData {
    const { addresses } = group
    const actsForLeader =
      this.#options().supportActingMaster &&
      group.enableActingMaster &&
      !addresses.has(LEADER_ID) &&
      !topic.startsWith(MEMBER_TOPIC_PREFIX) &&
      queues !== undefined &&
      (queues.perm & Perm.write) === 0
    return brokerDataOf(group, actsForLeader ? withActingLeader(addresses) : addresses, view)
  }

  #filterServers(groups: readonly Group[]): ReadonlyMap<string, readonly string[]> {
    const servers = new Map<string, readonly string[]>()
    for (const { cluster, addresses } of groups) {
      for (const address of addresses.values()) {
        const live = this.#live.get(keyOf({ clusterName: cluster, brokerAddr: address }))
        if (live !== undefined && live.filterServers.length > 0) servers.set(address, live.filterServers)
      }
    }
    return servers
  }
}

function areDifferentLogs(a: string | undefined, b: string | undefined): boolean {
  return a !== undefined && b !== undefined && a !== b
}

function checkLength(name: string | undefined): void {
  if (name === undefined || name.length <= NAME_LENGTH_MAX) return
  throw limitError(`the name ${JSON.stringify(name.slice(0, 40))}… has more than ${NAME_LENGTH_MAX} characters`)
}

function limitError(message: string): Error {
  return namesrvErrors.create('NAMESRV_LIMIT', message)
}

function keyOf({ clusterName, brokerAddr }: { readonly clusterName: string; readonly brokerAddr: string }): string {
  return `${clusterName}\n${brokerAddr}`
}

function liveOf(registration: Registration, nowMs: number): LiveBroker {
  const { clusterName, brokerName, brokerAddr } = registration
  return {
    identity: { clusterName, brokerName, brokerAddr },
    brokerId: registration.brokerId,
    logId: registration.logId,
    channel: registration.channel,
    haServerAddr: registration.haServerAddr,
    directAddrs: registration.directAddrs,
    hostId: registration.hostId,
    dataVersion: registration.topics.dataVersion ?? noDataVersion,
    filterServers: registration.filterServers,
    heartbeatTimeoutMs: Math.min(registration.heartbeatTimeoutMs ?? HEARTBEAT_TIMEOUT_MS, HEARTBEAT_TIMEOUT_MS),
    lastContactMs: nowMs,
  }
}

function brokerDataOf(group: Group, addresses: ReadonlyMap<number, string>, view: AddressView): BrokerData {
  const { brokerName, cluster, enableActingMaster, zoneName, stable } = group
  const brokerAddrs = new Map(addresses)
  if (stable !== undefined && view === 'stock') {
    // Consumers send heartbeats to every listed node, so whichever one the balancer moves them to knows their
    // subscriptions.
    const leader = addresses.get(LEADER_ID)
    if (leader !== undefined) brokerAddrs.set(stable.followerId, leader)
    brokerAddrs.set(LEADER_ID, stable.address)
  }
  const raftmqStableAddr = view === 'nodes' ? stable?.address : undefined
  return {
    brokerAddrs,
    brokerName,
    cluster,
    enableActingMaster,
    raftmqDirectAddrs: undefined,
    raftmqHostIds: undefined,
    raftmqStableAddr,
    zoneName,
  }
}

function withActingLeader(addresses: ReadonlyMap<number, string>): ReadonlyMap<number, string> {
  const lowest = Math.min(...addresses.keys())
  return new Map([...addresses].map(([id, address]) => [id === lowest ? LEADER_ID : id, address]))
}
