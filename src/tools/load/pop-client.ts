/** Whoever takes messages by POP and knows what was answered to each request, which goes to whichever node. */
import type { Invoke } from '../../client/core/broker-api.ts'
import { subscriptionOf } from '../../client/core/subscription.ts'
import { acknowledge, changeInvisible, pop, type Popped } from '../../client/pop/pop-requests.ts'

const POLL_MS = 300

export interface PopClientDeps {
  readonly invoke: Invoke
  /** Of the node that is asked next. */
  readonly address: () => string
  /** Wall time. */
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

  /** Undefined where there was no answer. */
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

  /** Keeps it for the same time once more, from now on; undefined where there was no answer. */
  async extend(popped: Popped): Promise<Popped | undefined> {
    const { invoke, address, group, invisibleMs } = this.#deps
    return known(changeInvisible(invoke, address(), { group, popped, invisibleMs }))
  }

  /** Whether it was answered. */
  async acknowledge(popped: Popped): Promise<boolean> {
    const { invoke, address, group } = this.#deps
    const answer = acknowledge(invoke, address(), group, popped).then(() => true)
    return (await known(answer)) === true
  }
}

function known<T>(answer: Promise<T>): Promise<T | undefined> {
  return answer.catch(() => undefined)
}
