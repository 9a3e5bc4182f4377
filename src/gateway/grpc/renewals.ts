/**
 * Keeps the messages of push consumers invisible while they are processed (RocketMQ DefaultReceiptHandleManager). The
 * consumer keeps using the receipt that it was given, which other gateways accept too
 * (`broker/messaging/pop/renewals.ts`).
 */
import type { ClientSession, RequestContext } from '../../broker/foundation/api/context.ts'
import { liteOperations } from '../../broker/extensions/lite/operations.ts'
import { popOperations } from '../../broker/messaging/pop/operations.ts'
import { sessionOperations } from '../../broker/foundation/sessions/operations.ts'
import type { Timer } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { BudgetedMap } from '../../broker/foundation/limits/budgeted-map.ts'
import { ownerOf } from '../../broker/foundation/limits/owner.ts'
import type { Client } from './clients.ts'
import type { CallContext, HandlerDeps } from './context.ts'
import { callBroker } from './broker-calls.ts'
import { ackRequest, type InFlight, liteReceiptOf, type ReceiptHandle } from './handles.ts'
import { isUnavailable } from './metadata.ts'
import { StatusError } from './status.ts'

type Consumer = ClientSession & Pick<Client, 'isConnected' | 'hasStopped'>

interface Renewal {
  readonly client: Consumer
  message: InFlight
  readonly context: RequestContext
  readonly clientId: string
  readonly sinceMs: number
  dueMs: number
  /** The renewal in flight. It never rejects. */
  pending?: Promise<void> | undefined
}

const SCAN_MS = 1_000
/** The memory charged per renewed message. Beyond its budget, an owner's oldest messages are no longer renewed. */
const MESSAGE_BYTES = 512
/** How soon a message is redelivered when its consumer has gone. */
const RELEASE_MS = 1_000

export async function changeInvisibility(
  deps: HandlerDeps,
  context: RequestContext,
  message: InFlight,
  invisibleMs: number,
  flags: { readonly isUncounted?: boolean; readonly isRenewal?: boolean },
): Promise<ReceiptHandle> {
  const { handle } = message
  const lite = liteReceiptOf(message)
  if (lite !== undefined) {
    const request = { invisibleMs, ...flags, includesLater: flags.isUncounted, ...lite }
    const changed = await callBroker(deps, [handle.brokerName, liteOperations.changeLiteInvisibility], context, request)
    if (!changed.isInFlight) throw new StatusError('INVALID_RECEIPT_HANDLE', 'the message is no longer in flight')
    return { ...handle, invisibleMs: changed.invisibleMs }
  }
  const request = { invisibleMs, ...flags, ...ackRequest(message) }
  return {
    ...handle,
    ...(await callBroker(deps, [handle.brokerName, popOperations.changeInvisibility], context, request)),
  }
}

/**
 * Renews a message that a push consumer received through another gateway and is still processing. Returns whether the
 * broker confirms that this delivery is in flight. With an `invisibleMs` of 0, only asks whether it is still invisible.
 */
export async function takeOver(
  deps: HandlerDeps,
  context: RequestContext,
  message: InFlight,
  invisibleMs: number,
): Promise<boolean> {
  const { brokerName } = message.handle
  const lite = liteReceiptOf(message)
  if (lite !== undefined) {
    const request = { invisibleMs, isRenewal: true, includesLater: true, ...lite }
    return (await callBroker(deps, [brokerName, liteOperations.changeLiteInvisibility], context, request)).isInFlight
  }
  try {
    const request = { invisibleMs, isTakeover: true, ...ackRequest(message) }
    await callBroker(deps, [brokerName, popOperations.changeInvisibility], context, request)
    return true
  } catch (error) {
    if (errorCode(error) === 'BROKER_NO_MESSAGE') return false
    throw error
  }
}

/** Returns a message that no consumer is processing. If that fails, its invisibility expires as usual. */
export function release(deps: HandlerDeps, context: RequestContext, message: InFlight, isUncounted: boolean): void {
  changeInvisibility(deps, context, message, RELEASE_MS, { isUncounted }).catch(() => undefined)
}

export class Renewals {
  readonly #deps: HandlerDeps
  /** By user, group, topic and original receipt handle. */
  readonly #renewals: BudgetedMap<Renewal>
  readonly #timer: Timer

  constructor(deps: HandlerDeps) {
    this.#deps = deps
    this.#renewals = new BudgetedMap(deps.budgets.grpcRenewals)
    this.#timer = deps.clock.every(SCAN_MS, () => this.#scan())
  }

  get size(): number {
    return this.#renewals.size
  }

  /** Renews the message until `take` is called for it, or `client` closes. Returns its key for `has` and `delete`. */
  add({ principal, clientId }: CallContext, client: Consumer, message: InFlight, receiptHandle: string): string {
    const context = { principal, session: client }
    const sinceMs = this.#deps.clock.monotonicMs()
    const renewal = { client, message, context, clientId, sinceMs, dueMs: this.#nextDueMs() }
    const key = keyOf(context, message, receiptHandle)
    this.#renewals.set(key, renewal, ownerOf(context), MESSAGE_BYTES + key.length)
    return key
  }

  has(key: string): boolean {
    return this.#renewals.get(key) !== undefined
  }

  delete(key: string): void {
    this.#renewals.delete(key)
  }

  /**
   * Stops renewing a message and returns its current receipt, as a promise if a renewal is in flight. Undefined if it
   * is not being renewed.
   */
  take(context: RequestContext, subscription: Subscription, receiptHandle: string) {
    const key = keyOf(context, subscription, receiptHandle)
    const renewal = this.#renewals.get(key)
    if (renewal === undefined) return undefined
    // Keep the entry until `forget`: if the request fails, the consumer retries it with the original receipt.
    renewal.dueMs = Infinity
    const taken = () => ({ handle: renewal.message.handle, forget: () => this.#renewals.delete(key) })
    return renewal.pending?.then(taken) ?? taken()
  }

  /** Messages are not released: their consumers can acknowledge them through another gateway. */
  close(): void {
    this.#timer.cancel()
    this.#renewals.clear()
  }

  /**
   * When the next renewal is due: 10 s before the message would reappear, which leaves time for an election, but not
   * before half of the invisible time has passed.
   */
  #nextDueMs(): number {
    const { clock, options } = this.#deps
    const invisibleMs = options.defaultInvisibleTimeMills
    return clock.monotonicMs() + Math.max(invisibleMs / 2, invisibleMs - 10_000)
  }

  #scan(): void {
    const { clock, options } = this.#deps
    const nowMs = clock.monotonicMs()
    const sequences = new Map<ClientSession, Set<string>>()
    const moves = new Map<string, Promise<boolean>>()
    for (const [key, renewal] of this.#renewals) {
      const { client, context, message, sinceMs, dueMs } = renewal
      const { ordered } = message.handle.receipt
      // A handler may outlast its connection. Only a consumer that has stopped gives up an ordered message early.
      const isLost = client.closed && dueMs !== Infinity && (client.hasStopped || !ordered)
      // A push consumer caches up to 1,024 messages, and only the oldest is sure to have reached its application. The
      // redelivery of the others does not count as a retry.
      const isPrefetched = isLost && !isFirst(sequences, renewal)
      if (renewal.pending !== undefined) continue
      if (client.closed || nowMs - sinceMs >= options.renewMaxTimeMillis) {
        this.#renewals.delete(key)
        if (!isLost) continue
        const giveUp = (): void => release(this.#deps, context, message, isPrefetched)
        if (ordered) giveUp()
        else void this.#hasMoved(moves, renewal).then((hasMoved) => hasMoved || giveUp())
      } else if (nowMs >= dueMs && (client.isConnected || !ordered)) renewal.pending = this.#renew(key, renewal)
    }
  }

  /**
   * Whether the consumer is still in its group, through another gateway. It may
   * then be processing the message, and can acknowledge it there. `asked` holds the answers of one scan. Never rejects.
   */
  #hasMoved(asked: Map<string, Promise<boolean>>, { context, clientId, message }: Renewal): Promise<boolean> {
    const { group, handle } = message
    const key = `${handle.brokerName} ${group} ${clientId}`
    const answer =
      asked.get(key) ??
      callBroker(this.#deps, [handle.brokerName, sessionOperations.listConsumerIds], context, { group }).then(
        (ids) => ids.includes(clientId),
        // If the request fails because the group has no consumers, this one has not moved. If the leader is
        // unreachable, assume that it has: a gateway that is cut off has probably lost its consumers to another.
        isUnavailable,
      )
    asked.set(key, answer)
    return answer
  }

  async #renew(key: string, renewal: Renewal): Promise<void> {
    const { context, message } = renewal
    try {
      const handle = await changeInvisibility(
        this.#deps,
        context,
        message,
        this.#deps.options.defaultInvisibleTimeMills,
        { isRenewal: true },
      )
      renewal.message = { ...message, handle }
      if (renewal.dueMs !== Infinity) renewal.dueMs = this.#nextDueMs()
    } catch (error) {
      if (!isUnavailable(error)) this.#renewals.delete(key)
    }
    renewal.pending = undefined
  }
}

/**
 * Whether this is the consumer's first message in `seen` from its FIFO queue or, if it is unordered, from its topic.
 * Adds it to `seen`.
 */
function isFirst(seen: Map<ClientSession, Set<string>>, { context, message: { topic, handle } }: Renewal): boolean {
  const queue = handle.receipt.ordered
    ? `${handle.brokerName} ${handle.liteTopic ?? handle.queueId} ${handle.retry}`
    : ''
  const sequences = seen.getOrInsertComputed(context.session, () => new Set())
  const { size } = sequences
  return sequences.add(`${topic} ${queue}`).size > size
}

type Subscription = Pick<InFlight, 'topic' | 'group'>

const keyOf = ({ principal }: RequestContext, { topic, group }: Subscription, receiptHandle: string): string =>
  `${group} ${topic} ${receiptHandle} ${principal.username}`
