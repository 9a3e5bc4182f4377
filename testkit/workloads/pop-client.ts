/** A low-level POP client for tests. It exposes the outcome of each request and sends it to a random node. */
import { subscriptionOf } from '../../src/client/core/subscription.ts'
import { acknowledge, changeInvisible, pop, type Popped } from '../../src/client/pop/pop-requests.ts'
import type { Driver } from './driver.ts'
import { popLite } from '../../src/client/pop/lite-requests.ts'

const POLL_MS = 300

export interface PopClientOptions {
  readonly group: string
  readonly topic: string
  /** A tag expression. Default: all messages. */
  readonly filter?: string
  readonly isOrdered: boolean
  /** The group is a wildcard group of lite topics. */
  readonly isLite?: boolean
  readonly invisibleMs: number
}

export class PopClient {
  readonly #driver: Driver
  readonly #options: PopClientOptions

  constructor(driver: Driver, options: PopClientOptions) {
    this.#driver = driver
    this.#options = options
  }

  /** Resolves with undefined if the request fails. */
  async pop(): Promise<Popped[] | undefined> {
    const { group, topic, filter = '*', isOrdered, invisibleMs } = this.#options
    const request = {
      group,
      topic,
      brokerName: this.#driver.brokerName,
      subscription: subscriptionOf(topic, filter, 0),
      maxMessages: 4,
      invisibleMs,
      pollMs: POLL_MS,
      isFromFirst: true,
      ordered: isOrdered,
      bornMs: Math.floor(this.#driver.nowMs()),
    }
    const { invoke } = this.#driver
    const address = this.#driver.nodeAddress(request.brokerName)
    const limits = { timeoutMs: 1000 + POLL_MS }
    if (this.#options.isLite !== true) return orUndefined(pop(invoke, address, request, limits))
    return orUndefined(popLite(invoke, address, { ...request, clientId: group, attemptId: '' }, limits))
  }

  /** Restarts the invisibility period. Resolves with undefined if the request fails. */
  async extend(popped: Popped): Promise<Popped | undefined> {
    const { group, invisibleMs } = this.#options
    return orUndefined(changeInvisible(this.#driver.invoke, this.#addressFor(popped), { group, popped, invisibleMs }))
  }

  /** Resolves with whether the request succeeded. */
  async acknowledge(popped: Popped): Promise<boolean> {
    const { group } = this.#options
    const response = acknowledge(this.#driver.invoke, this.#addressFor(popped), group, popped).then(() => true)
    return (await orUndefined(response)) === true
  }

  #addressFor({ message }: Popped): string {
    return this.#driver.nodeAddress(message.brokerName)
  }
}

function orUndefined<T>(response: Promise<T>): Promise<T | undefined> {
  return response.catch(() => undefined)
}
