/**
 * Reports to the broker groups which FIFO push consumers are connected to this gateway, and which responses have
 * reached them. A broker group renews the messages that those consumers hold, whichever gateway delivered them
 * (`broker/messaging/pop/recipients.ts`).
 */
import { hash, randomUUID } from 'node:crypto'
import { ROWS_MAX } from '../../broker/foundation/api/fields.ts'
import type { PopRecipient } from '../../broker/foundation/api/shapes.ts'
import { popOperations } from '../../broker/messaging/pop/operations.ts'
import { sleep, type Timer } from '../../lib/clock.ts'
import { gatewayContext } from '../routing/holder-client.ts'
import type { Session } from '../routing/session.ts'
import type { CallContext, HandlerDeps } from './context.ts'
import { callBroker } from './broker-calls.ts'

/** A push consumer. It outlives its connections for a while, because it may reconnect. */
export type Consumer = Session & { readonly isConnected: boolean }

interface Response {
  readonly id: string
  readonly brokerName: string
  /** The response is reported until this monotonic time, and at least once. */
  untilMs: number
  isReceived: boolean
}

const REPORT_PERIOD_MS = 200
/** A report that asks for renewals makes the leader visit everything that its consumers hold. */
const REPORTS_PER_RENEWAL = 5
const REPORT_TIMEOUT_MS = 1_000
/**
 * The wait before a response is confirmed. An acknowledgement confirms it too, so a consumer that acknowledges within
 * this time costs no further log entry.
 */
const CONFIRM_AFTER_MS = 20

export class Recipients {
  readonly #deps: HandlerDeps
  readonly #context = gatewayContext()
  readonly #consumers = new Map<Consumer, { readonly id: string; readonly brokerNames: Set<string> }>()
  readonly #responses = new Set<Response>()
  readonly #timer: Timer
  #rounds = 0

  constructor(deps: HandlerDeps) {
    this.#deps = deps
    this.#timer = deps.clock.every(REPORT_PERIOD_MS, () => this.#reportAll())
  }

  /** Returns the recipient for one receive. The client is reported to these groups while it is connected. */
  add({ clientId, principal }: CallContext, client: Consumer, brokerNames: readonly string[]): PopRecipient {
    const consumer = this.#consumers.getOrInsertComputed(client, () => ({
      // Every gateway derives the same id, so a consumer keeps its messages by reconnecting to another.
      id: hash('sha256', JSON.stringify([clientId, principal.username]), 'base64').slice(0, 22),
      brokerNames: new Set<string>(),
    }))
    for (const name of brokerNames) consumer.brokerNames.add(name)
    return { consumer: consumer.id, response: randomUUID() }
  }

  /**
   * Confirms a response when it has arrived. Resolves with false if it may have been lost, which is the case only when
   * the connection ends, never after a timeout.
   * @param isSettled Whether the client has settled all of its messages.
   */
  async follow(
    { call }: CallContext,
    brokerName: string,
    { response: id }: PopRecipient,
    isSettled: () => boolean,
  ): Promise<boolean> {
    const { clock, options } = this.#deps
    const untilMs = clock.monotonicMs() + options.defaultInvisibleTimeMills
    const response: Response = { id, brokerName, untilMs, isReceived: false }
    this.#responses.add(response)
    await sleep(clock, CONFIRM_AFTER_MS)
    const needsProof = !isSettled()
    const isLost = needsProof && !(await call.isReceived())
    if (!needsProof || isLost) {
      this.#responses.delete(response)
      return !isLost
    }
    response.isReceived = true
    response.untilMs = clock.monotonicMs() + options.defaultInvisibleTimeMills
    this.#responses.add(response)
    this.#report(brokerName, [], [response], false)
    return true
  }

  close(): void {
    this.#timer.cancel()
  }

  #reportAll(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const reports = new Map<string, { readonly alive: string[]; readonly received: Response[] }>()
    const reportTo = (brokerName: string) => reports.getOrInsert(brokerName, { alive: [], received: [] })
    for (const [client, { id, brokerNames }] of this.#consumers) {
      if (client.closed) this.#consumers.delete(client)
      else if (client.isConnected) for (const name of brokerNames) reportTo(name).alive.push(id)
    }
    for (const response of this.#responses) {
      if (nowMs > response.untilMs) this.#responses.delete(response)
      if (response.isReceived) reportTo(response.brokerName).received.push(response)
      else reportTo(response.brokerName).alive.push(response.id)
    }
    const renews = this.#rounds++ % REPORTS_PER_RENEWAL === 0
    for (const [name, { alive, received }] of reports) {
      for (let at = 0; at < Math.max(alive.length, received.length); at += ROWS_MAX) {
        this.#report(name, alive.slice(at, at + ROWS_MAX), received.slice(at, at + ROWS_MAX), renews)
      }
    }
  }

  /**
   * Does not wait for earlier reports, which may have gone to a silent leader. The next period repeats one that fails.
   */
  #report(brokerName: string, alive: readonly string[], received: readonly Response[], renews: boolean): void {
    const { defaultInvisibleTimeMills: invisibleMs, renewMaxTimeMillis: maxAgeMs } = this.#deps.options
    const context = { deadlineMs: this.#deps.clock.monotonicMs() + REPORT_TIMEOUT_MS, ...this.#context }
    const request = {
      alive,
      received: received.map(({ id }) => id),
      renewal: renews ? { invisibleMs, maxAgeMs } : undefined,
    }
    callBroker(this.#deps, [brokerName, popOperations.keepOrderedPops], context, request).then(
      () => received.forEach((response) => this.#responses.delete(response)),
      () => undefined,
    )
  }
}
