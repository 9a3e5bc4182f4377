/**
 * What this client believes of topics and brokers. Asked by every send, so reads are plain map look-ups; refreshed when
 * something says that it is stale, many askers riding on one query, with a back-off while the answers stay the same.
 */
import type { Clock } from '../../lib/clock.ts'
import { sleep } from '../../lib/clock.ts'
import { clientErrors } from './errors.ts'
import { leaderOf, readerOf, sameRoute } from './topic-route.ts'
import type { BrokerGroup, TopicRoute } from './topic-route.ts'

export interface RouteCacheDeps {
  readonly clock: Clock
  /**
   * Asks a name server. Undefined: the topic does not exist. Rejects when none answers. `fruitless`: how many queries in a
   * row brought nothing new before this one.
   */
  query(topic: string, fruitless: number): Promise<TopicRoute | undefined>
  /** First and longest pause between two queries that brought nothing new. */
  readonly backOffMs: { readonly first: number; readonly longest: number }
  /** Topics kept at most; one more is refused. */
  readonly maxTopics: number
}

/** What is known of a topic: for who asks often, to keep. */
export interface RouteRow {
  /** The route as last heard. */
  readonly route: TopicRoute | undefined
}

interface Row extends RouteRow {
  route: TopicRoute | undefined
  pending: Promise<TopicRoute | undefined> | undefined
  /** Queries in a row that brought nothing new. */
  fruitless: number
  /** When the first of them ended. */
  fruitlessFromMs: number
  endedAtMs: number
}

/** A leader that could not be reached is passed over for so long, unless the route changes. */
const SUSPECT_MS = 300
/**
 * What has lasted for long is asked for more seldom: the pause is this share of it, up to the longest. A broker group may be away
 * for hours, and all topics of all its clients ask for it.
 */
const LASTING = { share: 1 / 20, longestMs: 1_000 }

export class RouteCache {
  readonly #deps: RouteCacheDeps
  readonly #rows = new Map<string, Row>()
  readonly #brokers = new Map<string, BrokerGroup>()
  /** Broker name → how many topics' routes name it. */
  readonly #topicsAt = new Map<string, number>()
  readonly #suspects = new Map<string, number>()
  readonly #listeners = new Set<(route: TopicRoute) => void>()

  constructor(deps: RouteCacheDeps) {
    this.#deps = deps
  }

  /** The route as last heard, without asking. */
  get(topic: string): TopicRoute | undefined {
    return this.#rows.get(topic)?.route
  }

  /** Of a topic that was asked for; it stays the same. */
  row(topic: string): RouteRow | undefined {
    return this.#rows.get(topic)
  }

  broker(brokerName: string): BrokerGroup | undefined {
    return this.#brokers.get(brokerName)
  }

  /** `host:port` of the group's leader, as last heard. */
  leader(brokerName: string): string | undefined {
    return leaderOf(this.#brokers.get(brokerName))
  }

  /** `host:port` at which the group's messages are read, as last heard. */
  reader(brokerName: string): string | undefined {
    return readerOf(this.#brokers.get(brokerName))
  }

  /** Whether the address is that of a leader, as last heard. */
  isLeader(address: string): boolean {
    for (const group of this.#brokers.values()) if (leaderOf(group) === address) return true
    return false
  }

  /**
   * Those that topics are in. One that left the cluster is not looked for again and again; where it led stays known, for what it
   * has yet to be told.
   */
  brokers(): readonly BrokerGroup[] {
    return [...this.#brokers.values()].filter(({ brokerName }) => (this.#topicsAt.get(brokerName) ?? 0) > 0)
  }

  topics(): readonly string[] {
    return [...this.#rows.keys()]
  }

  /** Whether the group has a leader that is not under suspicion. */
  isUsable(brokerName: string): boolean {
    const address = this.leader(brokerName)
    if (address === undefined) return false
    const untilMs = this.#suspects.get(address)
    if (untilMs === undefined) return true
    if (untilMs > this.#deps.clock.monotonicMs()) return false
    this.#suspects.delete(address)
    return true
  }

  /** The address did not answer, or said that it does not lead. */
  suspect(address: string, forMs = SUSPECT_MS): void {
    if (this.#suspects.size >= 1_024) this.#suspects.clear()
    this.#suspects.set(address, this.#deps.clock.monotonicMs() + forMs)
  }

  /** Calls `listener` whenever a route is new or different. */
  onChange(listener: (route: TopicRoute) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** The cached route, or that of a first query. */
  async find(topic: string): Promise<TopicRoute | undefined> {
    return this.get(topic) ?? (await this.refresh(topic))
  }

  /**
   * Asks again. Joins a query that waits or is under way: whoever reports a stale route gets an answer that was asked for
   * after at most one back-off. Errors: those of `query`, `CLIENT_OPTION` over `maxTopics`.
   */
  refresh(topic: string): Promise<TopicRoute | undefined> {
    const row = this.#rows.get(topic) ?? this.#newRow(topic)
    row.pending ??= this.#ask(topic, row).finally(() => {
      row.pending = undefined
    })
    return row.pending
  }

  #newRow(topic: string): Row {
    if (this.#rows.size >= this.#deps.maxTopics) {
      throw clientErrors.create('CLIENT_OPTION', `more than ${this.#deps.maxTopics} topics in one client (maxTopics)`)
    }
    const never = Number.NEGATIVE_INFINITY
    const row: Row = { route: undefined, pending: undefined, fruitless: 0, fruitlessFromMs: never, endedAtMs: never }
    this.#rows.set(topic, row)
    return row
  }

  async #ask(topic: string, row: Row): Promise<TopicRoute | undefined> {
    const { clock, backOffMs } = this.#deps
    const sinceLastMs = clock.monotonicMs() - row.endedAtMs
    if (sinceLastMs > 4 * backOffMs.longest) row.fruitless = 0
    const pauseMs = this.#pauseMs(row)
    if (pauseMs > sinceLastMs) await sleep(clock, pauseMs - sinceLastMs)
    try {
      const route = await this.#deps.query(topic, row.fruitless)
      this.#learn(row, route)
      return route
    } catch (error) {
      row.fruitless += 1
      throw error
    } finally {
      row.endedAtMs = clock.monotonicMs()
      if (row.fruitless <= 1) row.fruitlessFromMs = row.endedAtMs
    }
  }

  #pauseMs({ fruitless, fruitlessFromMs, endedAtMs }: Row): number {
    if (fruitless === 0) return 0
    const { first, longest } = this.#deps.backOffMs
    const lastingMs = Math.min((endedAtMs - fruitlessFromMs) * LASTING.share, LASTING.longestMs)
    return Math.max(Math.min(first * 2 ** (fruitless - 1), longest), lastingMs)
  }

  #learn(row: Row, route: TopicRoute | undefined): void {
    // A topic that is gone keeps its last route: a name server that was just restarted knows no topic for a moment. So it is
    // no news either, however often it is said.
    const isSame = route === undefined || sameRoute(row.route, route)
    row.fruitless = isSame ? row.fruitless + 1 : 0
    if (route === undefined) return
    if (!isSame) {
      this.#countTopic(row.route, -1)
      this.#countTopic(route, 1)
      row.route = route
    }
    for (const group of route.brokers.values()) {
      if (leaderOf(group) !== this.leader(group.brokerName)) this.#suspects.clear()
      this.#brokers.set(group.brokerName, group)
    }
    if (!isSame) for (const listener of this.#listeners) listener(route)
  }

  #countTopic(route: TopicRoute | undefined, by: number): void {
    for (const name of route?.brokers.keys() ?? []) this.#topicsAt.set(name, (this.#topicsAt.get(name) ?? 0) + by)
  }
}
