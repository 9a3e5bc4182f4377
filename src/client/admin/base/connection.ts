/** The connection to name servers and brokers that the administration classes share. */
import * as z from 'zod/mini'
import type { Contract } from '../../../domain/contracts/contract.ts'
import { errorCode } from '../../../lib/errors.ts'
import { string } from '../../../lib/value-types.ts'
import { isRetryTopic, STATIC_BROKER_NAME } from '../../../message/topic-name.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import type { RemotingCommand } from '../../../remoting/command.ts'
import { ALLOW_STALE, isDiagnostic, STALE } from '../../../remoting/stale-reads.ts'
import {
  clusterInfoRequest,
  type Invoke,
  type InvokeOptions,
  operationRequest,
  queryRoute,
  rejection,
  type Request,
  resultOf,
  succeeded,
} from '../../core/broker-client.ts'
import { ClientCore } from '../../core/client-core.ts'
import { clientErrors, noNamesrv, noRoute, responseCodeOf, toClientError } from '../../core/errors.ts'
import { compareText, type MessageQueue } from '../../core/message-queue.ts'
import { checkTopicName } from '../../core/names.ts'
import { resolveAdminOptions, type ClientOptions, type ResolvedClientOptions } from '../../core/options.ts'
import {
  type BrokerGroup,
  homeOf,
  leaderOf,
  parseBrokerGroups,
  readerOf,
  type TopicRoute,
} from '../../core/topic-route.ts'
import { checkString, parseOptions, type Fields } from '../../core/validation.ts'
import { applyToEach } from './apply-to-each.ts'
import { ticketed } from './ticketed.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'

/** Selects broker groups by name or by cluster. An empty selector matches all groups. */
export interface BrokerSelector {
  /** Matches only this broker group. */
  readonly broker?: string | undefined
  /** Matches only the broker groups of this cluster. */
  readonly cluster?: string | undefined
}

/** @internal */
export const selectorFields = {
  broker: z.optional(string),
  cluster: z.optional(string),
} satisfies Fields<BrokerSelector>

const schema = z.strictObject(selectorFields)

/** @throws `CLIENT_OPTION` if the selector is invalid. */
export function checkSelector(owner: string, selector: BrokerSelector): void {
  parseOptions(schema, selector, owner)
}

/** Where a cluster-wide change has taken effect. */
export interface ClusterChange {
  /** The broker groups that have the change. */
  readonly applied: readonly string[]
  /** The groups that were unreachable. The change is stored, and they apply it when they return. */
  readonly pending: readonly string[]
}

/**
 * Connection to name servers and brokers, shared by the administration classes and functions.
 *
 * Every method can throw `CLIENT_NO_NAMESRV`, `CLIENT_NO_LEADER` and `CLIENT_REJECTED`.
 */
export class AdminConnection {
  /**
   * Called when a cluster-wide change is stored but some broker groups have yet to apply it. By default it logs a
   * warning.
   */
  onPending = (change: ClusterChange): void =>
    this.options.log.warn(change, 'some broker groups have yet to apply a change')
  /**
   * If set, statistics and listings survive the loss of a leader. Another member answers from its own, possibly stale
   * state, and this is called with the name of its broker group. A group in which no member answers is left out, and
   * passed with the error. Set it only on a connection whose results are displayed, never on one whose results decide a
   * change.
   */
  onStale: ((brokerName: string, error?: unknown) => void) | undefined
  /**
   * Set by a server that acts for a caller of its own. Once it returns false, no further change is made.
   * @internal
   */
  isWanted = (): boolean => true
  readonly #core: ClientCore
  /** By broker name: the member that last answered in place of the leader. */
  readonly #standIns = new Map<string, string>()

  /**
   * Connections are opened on first use. Given another `AdminConnection`, this one shares them, but has its own
   * `onPending` and `onStale`.
   * @throws `CLIENT_OPTION` if an option is invalid.
   */
  constructor(options: ClientOptions | AdminConnection) {
    this.#core =
      options instanceof AdminConnection ? options.#core : new ClientCore({ options: resolveAdminOptions(options) })
  }

  /** The client options, with defaults applied. */
  get options(): ResolvedClientOptions {
    return this.#core.options
  }

  /** Sends one request to one address and resolves with the response, whatever its code. */
  get invoke(): Invoke {
    return ticketed(this.#core.invoke, this.options.requestTimeoutMs, () => this.isWanted())
  }

  /** Closes all connections. Pending requests fail. */
  close(): void {
    this.#core.close()
  }

  /** Calls {@link close}, for `using` declarations. */
  [Symbol.dispose](): void {
    this.close()
  }

  /** Sends a request to the first reachable name server and returns its successful response. */
  async namesrv(request: Request): Promise<RemotingCommand> {
    const response = await this.#core.invokeNamesrv(request)
    if (response.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
      throw noNamesrv(this.options.namesrv, rejection(response))
    }
    return succeeded(response)
  }

  /**
   * Sends a request to one name server and returns its response, whatever its code.
   * @throws `CLIENT_NO_NAMESRV` if it does not respond.
   */
  async namesrvAt(address: string, request: Request): Promise<RemotingCommand> {
    try {
      // A name server has no tickets, and refuses an administrative request with a field that it does not know.
      return await this.#core.invoke(address, request)
    } catch (error) {
      throw noNamesrv([address], error)
    }
  }

  /**
   * Sends a request to every name server, since they do not replicate, and returns their successful responses.
   * @throws A {@link PartialChangeError} if only some of them succeed.
   */
  allNamesrvs(request: Request): Promise<RemotingCommand[]> {
    return applyToEach(
      this.options.namesrv.map((address) => [address, async () => succeeded(await this.namesrvAt(address, request))]),
    )
  }

  /**
   * Returns a list that name servers build from registrations. If it is empty, all of them are asked, because one that
   * has just started or that no broker uses yet knows nothing.
   * @internal
   */
  async registered<Item>(request: Request, parse: (body: Buffer) => readonly Item[]): Promise<readonly Item[]> {
    const { namesrv } = this.options
    const first = parse((await this.namesrv(request)).body)
    if (first.length > 0 || namesrv.length < 2) return first
    const lists = await Promise.allSettled(
      namesrv.map(async (address) => parse(succeeded(await this.invoke(address, request)).body)),
    )
    return lists.reduce(
      (longest, list) => (list.status === 'fulfilled' && list.value.length > longest.length ? list.value : longest),
      first,
    )
  }

  /** Lists the broker groups, sorted by name. */
  async brokers(): Promise<BrokerGroup[]> {
    const groups = await this.registered(clusterInfoRequest, parseBrokerGroups)
    return groups.toSorted((a, b) => compareText(a.brokerName, b.brokerName))
  }

  /**
   * Lists the broker groups that match a selector.
   * @throws `CLIENT_OPTION` if no group matches.
   */
  async brokersOf({ broker, cluster }: BrokerSelector): Promise<BrokerGroup[]> {
    const groups = (await this.brokers()).filter(
      (group) =>
        (broker === undefined || group.brokerName === broker) && (cluster === undefined || group.cluster === cluster),
    )
    if (groups.length > 0) return groups
    const description =
      broker === undefined ? (cluster === undefined ? 'broker group' : `cluster ${cluster}`) : `broker group ${broker}`
    throw clientErrors.create('CLIENT_OPTION', `no ${description} is registered`)
  }

  /**
   * Returns the broker group with the given name.
   * @throws `CLIENT_OPTION` if it is not registered.
   */
  async brokerOf(broker: string): Promise<BrokerGroup> {
    checkString('broker', broker)
    const [group] = await this.brokersOf({ broker })
    if (group === undefined) throw clientErrors.create('CLIENT_OPTION', `no broker group ${broker} is registered`)
    return group
  }

  /**
   * Returns the topic's route, or undefined if no reachable name server has one. Queries each server in turn because
   * one that has just started has no routes yet.
   * @throws `CLIENT_MESSAGE_ILLEGAL` if the topic name is invalid.
   */
  async route(topic: string): Promise<TopicRoute | undefined> {
    // Brokers name some POP retry topics `%RETRY%group+topic`, which no client may create.
    checkTopicName(typeof topic === 'string' && isRetryTopic(topic) ? topic.replace('+', '_') : topic)
    const { namesrv } = this.options
    let failure: unknown
    let failures = 0
    for (const address of namesrv) {
      try {
        const route = await queryRoute(this.invoke, address, topic)
        if (route !== undefined) return route
      } catch (error) {
        failure = error
        failures += 1
      }
    }
    if (failures === namesrv.length) throw noNamesrv(namesrv, failure)
    return undefined
  }

  /**
   * Returns the topic's route.
   * @throws `CLIENT_NO_ROUTE` if the topic does not exist.
   */
  async requireRoute(topic: string): Promise<TopicRoute> {
    const route = await this.route(topic)
    if (route === undefined) throw noRoute(topic)
    return route
  }

  /**
   * Returns the broker group that serves a queue.
   * @throws `CLIENT_OPTION` if it is not registered.
   */
  async groupOfQueue({ topic, brokerName, queueId }: MessageQueue): Promise<BrokerGroup> {
    const home = brokerName === STATIC_BROKER_NAME ? homeOf(await this.route(topic), queueId) : undefined
    return this.brokerOf(home?.brokerName ?? brokerName)
  }

  /** Sends a request to the leader of a broker group and returns its successful response. */
  leader(group: BrokerGroup, request: Request, options?: InvokeOptions): Promise<RemotingCommand> {
    if (this.onStale === undefined || !isDiagnostic(request.code)) return this.#askLeader(group, request, options)
    return this.#askAnyMember(group, { ...request, header: { [ALLOW_STALE]: true, ...request.header } }, options)
  }

  /**
   * Calls a public operation on the leader of a broker group, which may be given by its name.
   * @internal
   */
  async call<Input extends object, Result>(
    broker: BrokerGroup | string,
    contract: Contract<Input, Result>,
    request: NoInfer<Input>,
    options?: InvokeOptions,
  ): Promise<Result> {
    const group = typeof broker === 'string' ? await this.brokerOf(broker) : broker
    return resultOf(contract, await this.leader(group, operationRequest(contract.name, request), options))
  }

  /**
   * Calls `read` for each group. With `onStale`, the groups that are unavailable are left out, unless all are and
   * `isOptional` is false.
   * @internal
   */
  async fromEach<Result>(
    groups: readonly BrokerGroup[],
    read: (group: BrokerGroup) => Promise<Result>,
    isOptional = false,
  ): Promise<Result[]> {
    const failures = new Map<string, unknown>()
    const results = groups.map((group) =>
      read(group).then(
        (result) => [result],
        (error: unknown) => {
          if (this.onStale === undefined || !isUnavailable(error)) throw error
          failures.set(group.brokerName, error)
          return []
        },
      ),
    )
    const found = (await Promise.all(results)).flatMap((result) => result)
    for (const [brokerName, error] of failures) {
      if (found.length === 0 && !isOptional) throw error
      this.onStale?.(brokerName, error)
    }
    return found
  }

  /**
   * Tries the leader first, unless it has failed before. A stock slave does not mark its responses, so all others count
   * as stale.
   */
  async #askAnyMember(group: BrokerGroup, request: Request, options?: InvokeOptions): Promise<RemotingCommand> {
    const { brokerName, addresses, stableAddress } = group
    const candidates = [this.#standIns.get(brokerName), leaderOf(group), stableAddress, ...addresses.values()]
    let failure: unknown
    for (const address of new Set(candidates.flatMap((one) => one ?? []))) {
      let response: RemotingCommand
      try {
        response = await this.invoke(address, request, options)
        if (response.code === ResponseCode.SERVICE_NOT_AVAILABLE) throw rejection(response)
      } catch (error) {
        if (!isUnavailable(error)) throw error
        failure = error
        continue
      }
      if (address !== leaderOf(group)) this.#standIns.set(brokerName, address)
      if (response.fields.get(STALE) === 'true' || (address !== leaderOf(group) && address !== stableAddress)) {
        this.onStale?.(brokerName)
      }
      return succeeded(response)
    }
    throw failure ?? clientErrors.create('CLIENT_NO_LEADER', `${brokerName} has no member`)
  }

  async #askLeader(group: BrokerGroup, request: Request, options?: InvokeOptions): Promise<RemotingCommand> {
    const { remoting, fallback } = this.#core
    const address = leaderAddress(group)
    // If the leader is unreachable, use a separate connection to the stable address or a follower. The connection for
    // the leader's address also carries requests about that particular node, so it must never lead elsewhere.
    const reachable =
      group.stableAddress === undefined && group.addresses.size === 1
        ? address
        : await remoting.connect(address).then(
            () => address,
            async (error: unknown) => {
              const other = group.stableAddress ?? (await fallback.followerFor(group))
              if (other === undefined) throw toClientError(error)
              return other
            },
          )
    return succeeded(await this.invoke(reachable, request, options))
  }

  /** Sends a request to each group's leader and returns the response bodies, skipping TOPIC_NOT_EXIST responses. */
  async bodies(groups: readonly BrokerGroup[], request: Request): Promise<Buffer[]> {
    const bodies = await this.fromEach(groups, async (group) => {
      try {
        return [(await this.leader(group, request)).body]
      } catch (error) {
        if (responseCodeOf(error) === ResponseCode.TOPIC_NOT_EXIST) return []
        throw error
      }
    })
    return bodies.flat()
  }
}

const UNAVAILABLE_CODES: ReadonlySet<unknown> = new Set([
  'CLIENT_NO_LEADER',
  'CLIENT_CONNECT',
  'CLIENT_CONNECTION_LOST',
  'CLIENT_TIMEOUT',
])

/** @internal */
export const isUnavailable = (error: unknown): boolean =>
  UNAVAILABLE_CODES.has(errorCode(error)) || responseCodeOf(error) === ResponseCode.SERVICE_NOT_AVAILABLE

/** @throws `CLIENT_NO_LEADER` */
export function leaderAddress(group: BrokerGroup): string {
  const address = leaderOf(group)
  if (address !== undefined) return address
  throw clientErrors.create('CLIENT_NO_LEADER', `${group.brokerName} has no leader (brokerId ${LEADER_ID})`)
}

/**
 * The address to read stored messages from (see `readerOf`).
 * @throws `CLIENT_NO_LEADER`
 */
export function readAddress(group: BrokerGroup): string {
  return readerOf(group) ?? leaderAddress(group)
}
