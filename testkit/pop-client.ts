/** A low-level POP client for tests. It exposes the outcome of each request and can target any node. */
import type { Invoke } from '../src/client/core/broker-client.ts'
import { subscriptionOf } from '../src/client/core/subscription.ts'
import { acknowledge, changeInvisible, pop, type Popped } from '../src/client/pop/pop-requests.ts'
import type { Random } from '../src/lib/prng.ts'
import type { InvisiblePeriod, PopChecker } from './checkers/pop.ts'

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
    return orUndefined(pop(invoke, address(), request, { timeoutMs: 1000 + POLL_MS }))
  }

  /** Restarts the invisibility period. Resolves with undefined if the request fails. */
  async extend(popped: Popped): Promise<Popped | undefined> {
    const { invoke, address, group, invisibleMs } = this.#deps
    return orUndefined(changeInvisible(invoke, address(), { group, popped, invisibleMs }))
  }

  /** Resolves with whether the request succeeded. */
  async acknowledge(popped: Popped): Promise<boolean> {
    const { invoke, address, group } = this.#deps
    const response = acknowledge(invoke, address(), group, popped).then(() => true)
    return (await orUndefined(response)) === true
  }
}

function orUndefined<T>(response: Promise<T>): Promise<T | undefined> {
  return response.catch(() => undefined)
}

export interface PopWorker {
  readonly client: PopClient
  readonly checker: PopChecker
  readonly random: Random
  /** The checker's clock. */
  readonly nowMs: () => number
  readonly sleep: (ms: number) => Promise<void>
  /** True at the end of a run, when every message must be acknowledged in time. */
  readonly isDraining: () => boolean
}

/**
 * Acts as an unreliable consumer: drops the message, extends its invisibility, or acknowledges it early or late.
 * Resolves to true if the broker confirmed an acknowledgement.
 */
export async function processPopped(
  worker: PopWorker,
  id: string,
  popped: Popped,
  firstHold: InvisiblePeriod,
): Promise<boolean> {
  const { client, checker, random, nowMs, sleep, isDraining } = worker
  const invisibleMs = firstHold.untilMs - firstHold.fromMs
  let receipt = popped
  let hold = firstHold
  if (!isDraining() && random.next() < 0.2) return false
  if (random.next() < 0.2) {
    await sleep(random.next() * 500)
    const fromMs = nowMs()
    const extended = await client.extend(popped)
    if (extended === undefined) return false
    receipt = extended
    hold = checker.extended(id, hold, { fromMs, untilMs: fromMs + invisibleMs }, nowMs())
  }
  const isLate = !isDraining() && random.next() < 0.1
  await sleep(random.next() * (isLate ? 2 * invisibleMs : 300))
  checker.acknowledging(id)
  if (!(await client.acknowledge(receipt))) return false
  checker.acknowledged(id, hold, nowMs())
  return true
}
