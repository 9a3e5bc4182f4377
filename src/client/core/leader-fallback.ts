/**
 * Finds a follower to use in place of a leader that this client cannot reach, although the route still names it. A
 * RaftMQ follower forwards requests to its leader. A stock slave does not, so it is never chosen.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import type { RemotingClient } from '../../remoting/client.ts'
import { RaftmqCode, ResponseCode } from '../../remoting/codes.ts'
import { PATH_PROBE_BODY } from '../../remoting/limits.ts'
import type { RouteCache } from './route-cache.ts'
import { type BrokerGroup, leaderOf } from './topic-route.ts'

export interface LeaderFallbackDeps {
  readonly clock: Clock
  readonly routes: Pick<RouteCache, 'brokers' | 'broker' | 'leader' | 'useFollower'>
  /** Probes need new connections: on an existing one they could wait behind large requests. */
  readonly newClient: () => RemotingClient
  /** Called before the client returns to a leader, whose connection may still be stuck behind a lost packet. */
  readonly onReturn: (leader: string) => void
}

/**
 * Any response will do. The request and a RaftMQ broker's response are large, because a path with a wrong MTU still
 * carries small packets.
 */
const PING = { code: RaftmqCode.PROBE_PATH, body: PATH_PROBE_BODY }
/** An empty send, which only a RaftMQ leader answers. A follower checks the sender's permissions and forwards it. */
const EMPTY_SEND = {
  code: RaftmqCode.SEND_TO_MANY_QUEUES,
  header: { producerGroup: 'CLIENT_INNER_PRODUCER', defaultTopic: SystemTopic.autoCreate, defaultTopicQueueNums: 1 },
}
const FORWARDING_CODES: ReadonlySet<number> = new Set([ResponseCode.SUCCESS, ResponseCode.NO_PERMISSION])

const PROBE_TIMEOUT_MS = 1_000
/** A leader that has crashed is replaced in the route within this time. It also limits the rate of probes. */
const PROBE_DELAY_MS = 1_000
/** How often a client that uses a follower tries the leader again. */
const RECHECK_MS = 5_000

export class LeaderFallback {
  readonly #deps: LeaderFallbackDeps
  /** By broker name: the groups whose probe is scheduled or running. */
  readonly #timers = new Map<string, Timer>()
  readonly #clients = new Set<RemotingClient>()

  constructor(deps: LeaderFallbackDeps) {
    this.#deps = deps
  }

  /** Reports the error of a request to `address`. */
  failed(address: string, error: unknown): void {
    const code = errorCode(error)
    if (code !== 'REMOTING_TIMEOUT' && code !== 'REMOTING_CONNECT_FAILED') return
    const { routes } = this.#deps
    const group = routes.brokers().find(({ brokerName }) => routes.leader(brokerName) === address)
    if (group !== undefined && group.addresses.size > 1) this.#schedule(group.brokerName, PROBE_DELAY_MS)
  }

  /**
   * Returns a follower that forwards requests, trying `current` first. Undefined if the leader responds or no follower
   * does.
   */
  async followerFor(group: BrokerGroup, current?: string): Promise<string | undefined> {
    const leader = leaderOf(group)
    const followers = [...group.addresses.values()].filter((address) => address !== leader)
    if (leader === undefined || followers.length === 0) return undefined
    const client = this.#deps.newClient()
    this.#clients.add(client)
    const forwards = async (address: string): Promise<string> => {
      const [{ code }] = await Promise.all([
        client.invoke(address, EMPTY_SEND, PROBE_TIMEOUT_MS),
        client.invoke(address, PING, PROBE_TIMEOUT_MS),
      ])
      if (!FORWARDING_CODES.has(code)) throw new Error(`${address} does not forward requests`)
      return address
    }
    const anyFollower = (): Promise<string> => Promise.any(followers.map(forwards))
    const follower = await client
      .invoke(leader, PING, PROBE_TIMEOUT_MS)
      .then(
        () => undefined,
        () =>
          current !== undefined && followers.includes(current) ? forwards(current).catch(anyFollower) : anyFollower(),
      )
      .catch(() => undefined)
    this.#clients.delete(client)
    client.close()
    return follower
  }

  close(): void {
    for (const timer of this.#timers.values()) timer.cancel()
    this.#timers.clear()
    for (const client of this.#clients) client.close()
  }

  #schedule(brokerName: string, delayMs: number): void {
    if (this.#timers.has(brokerName)) return
    const leader = leaderOf(this.#deps.routes.broker(brokerName))
    const timer = this.#deps.clock.after(delayMs, () => void this.#probe(brokerName, leader))
    this.#timers.set(brokerName, timer)
  }

  async #probe(brokerName: string, leader: string | undefined): Promise<void> {
    const { routes } = this.#deps
    const unchanged = (): BrokerGroup | undefined =>
      routes.brokers().find((group) => group.brokerName === brokerName && leaderOf(group) === leader)
    const group = unchanged()
    const follower = group && (await this.followerFor(group, routes.leader(brokerName)))
    const isClosed = !this.#timers.delete(brokerName)
    if (isClosed) return
    const isUsed = follower !== undefined && unchanged() !== undefined
    if (!isUsed && leader !== undefined && routes.leader(brokerName) !== leader) this.#deps.onReturn(leader)
    routes.useFollower(brokerName, isUsed ? follower : undefined)
    if (isUsed) this.#schedule(brokerName, RECHECK_MS)
  }
}
