/**
 * The connections, routes and periodic requests of one producer or consumer of the RocketMQ 5.5 Java client with
 * default settings (MQClientInstance and NettyRemotingClient). RaftMQ's own client is of no use here, because it avoids
 * these waits.
 */
import { type HeartbeatData, type Request, succeeded } from '../../client/core/broker-client.ts'
import { credentialsOf } from '../../client/core/credentials.ts'
import type { ResolvedClientOptions } from '../../client/core/options.ts'
import { parseTopicRoute, type TopicRoute } from '../../client/core/topic-route.ts'
import { LanguageCode } from '../../domain/client-versions.ts'
import type { Timer } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { LEADER_ID } from '../../domain/rocketmq-constants.ts'
import { RemotingClient } from '../../remoting/client.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'

export interface StockInstanceDeps {
  readonly options: ResolvedClientOptions
  readonly topic: string
  readonly heartbeat: HeartbeatData
  /** Further periodic requests, whose errors are ignored. */
  readonly tasks?: readonly (readonly [intervalMs: number, run: () => Promise<unknown>])[]
}

/** `pollNameServerInterval` */
export const ROUTE_REFRESH_MS = 30_000
/** `heartbeatBrokerInterval` */
const HEARTBEAT_INTERVAL_MS = 30_000
/** `sendMsgTimeout`, `mqClientApiTimeout` and `connectTimeoutMillis` */
export const REQUEST_TIMEOUT_MS = 3_000
/** The longest that a request waits, and so that a replaced connection is needed. */
export const PULL_TIMEOUT_MS = 30_000

/** Without `raftmqNodeAddrs`, a route has the addresses that a stock client sees. */
export const routeRequest = (topic: string): Request => ({
  code: RequestCode.GET_ROUTEINFO_BY_TOPIC,
  header: { topic },
})

export class StockInstance {
  /** As of the last successful refresh. */
  route: TopicRoute | undefined
  readonly #deps: StockInstanceDeps
  /** One client for each address, so that a connection can be replaced while its requests are in flight. */
  readonly #channels = new Map<string, RemotingClient>()
  readonly #replaced = new Set<RemotingClient>()
  #timers: readonly Timer[] = []
  #namesrvAt: number
  #isHeartbeating = false
  #isClosed = false

  constructor(deps: StockInstanceDeps) {
    this.#deps = deps
    this.#namesrvAt = deps.options.random.integer(0, deps.options.namesrv.length - 1)
  }

  /** Refreshes the route, sends heartbeats, and starts every periodic request on a full interval. Never rejects. */
  async restartTimers(): Promise<void> {
    await this.refreshRoute().catch(() => undefined)
    // Send the heartbeats all at once, unlike the Java client, so that unreachable nodes do not hold up the faults for
    // long.
    await Promise.all(this.#heartbeatAddresses().map((address) => this.#sendHeartbeat(address)))
    if (this.#isClosed) return
    const { options, tasks = [] } = this.#deps
    const all: typeof tasks = [
      [ROUTE_REFRESH_MS, () => this.refreshRoute()],
      [HEARTBEAT_INTERVAL_MS, () => this.#sendHeartbeats(this.#heartbeatAddresses())],
      ...tasks,
    ]
    for (const timer of this.#timers) timer.cancel()
    this.#timers = all.map(([intervalMs, run]) =>
      options.clock.every(intervalMs, () => void run().catch(() => undefined)),
    )
  }

  /** Asks one name server: the same as before while its connection is open, and otherwise the next. */
  async refreshRoute(): Promise<void> {
    const { options, topic } = this.#deps
    const chosen = (): string => options.namesrv[this.#namesrvAt % options.namesrv.length] ?? ''
    if (this.#channels.get(chosen())?.existing(chosen()) === undefined) this.#namesrvAt += 1
    this.route = parseTopicRoute(topic, succeeded(await this.invokeSync(chosen(), routeRequest(topic))).body)
  }

  /** A timeout closes the connection (`clientCloseSocketIfTimeout`), which fails its other requests. */
  async invokeSync(address: string, request: Request, timeoutMs = REQUEST_TIMEOUT_MS): Promise<RemotingCommand> {
    try {
      return await this.invokeAsync(address, request, timeoutMs)
    } catch (error) {
      if (errorCode(error) === 'REMOTING_TIMEOUT') {
        this.#channels.get(address)?.disconnect(address, 'a request timed out')
      }
      throw error
    }
  }

  /** Repeats the request once on a new connection if the node is stopping. */
  async invokeAsync(address: string, original: Request, timeoutMs: number): Promise<RemotingCommand> {
    const { clock } = this.#deps.options
    const deadlineMs = clock.monotonicMs() + timeoutMs
    const request = { language: LanguageCode.JAVA, ...original }
    const channel = this.#channel(address)
    const response = await channel.invoke(address, request, timeoutMs)
    if (response.code !== ResponseCode.GO_AWAY) return response
    if (this.#channels.get(address) === channel) {
      this.#channels.delete(address)
      this.#replaced.add(channel)
      clock.after(PULL_TIMEOUT_MS, () => {
        this.#replaced.delete(channel)
        channel.close()
      })
    }
    return this.#channel(address).invoke(address, request, Math.max(1, deadlineMs - clock.monotonicMs()))
  }

  async invokeOneway(address: string, request: Request): Promise<void> {
    await this.#channel(address).invokeOneway(address, { language: LanguageCode.JAVA, ...request })
  }

  close(): void {
    this.#isClosed = true
    for (const timer of this.#timers) timer.cancel()
    for (const channel of [...this.#channels.values(), ...this.#replaced]) channel.close()
  }

  #channel(address: string): RemotingClient {
    if (this.#isClosed) throw new Error('the probe is closed')
    const { options } = this.#deps
    const channel =
      this.#channels.get(address) ??
      new RemotingClient({
        clock: options.clock,
        log: options.log,
        sockets: options.sockets,
        credentials: credentialsOf(options),
        connectTimeoutMs: REQUEST_TIMEOUT_MS,
        onConnection: ({ remoteHost, remotePort }) => {
          // The Java client looks for the peer's IP address in the route, so it never finds a broker that has a host
          // name.
          const peer = `${remoteHost}:${remotePort}`
          if (this.#heartbeatAddresses().includes(peer)) {
            options.clock.endOfTurn(() => void this.#sendHeartbeats([peer]))
          }
        },
      })
    this.#channels.set(address, channel)
    return channel
  }

  /** A producer registers with the masters, and a consumer with every node. */
  #heartbeatAddresses(): readonly string[] {
    const isConsumer = this.#deps.heartbeat.consumerDataSet.length > 0
    return [...(this.route?.brokers.values() ?? [])].flatMap(({ addresses }) =>
      [...addresses].flatMap(([id, address]) => (isConsumer || id === LEADER_ID ? address : [])),
    )
  }

  /** One at a time, and not at all while other heartbeats are being sent. */
  async #sendHeartbeats(addresses: readonly string[]): Promise<void> {
    if (this.#isHeartbeating) return
    this.#isHeartbeating = true
    for (const address of addresses) await this.#sendHeartbeat(address)
    this.#isHeartbeating = false
  }

  async #sendHeartbeat(address: string): Promise<void> {
    const body = Buffer.from(JSON.stringify(this.#deps.heartbeat))
    await this.invokeSync(address, { code: RequestCode.HEART_BEAT, body }).catch(() => undefined)
  }
}
