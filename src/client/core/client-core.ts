/**
 * What producers, consumers and the admin client share: connections, name servers, routes, heartbeats. Knows nothing of
 * messages.
 */
import { sleep, type Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { RemotingClient } from '../../remoting/client.ts'
import { RequestCode } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'
import type { Connection } from '../../remoting/connection.ts'
import { Router, type Route } from '../../remoting/route.ts'
import {
  heartbeat,
  queryRoute,
  succeeded,
  unregister,
  type GroupNews,
  type HeartbeatData,
  type Invoke,
  type InvokeOptions,
  type Request,
  type Unregistration,
} from './broker-api.ts'
import { credentialsOf } from './credentials.ts'
import { channels, type RouteEvent } from './diagnostics.ts'
import { abortedError, clientErrors, isElsewhere, ownError } from './errors.ts'
import { newClientId, type Identity } from './identity.ts'
import { parseBody } from './java-json.ts'
import { NamesrvSelector } from './namesrv-selector.ts'
import type { ResolvedClientOptions } from './options.ts'
import { RouteCache } from './route-cache.ts'
import { RouteRefresher } from './route-refresher.ts'
import { controllerForMany } from './signals.ts'
import { LEADER_ID, leaderOf, parseBrokerGroups, type TopicRoute } from './topic-route.ts'
import type { FailureReporterDeps } from './failure-reporter.ts'
import { LanguageCode } from '../../lib/client-versions.ts'

export interface ClientCoreDeps {
  readonly options: ResolvedClientOptions
  /** Answers to what servers ask of this client. */
  readonly routes?: readonly Route<unknown>[]
  /** What the heartbeats say; undefined: there is nothing to say. */
  readonly heartbeatData?: (clientId: string) => HeartbeatData | undefined
  /** Whether followers get heartbeats too, as consumers give them: they may serve pulls. */
  readonly isFollowerTold?: boolean
  readonly onConnectionLost?: (address: string) => void
  /** A broker answered a heartbeat. */
  readonly onHeartbeat?: (address: string, news: GroupNews) => void
}

export type BrokerCall<T> = (address: string, options: InvokeOptions) => Promise<T>

export interface LeaderCallOptions {
  /** All attempts together. */
  readonly timeoutMs: number
  readonly signal?: AbortSignal | undefined
  /** Whether a slave may answer while its master is away, by what it has. */
  readonly isRead?: boolean
}

const ROUTE_BACK_OFF_MS = { first: 25, longest: 150 }
/** Requests written to one connection that its broker has not taken: what it takes in a fraction of an attempt's time. */
const OUTGOING_BYTES = 8 * 1024 * 1024
/** Addresses of lost connections kept at most. */
const LOST_MAX = 1_024
/** Every so many queries without news another name server is asked: this one may be cut off from the brokers. */
const NAMESRV_TURNS = 3

export class ClientCore {
  readonly options: ResolvedClientOptions
  readonly identity: Identity
  readonly clientId: string
  readonly routes: RouteCache
  readonly remoting: RemotingClient
  /** For what ails all queues of a broker at once: it is warned of once a minute, and not for each queue. */
  readonly queueTroubles: FailureReporterDeps
  readonly #deps: ClientCoreDeps
  readonly #closing = controllerForMany()
  readonly #timers: Timer[] = []
  readonly #rounds: RouteRefresher
  readonly #introduced = new WeakSet<Connection>()
  /** Brokers whose connection broke. */
  readonly #lost = new Set<string>()
  readonly #namesrv: NamesrvSelector
  /** Brokers that a heartbeat is on its way to; true: they are told again behind it, of what changed meanwhile. */
  readonly #telling = new Map<string, boolean>()
  #alive: Timer | undefined
  /** A heartbeat behind the goodbye would have brokers count this client in for two minutes more. */
  #hasLeft = false

  constructor(deps: ClientCoreDeps) {
    const { options } = deps
    const { clock, log, random, sockets, identity } = options
    this.#deps = deps
    this.options = options
    this.identity = identity
    this.clientId = newClientId(this.identity, clock.nowMs(), options.instanceName)
    const { namesrv: addresses, requestTimeoutMs } = options
    this.#namesrv = new NamesrvSelector({ addresses, first: random.integer(0, addresses.length - 1), requestTimeoutMs })
    this.remoting = new RemotingClient({
      clock,
      log,
      sockets,
      router: new Router({ routes: deps.routes ?? [], log }),
      connectTimeoutMs: options.connectTimeoutMs,
      credentials: credentialsOf(options),
      limits: { invocationsMax: 1_000_000, outgoingBytesRequestMax: OUTGOING_BYTES },
      onConnection: (connection, address) => this.#watch(connection, address),
    })
    const rare = new RateLimitedLogger({ clock, log })
    const ofQueues: FailureReporterDeps['log'] = {
      debug: (about, text) => log.debug(about, text),
      warn: (about, text) => rare.warn(about, text),
    }
    this.queueTroubles = { clock, log: ofQueues }
    this.routes = new RouteCache({
      clock,
      backOffMs: ROUTE_BACK_OFF_MS,
      maxTopics: options.maxTopics,
      query: (topic, fruitless) => this.#queryRoute(topic, fruitless),
    })
    this.routes.onChange((route) => this.#routeChanged(route))
    this.#rounds = new RouteRefresher({ routes: this.routes, log })
  }

  /** Fires when `close` begins. */
  get closing(): AbortSignal {
    return this.#closing.signal
  }

  start(): void {
    const { clock, heartbeatIntervalMs, routeRefreshMs } = this.options
    this.#alive = clock.keepAlive()
    this.#timers.push(
      clock.every(heartbeatIntervalMs, () => this.heartbeatAll()),
      clock.every(routeRefreshMs, () => this.#rounds.begin()),
    )
  }

  /** Cuts all connections; what waits for an answer fails. */
  close(): void {
    if (this.#closing.signal.aborted) return
    this.#closing.abort(clientErrors.create('CLIENT_CLOSED', 'the client is closed'))
    for (const timer of this.#timers) timer.cancel()
    this.#rounds.close()
    this.remoting.close()
    this.#alive?.cancel()
  }

  /** One request to one address. */
  readonly invoke: Invoke = async (address: string, request: Request, options?: InvokeOptions) => {
    const { timeoutMs = this.options.requestTimeoutMs, signal } = options ?? {}
    if (signal?.aborted === true) throw abortedError(signal)
    const answer = this.remoting.invoke(address, { language: LanguageCode.OTHER, ...request }, timeoutMs)
    try {
      return await (signal === undefined ? answer : unlessAborted(answer, signal))
    } catch (error) {
      if (errorCode(error) === 'REMOTING_TIMEOUT') this.#leaveSilent(address, request, timeoutMs)
      throw ownError(error)
    }
  }

  /**
   * An answer of a broker is overdue, and nothing came by its connection for long, maybe as nothing was asked. One that is slow
   * answers a heartbeat all the same, and keeps what is on its way: that would be sent twice. By whom none is answered is left.
   */
  askSilent(address: string): void {
    if (this.remoting.isSilent(address)) void this.#tellNews(address)
  }

  #leaveSilent(address: string, { code }: Request, timeoutMs: number): void {
    // Name servers hold no request: one that did not answer in time says nothing.
    if (this.options.namesrv.includes(address)) this.remoting.leaveSilent(address, timeoutMs)
    else if (code !== RequestCode.HEART_BEAT && this.#deps.heartbeatData !== undefined) this.askSilent(address)
    else this.remoting.leaveSilent(address)
  }

  /** Tells a server something that needs no answer. Best effort. */
  tell(address: string, request: Request): void {
    this.remoting.invokeOneway(address, { language: LanguageCode.OTHER, ...request }).catch((error: unknown) => {
      this.options.log.debug({ address, error: errorMessage(error) }, 'a one-way request could not be sent')
    })
  }

  /** One request to whichever name server answers. Errors: `CLIENT_NO_NAMESRV`. */
  async invokeNamesrv(request: Request, options?: InvokeOptions): Promise<RemotingCommand> {
    return this.#namesrv.any((address, timeoutMs) => this.invoke(address, request, { ...options, timeoutMs }))
  }

  /** Whether a name server knows the leader of any broker group. Errors: `CLIENT_NO_NAMESRV`, `CLIENT_REFUSED`. */
  async isAnyoneLeading(): Promise<boolean> {
    const { body } = succeeded(await this.invokeNamesrv({ code: RequestCode.GET_BROKER_CLUSTER_INFO }))
    return parseBrokerGroups(parseBody(body)).some((group) => leaderOf(group) !== undefined)
  }

  /**
   * Calls the leader of a broker group, following leadership: on a lost connection, a silent or a deposed leader the route
   * is asked for again and the call repeated until `timeoutMs` is over. For requests that may be made twice.
   */
  async callLeader<T>(
    at: { readonly topic: string; readonly brokerName: string },
    call: BrokerCall<T>,
    { timeoutMs, signal, isRead = false }: LeaderCallOptions,
  ): Promise<T> {
    const { clock } = this.options
    const deadlineMs = clock.monotonicMs() + timeoutMs
    let failure: unknown = clientErrors.create('CLIENT_NO_LEADER', `${at.brokerName} has no leader now`)
    const whereNow = (): string | undefined =>
      isRead ? this.routes.reader(at.brokerName) : this.routes.leader(at.brokerName)
    if (whereNow() === undefined) await this.#tryRefresh(at.topic)
    for (;;) {
      if (this.closing.aborted) throw clientErrors.create('CLIENT_CLOSED', 'the client is closed')
      if (signal?.aborted === true) throw abortedError(signal)
      const leftMs = deadlineMs - clock.monotonicMs()
      if (leftMs <= 0) throw failure
      const address = whereNow()
      if (address !== undefined) {
        try {
          const attemptMs = Math.min(leftMs, this.options.requestTimeoutMs)
          return await call(address, { timeoutMs: attemptMs, signal })
        } catch (error) {
          if (!isElsewhere(error)) throw error
          failure = error
          this.routes.suspect(address)
        }
      }
      await this.#tryRefresh(at.topic)
    }
  }

  /** A heartbeat to every broker of every route: leaders always, followers if this client is told to. */
  heartbeatAll(): void {
    for (const group of this.routes.brokers()) {
      for (const [brokerId, address] of group.addresses) {
        if (brokerId === LEADER_ID || this.#deps.isFollowerTold === true) void this.#tellNews(address)
      }
    }
  }

  /** One at a time: the routes of all topics change together, and each heartbeat of a consumer has all that it subscribes to. */
  async #tellNews(address: string): Promise<void> {
    const isUnderWay = this.#telling.has(address)
    this.#telling.set(address, isUnderWay)
    if (isUnderWay) return
    do {
      this.#telling.set(address, false)
      await this.heartbeatTo(address)
    } while (this.#telling.get(address) === true)
    this.#telling.delete(address)
  }

  /**
   * Tells the leaders of a topic's brokers of this client, for what they send it by themselves. Resolves when one has heard it: the
   * others hear it before whatever is sent to them next, and to wait for one that is away would take seconds.
   */
  async introduce(route: TopicRoute | undefined): Promise<void> {
    const heard = [...(route?.brokers.values() ?? [])].map(async ({ brokerName }) => {
      if (await this.heartbeatOnce(this.routes.leader(brokerName) ?? '')) return
      throw clientErrors.create('CLIENT_NO_LEADER', `${brokerName} has not heard of this client`)
    })
    await Promise.any(heard).catch(() => undefined)
  }

  /** As `heartbeatTo`, unless this connection to it had one. */
  async heartbeatOnce(address: string): Promise<boolean> {
    const connection = this.remoting.existing(address)
    if (connection !== undefined && this.#introduced.has(connection)) return true
    if (!(await this.heartbeatTo(address))) return false
    const made = this.remoting.existing(address)
    if (made !== undefined) this.#introduced.add(made)
    return true
  }

  /** Resolves when the broker has it, or has not: heartbeats are best effort. */
  async heartbeatTo(address: string): Promise<boolean> {
    const data = this.#deps.heartbeatData?.(this.clientId)
    if (data === undefined || this.#hasLeft || this.closing.aborted) return false
    try {
      const news = await heartbeat(this.invoke, address, data)
      // Asked for by itself: where nobody listens, an argument of the call would never be.
      this.#deps.onHeartbeat?.(address, news)
      return true
    } catch (error) {
      this.options.log.debug({ address, error: errorMessage(error) }, 'heartbeat failed')
      return false
    }
  }

  /** Says goodbye to every broker this client is connected to, for good. Best effort. */
  async unregisterAll(who: Omit<Unregistration, 'clientId'>): Promise<void> {
    this.#hasLeft = true
    const addresses = this.routes
      .brokers()
      .flatMap((group) => [...group.addresses.values()])
      .filter((address) => this.remoting.existing(address) !== undefined)
    await Promise.allSettled(
      [...new Set(addresses)].map((address) => unregister(this.invoke, address, { ...who, clientId: this.clientId })),
    )
  }

  async #tryRefresh(topic: string): Promise<void> {
    try {
      await this.routes.refresh(topic)
    } catch (error) {
      if (errorCode(error) === 'CLIENT_CLOSED') throw error
      await sleep(this.options.clock, ROUTE_BACK_OFF_MS.first)
    }
  }

  async #queryRoute(topic: string, fruitless: number): Promise<TopicRoute | undefined> {
    if (fruitless % NAMESRV_TURNS === NAMESRV_TURNS - 1) this.#namesrv.turn()
    // A name server that was started a moment ago knows no topic yet: "does not exist" is true when all say so.
    return this.#namesrv.knowing((address, timeoutMs) => queryRoute(this.invoke, address, topic, { timeoutMs }))
  }

  #routeChanged(route: TopicRoute): void {
    if (channels.route.hasSubscribers) {
      const leaders = Object.fromEntries(
        [...route.brokers.values()].map((group) => [group.brokerName, leaderOf(group)]),
      )
      const event: RouteEvent = { topic: route.topic, leaders }
      channels.route.publish(event)
    }
    this.heartbeatAll()
  }

  /**
   * A broker forgets a client with its connection, and its group shares out what it held. Whoever is back says so at once: it
   * would go on with queues that others have until its next heartbeat.
   */
  #watch(connection: Connection, address: string): void {
    if (this.#lost.delete(address)) void this.heartbeatOnce(address)
    connection.onClose(() => {
      // A name server has no queues: whoever asks it next dials anew.
      if (this.closing.aborted || this.options.namesrv.includes(address)) return
      if (this.#lost.size >= LOST_MAX) this.#lost.clear()
      this.#lost.add(address)
      this.#deps.onConnectionLost?.(address)
    })
  }
}

function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(abortedError(signal))
    signal.addEventListener('abort', onAbort, { once: true })
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })
}
