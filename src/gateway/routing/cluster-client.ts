/** The implementation of `ClusterApi`, for broker nodes and proxies alike. */
import { type BrokerApi, callAsync, fail, promised } from '../../broker/foundation/api/broker-api.ts'
import type {
  ClientSession,
  Principal,
  ProtocolRequest,
  RequestContext,
  SignedCredentials,
} from '../../broker/foundation/api/context.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import { Retrier } from '../../broker/foundation/forwarding/retrier.ts'
import { notLeader } from '../../broker/foundation/replication/proposal-outcomes.ts'
import { sessionOperations } from '../../broker/foundation/sessions/operations.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { type LruCache, lruCache } from '../../lib/lru-cache.ts'
import type { Random } from '../../lib/prng.ts'
import { GATEWAY_HOLD_MS } from '../../domain/wait-limits.ts'
import type { BrokerData, TopicRouteData } from '../../remoting/bodies/route.ts'
import { RemotingClient } from '../../remoting/client.ts'
import type { RegistryBudgets } from '../../broker/foundation/limits/registries.ts'
import type { ClusterApi } from './cluster-api.ts'
import type { LinkDeps } from './member-link.ts'
import { RemoteBroker } from './remote-broker.ts'
import { RouteDirectory } from './route-directory.ts'
import type { PlacementName } from '../../domain/contracts/placements.ts'
import { gatewayContext, HolderClient } from './holder-client.ts'
import { stateMoveOperations } from '../../broker/extensions/state-moves/operations.ts'

export interface ClusterClientDeps extends LinkDeps {
  readonly budgets: Pick<RegistryBudgets, 'relayedHeartbeats'>
  readonly namesrvs: () => readonly string[]
  /** In a broker node: its own group. `broker` must verify credentials and retry. */
  readonly own?: { readonly brokerName: string; readonly broker: BrokerApi }
  /** In a proxy: the cluster whose placements it follows. Empty selects the only one. */
  readonly clusterName?: string
  /** How long a call without a deadline waits for a leader. */
  readonly holdMs?: number
  /** Reports a user's connection quota, or Infinity, after each of its successful calls to another process. */
  readonly onConnectionLimit?: (username: string, limit: number) => void
  readonly random: Random
}

export interface GroupStatus {
  readonly brokerName: string
  /** Whether any member has accepted this proxy. */
  readonly isConnected: boolean
  readonly hasLeader: boolean
  /** Why a member has refused this proxy, if one has. */
  readonly refusal: string | undefined
  /** Whether it consists of stock RocketMQ brokers. */
  readonly isForeign: boolean
  /** Calls that wait for a leader. */
  readonly heldCount: number
}

interface Verification {
  readonly credentials: SignedCredentials | undefined
  readonly expiresMs: number
  readonly principal: Promise<Principal>
}

const HELD_MAX = { count: 65_536, bytes: 256 * 1024 * 1024 }
/**
 * How long a verification is cached. This matters only for requests that reach no broker, such as route queries: groups
 * verify every call.
 */
const VERIFICATION_MS = 5_000
const VERIFICATIONS_PER_SESSION = 16

export class ClusterClient implements ClusterApi {
  readonly #deps: ClusterClientDeps
  readonly #namesrvClient: RemotingClient
  readonly #directory: RouteDirectory
  readonly #brokers = new Map<string, BrokerApi>()
  /** By broker group, or `@` and a placement. The retrier with the empty name is for name server lookups. */
  readonly #retriers = new Map<string, Retrier>()
  readonly #holders = new Map<PlacementName, HolderClient>()
  readonly #remotes = new Map<string, RemoteBroker>()
  /** Every group that a name server has listed. */
  readonly #listed = new Map<string, BrokerData>()
  readonly #verifications = new WeakMap<ClientSession, LruCache<string, Verification>>()
  #lastHome: string | undefined
  #isClosed = false

  constructor(deps: ClusterClientDeps) {
    const { clock, log, sockets, damagedFrames, namesrvs, own } = deps
    this.#deps = deps
    this.#namesrvClient = new RemotingClient({
      clock,
      log,
      sockets,
      checksums: { serverAt: () => 'namesrv', damagedFrames },
    })
    this.#directory = new RouteDirectory({
      client: this.#namesrvClient,
      namesrvs,
      clock,
      onGroup: (group) => {
        this.#listed.set(group.brokerName, group)
        this.#remotes.get(group.brokerName)?.setMembers(group.brokerAddrs.values())
        // A node connects to another group only when a client needs it.
        if (own === undefined) this.broker(group.brokerName)
      },
    })
    if (own !== undefined) this.#brokers.set(own.brokerName, own.broker)
  }

  /** The groups that are reached over the network. */
  get groups(): GroupStatus[] {
    return [...this.#remotes].map(([brokerName, { isConnected, hasLeader, refusal, isForeign }]) => ({
      brokerName,
      isConnected,
      hasLeader,
      refusal,
      isForeign,
      heldCount: this.#retriers.get(brokerName)?.heldCount ?? 0,
    }))
  }

  async route(topic: string): Promise<TopicRouteData | undefined> {
    return this.#directory.cached(topic) ?? (await this.#directory.refresh(topic))
  }

  cachedRoute(topic: string): TopicRouteData | undefined {
    return this.#directory.cached(topic)
  }

  async brokerNames(): Promise<readonly string[]> {
    if (this.#directory.groups.size === 0 && !this.groups.some(({ isConnected }) => isConnected)) {
      await this.#directory.refreshGroups()
    }
    const connected = this.groups.filter(({ isConnected }) => isConnected).map(({ brokerName }) => brokerName)
    const own = this.#deps.own?.brokerName ?? []
    return [...new Set([...this.#directory.groups.keys(), ...connected].concat(own))].sort()
  }

  whenAvailable<Result>(context: RequestContext, lookUp: () => Promise<Result>): Promise<Result> {
    return promised((callback) =>
      this.#retrierOf('').run({ runsOn: 'node' }, context, undefined, callback, (_context, _request, done) => {
        lookUp().then(
          (result) => done(undefined, result),
          (error: unknown) => fail(done, error),
        )
      }),
    )
  }

  broker(brokerName: string): BrokerApi {
    return this.#brokers.get(brokerName) ?? this.#connect(brokerName) ?? this.#unlisted(brokerName)
  }

  holder(name: PlacementName): HolderClient {
    let holder = this.#holders.get(name)
    if (holder === undefined) {
      const broker = (brokerName: string): BrokerApi => this.broker(brokerName)
      holder = new HolderClient({
        name,
        home: () => this.#home(),
        broker,
        clock: this.#deps.clock,
        retrier: this.#retrierOf(`@${name}`),
      })
      this.#holders.set(name, holder)
    }
    return holder
  }

  async groupStates(): ReturnType<ClusterApi['groupStates']> {
    const home = this.#home()
    if (typeof home !== 'string') throw home
    return (await callAsync(this.broker(home), stateMoveOperations.listGroupStates, gatewayContext(), {})).groups
  }

  /** Why `holder` and `groupStates` have no group to ask, if they have none. */
  get homeProblem(): string | undefined {
    const home = this.#home()
    return typeof home === 'string' ? undefined : home.message
  }

  authenticate(
    credentials: SignedCredentials | undefined,
    session: ClientSession,
    protocolRequest?: ProtocolRequest,
  ): Promise<Principal> {
    const verifications = this.#verifications.getOrInsertComputed(session, () =>
      lruCache<string, Verification>(VERIFICATIONS_PER_SESSION),
    )
    const key = `${protocolRequest?.code} ${credentials?.username} ${credentials?.signature}`
    const known = verifications.get(key)
    const nowMs = this.#deps.clock.monotonicMs()
    if (known !== undefined && nowMs < known.expiresMs && isSameContent(known.credentials, credentials)) {
      return known.principal
    }
    const principal = this.#verify({ username: credentials?.username ?? '', credentials }, session, protocolRequest)
    verifications.set(key, { credentials, principal, expiresMs: nowMs + VERIFICATION_MS })
    principal.catch(() => verifications.delete(key))
    return principal
  }

  close(): void {
    this.#isClosed = true
    this.#directory.close()
    this.#namesrvClient.close()
    for (const retrier of this.#retriers.values()) retrier.close()
    for (const remote of this.#remotes.values()) remote.close()
  }

  /**
   * The group that is asked about the cluster: a node's own, which answers from its cache even without a leader. A
   * proxy keeps to the cluster that it chose first, and to one group for as long as that has a leader.
   */
  #home(): string | Error {
    const { own, clusterName = '' } = this.#deps
    if (own !== undefined) return own.brokerName
    const last = this.#lastHome
    if (last !== undefined && this.#remotes.get(last)?.hasLeader === true) return last
    const clusterOf = (brokerName: string): string => this.#listed.get(brokerName)?.cluster ?? ''
    const wanted = last === undefined ? clusterName : clusterOf(last)
    // Groups that have not answered yet count too, so that the choice of the cluster does not depend on which one
    // answers first.
    const groups = this.groups.filter(
      ({ brokerName, isForeign }) => !isForeign && (wanted === '' || clusterOf(brokerName) === wanted),
    )
    const clusters = [...new Set(groups.map(({ brokerName }) => clusterOf(brokerName)))].sort()
    if (clusters.length > 1) {
      return notLeader(`the name servers list the clusters ${clusters.join(', ')}; select one with rocketMQClusterName`)
    }
    this.#lastHome = groups.find(({ hasLeader }) => hasLeader)?.brokerName ?? last
    return this.#lastHome ?? notLeader(`no leader of ${wanted === '' ? 'any group' : `cluster ${wanted}`} is reachable`)
  }

  /**
   * Asks the groups in turn until one accepts the credentials. Groups that have a leader are asked first, because they
   * respond at once.
   */
  async #verify(principal: Principal, session: ClientSession, protocolRequest?: ProtocolRequest): Promise<Principal> {
    const { own } = this.#deps
    const isReady = (name: string): number => Number(this.#remotes.get(name)?.hasLeader === true)
    const names =
      own === undefined ? [...(await this.brokerNames())].sort((a, b) => isReady(b) - isReady(a)) : [own.brokerName]
    let failure: Error | undefined
    for (const name of names) {
      if (errorCode(failure) === 'BROKER_UNAUTHENTICATED' && isReady(name) === 0) break
      try {
        await callAsync(this.broker(name), sessionOperations.ping, { principal, session, protocolRequest }, {})
        return principal
      } catch (error) {
        failure = errorCode(failure) === 'BROKER_UNAUTHENTICATED' ? failure : toError(error)
      }
    }
    throw failure ?? brokerError('BROKER_NOT_LEADER', 'no broker group is registered with the name servers')
  }

  #retrierOf(name: string): Retrier {
    const leaderTerm = (): number | undefined => this.#remotes.get(name)?.leaderTerm
    const retrier =
      this.#retriers.get(name) ??
      new Retrier({ ...this.#deps, leaderTerm, holdMs: this.#deps.holdMs ?? GATEWAY_HOLD_MS, limits: HELD_MAX })
    this.#retriers.set(name, retrier)
    return retrier
  }

  #connect(brokerName: string): BrokerApi | undefined {
    const group = this.#listed.get(brokerName)
    if (group === undefined || this.#isClosed) return undefined
    const retrier = this.#retrierOf(brokerName)
    const remote = new RemoteBroker({
      ...this.#deps,
      brokerName,
      directAddressesOf: (address) => this.#directory.groups.get(brokerName)?.raftmqDirectAddrs?.get(address),
      onLeader: () => retrier.retry(),
    })
    const broker = retrier.around(remote)
    this.#remotes.set(brokerName, remote)
    this.#brokers.set(brokerName, broker)
    remote.setMembers(group.brokerAddrs.values())
    return broker
  }

  /**
   * The API of a group that no name server has listed yet. The name comes from a client, so nothing is stored for it
   * unless a name server confirms it.
   */
  #unlisted(brokerName: string): BrokerApi {
    return {
      call: (operation, context, request, done) => {
        const proceed = (): void => {
          const broker = this.#brokers.get(brokerName) ?? this.#connect(brokerName)
          if (broker !== undefined) return broker.call(operation, context, request, done)
          done(brokerError('BROKER_NOT_LEADER', `no broker group is named ${JSON.stringify(brokerName.slice(0, 200))}`))
        }
        if (this.#listed.has(brokerName)) proceed()
        else void this.#directory.refreshGroups().then(proceed, proceed)
      },
    }
  }
}

function isSameContent(a: SignedCredentials | undefined, b: SignedCredentials | undefined): boolean {
  return a === undefined || b === undefined ? a === b : a.username === b.username && a.content.equals(b.content)
}
