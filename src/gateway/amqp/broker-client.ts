/** One connection's use of the cluster: where its destinations are, its leases and its calls. */
import { randomInt } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { callAsync } from '../../broker/api/broker-api.ts'
import type { ClientSession, Principal, ProtocolRequest, RequestContext } from '../../broker/api/context.ts'
import type { Operation, ResultOf } from '../../broker/api/operation.ts'
import { jmsOperations } from '../../broker/jms/operations.ts'
import { type Settlement, TRANSACTION_MESSAGES_MAX } from '../../broker/jms/shapes.ts'
import type { SendRequest } from '../../broker/api/shapes.ts'
import { brokerError } from '../../broker/common/errors.ts'
import { isTemporaryTopic } from '../../broker/jms/names.ts'
import { produceOperations } from '../../broker/produce/operations.ts'
import { type Clock, nextTurn } from '../../lib/clock.ts'
import { Perm } from '../../lib/topic-flags.ts'
import type { ClusterApi } from '../routing/cluster-api.ts'
import { randomId } from './addresses.ts'
import { AmqpError, isTransient } from './errors.ts'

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
export interface Placement extends ResultOf<typeof jmsOperations.openDestination> {
  /** The groups that accept the topic, starting with the one in use. */
  readonly brokers: readonly [string, ...string[]]
  readonly untilMs: number
}

interface SettlementBatch {
  readonly settlements: Settlement[]
  readonly stored: Promise<void>
  isOpen: boolean
}

export const AMQP_REQUEST: ProtocolRequest = { name: 'AMQP', code: -1 }

/** How long a request waits for a leader or for capacity. */
const PATIENCE_MS = 30_000
const PLACEMENT_MS = 30_000
const RENEWALS_PER_LEASE = 8

export class BrokerClient {
  readonly lease = randomId()
  /** Spreads connections over groups and queues. Each keeps to one, so its messages stay in order. */
  readonly seed = randomInt(2 ** 30)
  readonly #deps: BrokerClientDeps
  readonly #leases = new Map<string, Promise<void>>()
  readonly #placements = new LRUCache<string, Placement>({ maxSize: 256, sizeCalculation: () => 1 })
  readonly #batches = new Map<string, SettlementBatch>()
  #isRenewing = true
  /** Calls with this context wait for a leader or for capacity, for longer than a lease lasts. */
  readonly #context: RequestContext

  constructor(deps: BrokerClientDeps) {
    const { principal, session, leaseMs } = deps
    const patience = { ms: Math.max(PATIENCE_MS, 2 * leaseMs), isWanted: () => !session.closed }
    this.#deps = deps
    this.#context = { principal, session, patience, protocolRequest: AMQP_REQUEST }
  }

  /** Calls an operation, and repeats it through outages and overload if that is safe. */
  request<Request, Result>(
    broker: string,
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
  ): Promise<Result> {
    return callAsync(this.#deps.cluster.broker(broker), operation, this.#context, request)
  }

  /** Like `request`, but waits only through an election, not through an overload or a longer outage. */
  call<Request, Result>(
    broker: string,
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
  ): Promise<Result> {
    return callAsync(this.#deps.cluster.broker(broker), operation, { ...this.#context, patience: undefined }, request)
  }

  /** Sorted. */
  brokerNames(): Promise<readonly [string, ...string[]]> {
    const { cluster } = this.#deps
    return cluster.whenAvailable(this.#context, async () => {
      const [first, ...rest] = await cluster.brokerNames()
      if (first === undefined) throw brokerError('BROKER_NOT_LEADER', 'no broker group is registered')
      return [first, ...rest]
    })
  }

  /** Destinations are created in the first group, so that a transaction can span them. */
  async home(): Promise<string> {
    return (await this.brokerNames())[0]
  }

  /** The groups that have the topic with this permission, or the home group if none has the topic. */
  async brokersOf(topic: string, permission: number): Promise<[string, ...string[]]> {
    const { cluster } = this.#deps
    const route = isTemporaryTopic(topic)
      ? undefined
      : await cluster.whenAvailable(this.#context, () => cluster.route(topic))
    if (route === undefined) return [await this.home()]
    const permitted = route.queueDatas.filter(({ perm }) => (perm & permission) !== 0)
    const [first, ...rest] = permitted.map(({ brokerName }) => brokerName).sort()
    if (first !== undefined) return [first, ...rest]
    throw new AmqpError('not-allowed', `topic ${topic} is not ${permission === Perm.read ? 'readable' : 'writable'}`)
  }

  cachedPlacement(topic: string): Placement | undefined {
    const placement = this.#placements.get(topic)
    return placement !== undefined && this.#deps.clock.monotonicMs() < placement.untilMs ? placement : undefined
  }

  /** Creates the topic if necessary, and checks the permission to send to it. */
  async place(topic: string): Promise<Placement> {
    const all = await this.brokersOf(topic, Perm.write)
    const broker = all[this.seed % all.length] ?? all[0]
    const opened = await this.request(broker, jmsOperations.openDestination, { topic, toSend: true })
    const brokers = [broker, ...all.filter((other) => other !== broker)] as const
    const placement = { brokers, untilMs: this.#deps.clock.monotonicMs() + PLACEMENT_MS, ...opened }
    this.#placements.set(topic, placement)
    return placement
  }

  /** Resolves when the message is as durable as after `SEND_OK`. */
  async send(broker: string, request: SendRequest): Promise<void> {
    try {
      const { status } = await this.request(broker, produceOperations.send, request)
      if (status !== 'stored') throw new AmqpError('internal-error', 'the message is stored, but no slave confirmed it')
    } catch (error) {
      this.#placements.delete(request.topic)
      throw error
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
        ...identity,
      })
      this.#leases.set(broker, (opening = opened.then(() => this.#keepRenewing(broker))))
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
      this.#batches.set(broker, (batch = next))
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
    await Promise.allSettled(
      Array.from(this.#leases, async ([broker, opening]) => {
        await opening
        await this.settled(broker)
        await this.request(broker, jmsOperations.closeLease, { lease: this.lease })
      }),
    )
  }

  #keepRenewing(broker: string): void {
    const { clock, leaseMs, session, abort } = this.#deps
    let renewedMs = clock.monotonicMs()
    let isInFlight = false
    const renew = async (): Promise<void> => {
      isInFlight = true
      try {
        await this.call(broker, jmsOperations.renewLease, { lease: this.lease })
        renewedMs = clock.monotonicMs()
      } catch (error) {
        // After two lease durations without a renewal, assume that a leader that this node cannot reach has ended the lease.
        const isLost = !isTransient(error) || clock.monotonicMs() - renewedMs > 2 * leaseMs
        if (isLost && this.#isRenewing) abort(error)
      }
      isInFlight = false
    }
    const timer = clock.every(leaseMs / RENEWALS_PER_LEASE, () => {
      if (session.closed || !this.#isRenewing) timer.cancel()
      else if (!isInFlight) void renew()
    })
  }
}
