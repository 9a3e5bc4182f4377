/** A low-level POP client for tests. It exposes the outcome of each request and can target any node. */
import type { Invoke } from '../../client/core/broker-client.ts'
import { subscriptionOf } from '../../client/core/subscription.ts'
import { acknowledge, changeInvisible, pop, type Popped } from '../../client/pop/pop-requests.ts'

const POLL_MS = 300

export interface PopClientDeps {
  readonly invoke: Invoke
  /** The address to send the next request to. */
  readonly address: () => string
  /** Wall-clock time. */
  readonly nowMs: () => number
  readonly brokerName: string
  readonly group: string
  readonly topic: string
  readonly isOrdered: boolean
  readonly invisibleMs: number
}

export class PopClient {
  readonly #deps: PopClientDeps

  constructor(deps: PopClientDeps) {
    this.#deps = deps
  }

  /** Resolves with undefined if the request fails. */
  async pop(): Promise<Popped[] | undefined> {
    const { invoke, address, nowMs, brokerName, group, topic, isOrdered, invisibleMs } = this.#deps
    const request = {
      group,
      topic,
      brokerName,
      subscription: subscriptionOf(topic, '*', 0),
      maxMessages: 4,
      invisibleMs,
      pollMs: POLL_MS,
      isFromFirst: true,
      ordered: isOrdered,
      bornMs: nowMs(),
    }
    return known(pop(invoke, address(), request, { timeoutMs: 1000 + POLL_MS }))
  }

  /** Restarts the invisibility period. Resolves with undefined if the request fails. */
  async extend(popped: Popped): Promise<Popped | undefined> {
    const { invoke, address, group, invisibleMs } = this.#deps
    return known(changeInvisible(invoke, address(), { group, popped, invisibleMs }))
  }

  /** Resolves with whether the request succeeded. */
  async acknowledge(popped: Popped): Promise<boolean> {
    const { invoke, address, group } = this.#deps
    const answer = acknowledge(invoke, address(), group, popped).then(() => true)
    return (await known(answer)) === true
  }
}

function known<T>(answer: Promise<T>): Promise<T | undefined> {
  return answer.catch(() => undefined)
}
