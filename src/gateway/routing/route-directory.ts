/** A cache of what the name servers know: the routes of the topics in use, and the members of all broker groups. */
import { busy } from '../../broker/foundation/common/errors.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { lruCache } from '../../lib/lru-cache.ts'
import type { RemotingClient } from '../../remoting/client.ts'
import { type BrokerData, ClusterInfo, TopicRouteData } from '../../remoting/bodies/route.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { Request } from '../../remoting/route.ts'

export interface RouteDirectoryDeps {
  readonly client: Pick<RemotingClient, 'invoke' | 'closeIfUnresponsive'>
  readonly namesrvs: () => readonly string[]
  readonly clock: Clock
  /** Called for a group whenever a name server lists it. */
  readonly onGroup: (group: BrokerData) => void
}

interface Entry {
  readonly route: TopicRouteData
  readonly encoded: Buffer
  queriedMs: number
  usedMs: number
}

/** A route that is read at this age is refreshed in the background. So are the groups. */
const FRESH_MS = 1_000
/** The other routes are refreshed at this interval. */
const SWEEP_MS = 10_000
/** Several times the interval at which clients query routes. */
const UNUSED_MS = 300_000
const TIMEOUT_MS = 3_000
/** Applies if there is another name server to ask. */
const FAILOVER_TIMEOUT_MS = 1_000
const TOPICS_MAX = 20_000
const QUERIES_MAX = 4_096
/** The longest valid name is that of a POP retry topic. */
const TOPIC_LENGTH_MAX = 512

/** Asks for the nodes' own addresses instead of a group's stable address. */
const ROUTE_FIELDS = { acceptStandardJsonOnly: true, raftmqNodeAddrs: true }
const CLUSTER_INFO: Request = { code: RequestCode.GET_BROKER_CLUSTER_INFO, header: ROUTE_FIELDS }

export class RouteDirectory {
  readonly #deps: RouteDirectoryDeps
  readonly #entries = lruCache<string, Entry>(TOPICS_MAX)
  readonly #queries = new Map<string, Promise<TopicRouteData | undefined>>()
  readonly #timers: readonly Timer[]
  #groups: ReadonlyMap<string, BrokerData> = new Map()
  #groupsQuery: Promise<void> | undefined
  /** The index of the name server that is asked first. */
  #preferred = 0
  #isSweeping = false

  constructor(deps: RouteDirectoryDeps) {
    this.#deps = deps
    this.#timers = [
      deps.clock.every(FRESH_MS, () => void this.refreshGroups().catch(() => undefined)),
      deps.clock.every(SWEEP_MS, () => void this.#sweep()),
    ]
  }

  /** As last listed by a name server. */
  get groups(): ReadonlyMap<string, BrokerData> {
    return this.#groups
  }

  cached(topic: string): TopicRouteData | undefined {
    const entry = this.#entries.get(topic)
    if (entry === undefined) return undefined
    entry.usedMs = this.#deps.clock.monotonicMs()
    if (entry.usedMs - entry.queriedMs > FRESH_MS) {
      entry.queriedMs = entry.usedMs
      this.refresh(topic).catch(() => undefined)
    }
    return entry.route
  }

  /** @throws `BROKER_BUSY` */
  refresh(topic: string): Promise<TopicRouteData | undefined> {
    let query = this.#queries.get(topic)
    if (query !== undefined) return query
    if (topic.length > TOPIC_LENGTH_MAX) return Promise.resolve(undefined)
    if (this.#queries.size >= QUERIES_MAX) {
      return Promise.reject(busy('too many route queries are in flight', 'pendingRequests'))
    }
    query = this.#query(topic).finally(() => this.#queries.delete(topic))
    this.#queries.set(topic, query)
    return query
  }

  /** @throws `BROKER_BUSY` */
  refreshGroups(): Promise<void> {
    return (this.#groupsQuery ??= this.#ask(CLUSTER_INFO, (body) => {
      const { brokerAddrTable } = ClusterInfo.decode(body)
      return brokerAddrTable.size === 0 ? undefined : brokerAddrTable
    })
      .then((groups = new Map<string, BrokerData>()) => {
        this.#groups = groups
        for (const group of groups.values()) this.#deps.onGroup(group)
      })
      .finally(() => {
        this.#groupsQuery = undefined
      }))
  }

  close(): void {
    for (const timer of this.#timers) timer.cancel()
    this.#entries.clear()
  }

  get #hasLeader(): boolean {
    return this.#groups.values().some(({ brokerAddrs }) => brokerAddrs.has(0))
  }

  async #query(topic: string): Promise<TopicRouteData | undefined> {
    const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic, ...ROUTE_FIELDS } }
    const hadLeader = this.#hasLeader
    const found = await this.#ask(request, (body) => ({ route: TopicRouteData.decode(body), encoded: body }))
    if (found === undefined) return this.#missing(topic, hadLeader)
    for (const group of found.route.brokerDatas) this.#deps.onGroup(group)
    const known = this.#entries.get(topic)
    if (known?.encoded.equals(found.encoded) === true) return known.route
    const nowMs = this.#deps.clock.monotonicMs()
    const encoded = Buffer.from(found.encoded)
    this.#entries.set(topic, { route: found.route, encoded, queriedMs: nowMs, usedMs: known?.usedMs ?? nowMs })
    return found.route
  }

  /**
   * Handles a topic that no name server lists. After a restart of a name server or of all nodes, there are no routes
   * until the leaders register. So a topic counts as missing only if a leader had registered before the query, and a
   * cached one as deleted only once the leader of one of its groups has.
   */
  async #missing(topic: string, hadLeader: boolean): Promise<TopicRouteData | undefined> {
    const route = this.#entries.get(topic)?.route
    if (route === undefined && hadLeader) return undefined
    await this.refreshGroups()
    if (route === undefined) {
      if (this.#hasLeader) return this.#query(topic)
      throw busy('the topics are unknown until a leader has registered with the name servers', 'remote')
    }
    if (!route.brokerDatas.some(({ brokerName }) => this.#groups.get(brokerName)?.brokerAddrs.has(0) === true)) {
      return route
    }
    this.#entries.delete(topic)
    return undefined
  }

  /** The first result of any name server. Undefined if those that respond have none. */
  async #ask<T>(request: Request, decode: (body: Buffer) => T | undefined): Promise<T | undefined> {
    const { client, namesrvs } = this.#deps
    const addresses = namesrvs()
    const first = this.#preferred
    const timeoutMs = addresses.length > 1 ? FAILOVER_TIMEOUT_MS : TIMEOUT_MS
    let hasResponse = false
    for (let at = first; at < first + addresses.length; at++) {
      const address = addresses[at % addresses.length] ?? ''
      try {
        const { code, body } = await client.invoke(address, request, timeoutMs)
        const result = code === ResponseCode.SUCCESS ? decode(body) : undefined
        if (code !== ResponseCode.SUCCESS && code !== ResponseCode.TOPIC_NOT_EXIST) continue
        if (!hasResponse) this.#preferred = at % addresses.length
        hasResponse = true
        if (result !== undefined) return result
      } catch {
        client.closeIfUnresponsive(address, SWEEP_MS)
      }
    }
    if (hasResponse) return undefined
    throw busy(`no name server responded (namesrvAddr is "${addresses.join(';')}")`, 'remote')
  }

  async #sweep(): Promise<void> {
    if (this.#isSweeping) return
    this.#isSweeping = true
    try {
      // A copy, because each use of a route changes the order.
      for (const [topic, entry] of Array.from(this.#entries)) {
        if (this.#deps.clock.monotonicMs() - entry.usedMs > UNUSED_MS) this.#entries.delete(topic)
        else await this.refresh(topic)
      }
    } catch {
      // The routes stay cached while no name server responds.
    }
    this.#isSweeping = false
  }
}
