/** One connection's use of the cluster: where its destinations are, its leases and its calls. */
import { randomInt } from 'node:crypto'
import { type BrokerApi, callAsync } from '../../broker/foundation/api/broker-api.ts'
import type { ClientSession, Principal, ProtocolRequest, RequestContext } from '../../broker/foundation/api/context.ts'
import type { Operation, ResultOf } from '../../broker/foundation/api/operation.ts'
import { jmsOperations } from '../../broker/extensions/jms/operations.ts'
import {
  type Settlement,
  TRANSACTION_MESSAGES_MAX,
  type TransactionRequest,
} from '../../broker/extensions/jms/shapes.ts'
import type { SendRequest } from '../../broker/foundation/api/shapes.ts'
import { homeOfSend } from '../../broker/extensions/jms/names.ts'
import { produceOperations } from '../../broker/messaging/produce/operations.ts'
import { type Clock, nextTurn, sleep } from '../../lib/clock.ts'
import type { Arrival } from '../../net/arrivals.ts'
import { Perm } from '../../domain/topic-flags.ts'
import type { ClusterApi } from '../routing/cluster-api.ts'
import { isTemporaryTopic } from '../../message/topic-name.ts'
import { randomId } from './addresses.ts'
import { AmqpError, isTransient } from './errors.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { lruCache } from '../../lib/lru-cache.ts'
import { isMoving } from '../routing/holder-client.ts'

export interface BrokerClientDeps {
  readonly cluster: ClusterApi
  readonly clock: Clock
  readonly principal: Principal
  readonly session: ClientSession
  readonly leaseMs: number
  /** See `LeaseRequest`. */
  readonly identity: { readonly clientId: string; readonly replaces: boolean }
  /** Closes the connection, whose state at a broker is lost or unknown. */
  readonly abort: (error: unknown) => void
}

/** Where a connection sends the messages of a topic. */
export interface SendRoute extends Omit<ResultOf<typeof jmsOperations.openDestination>, 'brokerName'> {
  /** The groups that accept the topic, starting with the one in use. */
  readonly brokers: readonly [string, ...string[]]
  readonly untilMs: number
}

/** A send whose outcome the client has not been told yet. */
interface Sending {
  request: SendRequest
  readonly outcome: PromiseWithResolvers<void>
  /** When a draining group first refused it. */
  refusedMs?: number
  /** The end of its last attempt. Never rejects. */
  attempt?: Promise<void>
}

interface SettlementBatch {
  readonly settlements: Settlement[]
  readonly stored: Promise<void>
  isOpen: boolean
}

/**
 * Stands in for the name of a broker group. It means whichever group holds the JMS state, that is, the client ids and
 * temporary destinations.
 */
export const HOLDER = '@holder'

export const AMQP_REQUEST: ProtocolRequest = { name: 'AMQP', code: -1 }

/** How long a request waits for a leader or for capacity. */
const PATIENCE_MS = 30_000
const SEND_ROUTE_MS = 30_000
const RENEWALS_PER_LEASE = 8
const RETRY_MS = 100

const isDraining = (error: unknown): boolean => errorCode(error) === 'BROKER_DRAINING'

export class BrokerClient {
  readonly lease = randomId()
  /**
   * Chooses the broker group and the queue to which this connection sends. It is random, to spread the connections, and
   * fixed, so that the messages of one connection stay in order.
   */
  readonly seed = randomInt(2 ** 30)
  readonly #deps: BrokerClientDeps
  readonly #leases = new Map<string, Promise<void>>()
  readonly #sendRoutes = lruCache<string, SendRoute>(256)
  readonly #batches = new Map<string, SettlementBatch>()
  /** By topic, in the order of sending. */
  readonly #sending = new Map<string, Set<Sending>>()
  /**
   * By topic: present while the sends that a draining group refused are being repeated in another group. Later sends
   * must wait for it.
   */
  readonly #redirections = new Map<string, Promise<unknown>>()
  readonly #removed = new Set<string>()
  #isRenewing = true
  readonly #context: RequestContext

  constructor(deps: BrokerClientDeps) {
    const { principal, session } = deps
    this.#deps = deps
    this.#context = { principal, session, protocolRequest: AMQP_REQUEST }
  }

  /**
   * Calls an operation. If it is safe to repeat, it is retried through outages and overload for up to 30 s or two lease
   * durations, whichever is longer. A change that could undo a later one needs the `arrival` of its frame.
   */
  request<Request, Result>(
    broker: string,
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
    arrival?: Arrival,
  ): Promise<Result> {
    return callAsync(this.#api(broker), operation, this.#patientContext(broker, arrival), request)
  }

  /** Like `request`, but waits only through an election, not through an overload or a longer outage. */
  call<Request, Result>(
    broker: string,
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
  ): Promise<Result> {
    return callAsync(this.#api(broker), operation, this.#context, request)
  }

  /** The groups of the cluster that serve clients. */
  async brokerNames(): Promise<string[]> {
    const groups = await this.#deps.cluster.groupStates()
    return groups.flatMap(({ name, state }) => (state === 'active' || state === 'draining' ? [name] : []))
  }

  /** Finds the groups that have been removed from the cluster, and gives up the leases in them. Never rejects. */
  async findRemoved(): Promise<void> {
    const groups = await this.#deps.cluster.groupStates().catch(() => [])
    for (const { name, state } of groups) {
      this.#removed.delete(name)
      if (state !== 'removed') continue
      this.#removed.add(name)
      this.#leases.delete(name)
    }
  }

  /** As of the last `findRemoved`. A cached route may still list such a group. */
  isRemoved(broker: string): boolean {
    return this.#removed.has(broker)
  }

  /**
   * The groups that have the topic with this permission. If no group has the topic, it is created in the group that
   * holds the JMS state. Most destinations of a transaction are then in one group.
   */
  async brokersOf(topic: string, permission: number): Promise<[string, ...string[]]> {
    const { cluster } = this.#deps
    if (isTemporaryTopic(topic)) return [HOLDER]
    const route = await cluster.whenAvailable(this.#patientContext(HOLDER), () => cluster.route(topic))
    if (route === undefined) {
      const request = { topic, toSend: permission === Perm.write, atHolder: true }
      return [(await this.request(HOLDER, jmsOperations.openDestination, request)).brokerName]
    }
    await this.findRemoved()
    const permitted = route.queueDatas.filter(
      ({ brokerName, perm }) => (perm & permission) !== 0 && !this.isRemoved(brokerName),
    )
    const [first, ...rest] = permitted.map(({ brokerName }) => brokerName).sort()
    if (first !== undefined) return [first, ...rest]
    throw new AmqpError('not-allowed', `topic ${topic} is not ${permission === Perm.read ? 'readable' : 'writable'}`)
  }

  cachedSendRoute(topic: string): SendRoute | undefined {
    const sendRoute = this.#redirections.has(topic) ? undefined : this.#sendRoutes.get(topic)
    return sendRoute !== undefined && this.#deps.clock.monotonicMs() < sendRoute.untilMs ? sendRoute : undefined
  }

  /** Creates the topic if necessary, and checks the permission to send to it. */
  async place(topic: string): Promise<SendRoute> {
    const sendRoute = this.#redirections.has(topic) ? undefined : await this.#place(topic)
    if (sendRoute !== undefined && !this.#redirections.has(topic)) return sendRoute
    await this.#redirections.get(topic)
    return this.cachedSendRoute(topic) ?? this.place(topic)
  }

  /**
   * Resolves when the message is as durable as after `SEND_OK`. If the broker group has begun to drain, the message is
   * sent to another group, and the order of sends is kept.
   */
  send(sendRoute: SendRoute, request: SendRequest): Promise<void> {
    const sending: Sending = { request, outcome: Promise.withResolvers() }
    this.#sending.getOrInsertComputed(request.topic, () => new Set()).add(sending)
    this.#attempt(sendRoute, sending)
    return sending.outcome.promise
  }

  /**
   * Commits a transaction in the group that has the messages which it acknowledges (`brokers`). Without
   * acknowledgements, it commits in a group that takes its sends.
   * @throws `not-allowed` if the acknowledgements are in several groups.
   */
  async commit(transaction: TransactionRequest, brokers: ReadonlySet<string>, sendRoutes: Map<string, SendRoute>) {
    const { cluster, clock } = this.#deps
    for (const startMs = clock.monotonicMs(); ; await sleep(clock, RETRY_MS)) {
      const names = new Set([...brokers].map((name) => (name === HOLDER ? cluster.holder('jms').brokerName : name)))
      if (names.size > 1) {
        throw new AmqpError(
          'not-allowed',
          `a transaction must acknowledge messages of one broker group, not ${[...names].join(', ')}`,
        )
      }
      const routes = [...sendRoutes]
        .filter(([topic]) => !isTemporaryTopic(topic))
        .map(([topic, { brokers: brokerNames, writeQueueNums: queueCount }]) => ({ topic, brokerNames, queueCount }))
      const common = routes[0]?.brokerNames.find((name) =>
        routes.every(({ brokerNames }) => brokerNames.includes(name)),
      )
      const broker =
        [...brokers].find((name) => name !== HOLDER) ?? [...brokers][0] ?? common ?? routes[0]?.brokerNames[0] ?? HOLDER
      try {
        await this.openLease(broker)
        return await this.request(broker, jmsOperations.commitTransaction, {
          ...transaction,
          routes,
          atHolder: broker === HOLDER,
        })
      } catch (error) {
        const isRefused = isDraining(error) || isMoving(error)
        if (!isRefused || !this.#isPatient(startMs)) throw error
        if (isDraining(error)) for (const { topic } of routes) sendRoutes.set(topic, await this.#place(topic))
      }
    }
  }

  /** Opens this connection's lease in a group, unless it is open, and keeps renewing it. */
  async openLease(broker: string): Promise<void> {
    let opening = this.#leases.get(broker)
    if (opening === undefined) {
      const { identity, leaseMs: durationMs } = this.#deps
      const opened = this.request(broker, jmsOperations.openLease, {
        lease: this.lease,
        durationMs,
        waitedMs: 0,
        atHolder: broker === HOLDER,
        ...identity,
      })
      opening = opened.then(() => this.#keepRenewing(broker))
      this.#leases.set(broker, opening)
      opening.catch(() => this.#leases.delete(broker))
    }
    await opening
  }

  /** Resolves when the outcome is stored, or the connection has been aborted. Each group has one batch in flight. */
  settle(broker: string, settlement: Settlement): Promise<void> {
    let batch = this.#batches.get(broker)
    if (batch?.isOpen !== true || batch.settlements.length >= TRANSACTION_MESSAGES_MAX) {
      const previous = batch?.stored ?? nextTurn(this.#deps.clock)
      const next: SettlementBatch = {
        settlements: [],
        isOpen: true,
        stored: previous.then(() => {
          next.isOpen = false
          return this.request(broker, jmsOperations.settleDeliveries, { settlements: next.settlements }).catch(
            this.#deps.abort,
          )
        }),
      }
      batch = next
      this.#batches.set(broker, batch)
    }
    batch.settlements.push(settlement)
    return batch.stored
  }

  /** Resolves when every outcome so far is stored. */
  async settled(broker: string): Promise<void> {
    await this.#batches.get(broker)?.stored
  }

  stopRenewing(): void {
    this.#isRenewing = false
  }

  /** Never rejects: a lease that cannot be closed expires. */
  async close(): Promise<void> {
    this.stopRenewing()
    const { brokerName: holder = '' } = this.#deps.cluster.holder('jms')
    const close = async (broker: string): Promise<void> => {
      await this.#leases.get(broker)
      await this.request(broker, jmsOperations.closeLease, { lease: this.lease, atHolder: broker === HOLDER })
    }
    // The holder's group may be known under two names, `HOLDER` and its own, which share one lease. Wait for the
    // settlements sent under both, so that closing the lease does not overtake any.
    await Promise.all([HOLDER, holder].map((broker) => this.settled(broker)))
    const atHolder = this.#leases.has(HOLDER) ? close(HOLDER).catch(() => undefined) : undefined
    if (this.#leases.keys().some((broker) => broker !== HOLDER && broker !== holder)) await this.findRemoved()
    const others = [...this.#leases.keys()].filter((broker) => broker !== HOLDER)
    await Promise.allSettled(
      others.map(async (broker) => {
        await (broker === holder ? atHolder : this.settled(broker))
        await close(broker)
      }),
    )
    await atHolder
  }

  #api(broker: string): BrokerApi {
    const { cluster } = this.#deps
    return broker === HOLDER ? cluster.holder('jms') : cluster.broker(broker)
  }

  #patientContext(broker: string, arrival?: Arrival): RequestContext {
    const { session, leaseMs } = this.#deps
    const isWanted = (): boolean => !session.closed && !this.isRemoved(broker)
    return { patience: { ms: Math.max(PATIENCE_MS, 2 * leaseMs), isWanted }, arrival, ...this.#context }
  }

  #isPatient(sinceMs: number): boolean {
    return !this.#deps.session.closed && this.#deps.clock.monotonicMs() - sinceMs < PATIENCE_MS
  }

  async #place(topic: string): Promise<SendRoute> {
    const all = await this.brokersOf(topic, Perm.write)
    const broker = all[this.seed % all.length] ?? all[0]
    const opened = await this.request(broker, jmsOperations.openDestination, { topic, toSend: true })
    const brokers = [broker, ...all.filter((other) => other !== broker)] as const
    const sendRoute = { brokers, untilMs: this.#deps.clock.monotonicMs() + SEND_ROUTE_MS, ...opened }
    this.#sendRoutes.set(topic, sendRoute)
    return sendRoute
  }

  #attempt({ brokers }: SendRoute, sending: Sending): void {
    const home = homeOfSend(sending.request, brokers)
    if (home !== undefined) sending.request = { ...sending.request, queueId: 0 }
    const broker = home ?? brokers[0]
    const { topic } = sending.request
    sending.attempt = this.request(broker, produceOperations.send, sending.request).then(
      ({ status }) =>
        this.#end(
          sending,
          status === 'stored'
            ? undefined
            : new AmqpError('internal-error', 'the message is stored, but no slave confirmed it'),
        ),
      (error: unknown) => {
        if (!isDraining(error) || !this.#isPatient((sending.refusedMs ??= this.#deps.clock.monotonicMs()))) {
          return this.#end(sending, toError(error))
        }
        if (!this.#redirections.has(topic)) this.#redirections.set(topic, this.#redirect(topic, broker, toError(error)))
      },
    )
  }

  #end(sending: Sending, error: Error | undefined): void {
    const { topic } = sending.request
    const all = this.#sending.get(topic)
    if (all?.delete(sending) === true && all.size === 0) this.#sending.delete(topic)
    if (error === undefined) sending.outcome.resolve()
    else {
      this.#sendRoutes.delete(topic)
      sending.outcome.reject(error)
    }
  }

  /** Waits for the outcome of every send to the topic, and repeats those that were refused. Never rejects. */
  async #redirect(topic: string, from: string, refusal: Error): Promise<void> {
    const { clock } = this.#deps
    const pending = (): Sending[] => [...(this.#sending.get(topic) ?? [])]
    await Promise.all(pending().map(async ({ attempt }) => attempt))
    let placed: SendRoute | Error = refusal
    for (const startMs = clock.monotonicMs(); this.#isPatient(startMs); await sleep(clock, RETRY_MS)) {
      const next = await this.#place(topic).catch(toError)
      // The route may show the draining group as read-only before it shows the group that takes over.
      if (next instanceof AmqpError) continue
      // The route still leads to the group that refused, so it is stale or the drain was cancelled. Pause before
      // sending there again.
      if (!(next instanceof Error) && next.brokers[0] === from) await sleep(clock, RETRY_MS)
      placed = next
      break
    }
    this.#redirections.delete(topic)
    for (const sending of pending()) {
      if (placed instanceof Error) {
        this.#end(sending, placed)
        continue
      }
      sending.request = { ...sending.request, queueId: sending.request.queueId % (placed.writeQueueNums || 1) }
      this.#attempt(placed, sending)
    }
  }

  #keepRenewing(broker: string): void {
    const { clock, leaseMs, session, abort } = this.#deps
    let renewedMs = clock.monotonicMs()
    let isInFlight = false
    const renew = async (): Promise<void> => {
      isInFlight = true
      try {
        await this.call(broker, jmsOperations.renewLease, { lease: this.lease, atHolder: broker === HOLDER })
        renewedMs = clock.monotonicMs()
      } catch (error) {
        // After two lease durations without a renewal, assume that the lease has ended, on a leader that this node
        // cannot reach.
        const isLost = !isTransient(error) || clock.monotonicMs() - renewedMs > 2 * leaseMs
        await this.findRemoved()
        if (isLost && this.#isRenewing && !this.isRemoved(broker)) abort(error)
      }
      isInFlight = false
    }
    const timer = clock.every(leaseMs / RENEWALS_PER_LEASE, () => {
      if (session.closed || !this.#isRenewing || this.isRemoved(broker)) timer.cancel()
      else if (!isInFlight) void renew()
    })
  }
}
