/** One connection's use of the cluster: where its destinations are, its leases, and its calls with their retries. */
import { randomInt } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { callAsync } from '../../broker/api/broker-api.ts'
import type { ClientSession, Principal, ProtocolRequest } from '../../broker/api/context.ts'
import { type Settlement, TRANSACTION_MESSAGES_MAX } from '../../broker/api/destination-shapes.ts'
import type { OperationName, RequestOf, ResultOf } from '../../broker/api/operations.ts'
import type { SendRequest } from '../../broker/api/shapes.ts'
import { brokerError } from '../../broker/common/errors.ts'
import { isTemporaryTopic } from '../../broker/jms/names.ts'
import { type Clock, nextTurn, sleep } from '../../lib/clock.ts'
import { type Deferred, deferred } from '../../lib/deferred.ts'
import { errorCode } from '../../lib/errors.ts'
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
export interface Placement extends ResultOf<'openDestination'> {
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
const RETRY_MS = 100
const PLACEMENT_MS = 30_000
const RENEWALS_PER_LEASE = 8

const isNotStored = (error: unknown): boolean => isTransient(error) && errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN'

export class BrokerClient {
  readonly lease = randomId()
  /** Spreads connections over groups and queues. Each keeps to one, so its messages stay in order. */
  readonly seed = randomInt(2 ** 30)
  readonly #deps: BrokerClientDeps
  readonly #leases = new Map<string, Promise<void>>()
  readonly #placements = new LRUCache<string, Placement>({ maxSize: 256, sizeCalculation: () => 1 })
  readonly #batches = new Map<string, SettlementBatch>()
  #isRenewing = true
  /** Resolves when every send so far has ended. */
  #sends: Promise<unknown> = Promise.resolve()
  /** Present while sends that were rejected are being repeated. */
  #repeating: { count: number; readonly ended: Deferred<void> } | undefined

  constructor(deps: BrokerClientDeps) {
    this.#deps = deps
  }

  call<Name extends OperationName>(
    broker: string,
    operation: Name,
    request: RequestOf<Name>,
    deadlineMs?: number,
  ): Promise<ResultOf<Name>> {
    const { cluster, principal, session } = this.#deps
    const context = { principal, session, deadlineMs, protocolRequest: AMQP_REQUEST }
    return callAsync(cluster.broker(broker), operation, context, request)
  }

  /** Calls an idempotent operation until it has an answer. */
  request<Name extends OperationName>(broker: string, operation: Name, request: RequestOf<Name>) {
    return this.persist(() => this.call(broker, operation, request))
  }

  /** Repeats `attempt` while it fails for a transient reason, for long enough to outlast a lease. */
  async persist<T>(attempt: (waitedMs: number) => Promise<T>, isRetried = isTransient): Promise<T> {
    const { clock, session, leaseMs } = this.#deps
    const startMs = clock.monotonicMs()
    for (;;) {
      const waitedMs = Math.floor(clock.monotonicMs() - startMs)
      try {
        return await attempt(waitedMs)
      } catch (error) {
        const isOver = session.closed || clock.monotonicMs() - startMs > Math.max(PATIENCE_MS, 2 * leaseMs)
        if (isOver || !isRetried(error)) throw error
      }
      await sleep(clock, RETRY_MS)
    }
  }

  /** Destinations are created in the first group, so that a transaction can span them. */
  home(): Promise<string> {
    return this.persist(async () => {
      const [first] = await this.#deps.cluster.brokerNames()
      if (first === undefined) throw brokerError('BROKER_NOT_LEADER', 'no broker group is registered')
      return first
    })
  }

  /** The groups that have the topic with this permission, or the home group if none has the topic. */
  async brokersOf(topic: string, permission: number): Promise<[string, ...string[]]> {
    const { cluster } = this.#deps
    const route = isTemporaryTopic(topic) ? undefined : await this.persist(() => cluster.route(topic))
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
    const opened = await this.request(broker, 'openDestination', { topic, toSend: true })
    const brokers = [broker, ...all.filter((other) => other !== broker)] as const
    const placement = { brokers, untilMs: this.#deps.clock.monotonicMs() + PLACEMENT_MS, ...opened }
    this.#placements.set(topic, placement)
    return placement
  }

  /** Resolves when the message is as durable as after `SEND_OK`. The cluster repeats it through an election. */
  send(broker: string, request: SendRequest): Promise<void> {
    const earlier = this.#sends
    const sent = this.#send(broker, request, earlier)
    this.#sends = sent.then(
      () => earlier,
      () => earlier,
    )
    return sent
  }

  /** Sends that a quota or an overload has rejected are repeated in their order, and later ones wait for them. */
  async #send(broker: string, request: SendRequest, earlier: Promise<unknown>): Promise<void> {
    const attempt = (deadlineMs: number) => this.call(broker, 'send', request, deadlineMs)
    const nextDeadlineMs = (): number => this.#deps.clock.monotonicMs() + PATIENCE_MS
    if (this.#repeating !== undefined) await this.#repeating.ended.promise
    const firstDeadlineMs = nextDeadlineMs()
    try {
      const { status } = await attempt(firstDeadlineMs).catch(async (error: unknown) => {
        if (!isNotStored(error)) throw error
        const repeating = (this.#repeating ??= { count: 0, ended: deferred() })
        repeating.count++
        try {
          await earlier
          // The wait for earlier sends counts only while no leader accepts any.
          const deadlineMs = errorCode(error) === 'BROKER_BUSY' ? nextDeadlineMs() : firstDeadlineMs
          if (this.#deps.clock.monotonicMs() >= deadlineMs || this.#deps.session.closed) throw error
          return await this.persist(() => attempt(deadlineMs), isNotStored)
        } finally {
          if (--repeating.count === 0) {
            this.#repeating = undefined
            repeating.ended.resolve()
          }
        }
      })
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
      const request = { lease: this.lease, durationMs, ...identity }
      const open = (waitedMs: number) => this.call(broker, 'openLease', { waitedMs, ...request })
      this.#leases.set(broker, (opening = this.persist(open).then(() => this.#keepRenewing(broker))))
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
          return this.request(broker, 'settleDeliveries', { settlements: next.settlements }).catch(this.#deps.abort)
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
        await this.request(broker, 'closeLease', { lease: this.lease })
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
        await this.call(broker, 'renewLease', { lease: this.lease })
        renewedMs = clock.monotonicMs()
      } catch (error) {
        // By now a majority that this node cannot reach has ended the lease.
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
