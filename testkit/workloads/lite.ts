/**
 * Sends sequences of messages to lite topics, which a wildcard group and a group with subscriptions pop from random
 * nodes. They acknowledge early, late or never. Checks that a key is delivered in order, that a popped message stays
 * invisible, and that a timely acknowledgement is final.
 */
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { subscriptionOf } from '../../src/client/core/subscription.ts'
import { popLite } from '../../src/client/pop/lite-requests.ts'
import { acknowledge, type Popped } from '../../src/client/pop/pop-requests.ts'
import { LiteAttribute } from '../../src/domain/topic-flags.ts'
import { KeyOrderChecker, orderViolation } from '../checkers/key-order.ts'
import { PopChecker } from '../checkers/pop.ts'
import { bodyOf } from './bodies.ts'
import type { Workload, WorkloadContext } from './workload.ts'

const topic = 'keyed'
const SENDERS = 3
const KEYS_PER_SENDER = 4
const KEYS = Array.from({ length: SENDERS * KEYS_PER_SENDER }, (_, at) => `key-${at}`)
const CLIENTS = ['first', 'second']
const INVISIBLE_MS = 1_500
const POLL_MS = 300
const DELETION_MS = 1_000

export const lite: Workload = {
  topics: [topic],
  idPrefix: 'lt',
  senders: SENDERS,
  pauseFactor: 2,
  stallMs: 2 * INVISIBLE_MS,
  async start(run) {
    const { driver } = run
    const call = (operation: string, request: object) =>
      driver.retry(() => driver.admin.call(driver.brokerName, operation, request))
    await driver.retry(() => driver.admin.createTopic({ topic, queues: 2, messageType: 'LITE' }))
    const groups: Group[] = []
    const finish = (id: string): void => {
      if (groups.every(({ consumed }) => consumed.has(id))) run.finish(id)
    }
    for (const isWildcard of [true, false]) {
      const group = isWildcard ? 'all_keys' : 'some_keys'
      const attributes = {
        [`+${LiteAttribute.bindTopic}`]: topic,
        ...(isWildcard && { [`+${LiteAttribute.wildcard}`]: 'true' }),
      }
      await call('defineGroup', { group: subscriptionGroup(group, { retryMaxTimes: 1_000, attributes }) })
      for (const clientId of isWildcard ? [] : CLIENTS) {
        await call('syncLiteSubscription', { topic, group, clientId, action: 'add', liteTopics: KEYS })
      }
      groups.push(run.own(new Group(run, group, finish)))
    }
    const producer = await run.producer('keyed_producers')
    return {
      send(id, sender) {
        const liteTopic = `key-${sender * KEYS_PER_SENDER + driver.random.integer(0, KEYS_PER_SENDER - 1)}`
        for (const { order } of groups) order.sent(liteTopic, id)
        return producer.send({ topic, liteTopic, body: bodyOf(id) })
      },
      check() {
        for (const { pops } of groups) pops.check((id) => run.sends.all.has(id), driver.exemptions.losses)
      },
    }
  },
}

class Group {
  readonly order = new KeyOrderChecker()
  readonly pops = new PopChecker()
  readonly consumed = new Set<string>()
  readonly #run: WorkloadContext
  readonly #name: string
  readonly #finish: (id: string) => void
  readonly #working: readonly Promise<void>[]
  #isClosed = false

  constructor(run: WorkloadContext, name: string, finish: (id: string) => void) {
    this.#run = run
    this.#name = name
    this.#finish = finish
    this.#working = CLIENTS.map((clientId) => this.#work(clientId))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.#working)
  }

  async #work(clientId: string): Promise<void> {
    const { driver } = this.#run
    const handling = new Set<Promise<void>>()
    const constant = { topic, group: this.#name, clientId, attemptId: '', subscription: subscriptionOf(topic, '*', 0) }
    const limits = { maxMessages: 4, invisibleMs: INVISIBLE_MS, pollMs: POLL_MS, isFromFirst: true, ordered: true }
    while (!this.#isClosed) {
      const requestedMs = driver.nowMs()
      const { brokerName } = driver
      const request = { ...constant, ...limits, brokerName, bornMs: Math.floor(requestedMs) }
      const popped = await popLite(driver.invoke, driver.nodeAddress(brokerName), request, {
        timeoutMs: 1_000 + POLL_MS,
      }).catch(() => undefined)
      for (const one of popped ?? []) {
        const handled = this.#handle(one, requestedMs).finally(() => handling.delete(handled))
        handling.add(handled)
      }
      await driver.sleep(popped === undefined ? 100 : 10)
    }
    await Promise.all(handling)
  }

  /**
   * A message leaves its queue when the log start passes it, but counts as expired only once its segment has been
   * deleted.
   */
  async #checkOrder(id: string): Promise<void> {
    const { driver, sends } = this.#run
    this.#run.checkOrderUnlessLost(this.order, id)
    const skipped = this.order.unconsumedBefore(id).filter((earlier) => sends.isDeliverable(earlier))
    if (skipped.length === 0) return
    await driver.sleep(DELETION_MS)
    driver.guard(() => {
      const kept = skipped.find((earlier) => sends.isDeliverable(earlier))
      if (kept !== undefined) throw orderViolation(id, kept)
    })
  }

  /** Acts as an unreliable consumer until sending stops. */
  async #handle(popped: Popped, requestedMs: number): Promise<void> {
    const run = this.#run
    const { driver } = run
    const { random } = driver
    const id = run.idOf(popped.message.body)
    if (id === undefined) return
    // The consumer's own times, which no clock jump of a node changes. A request times out before an invisible time
    // ends, so two deliveries of a message arrive in the order in which they were made.
    const hold = { fromMs: driver.nowMs(), untilMs: requestedMs + INVISIBLE_MS }
    driver.note(`${id} of ${popped.message.liteTopic} is popped by ${this.#name}, invisible until ${hold.untilMs}`)
    this.pops.popped(id, requestedMs, hold)
    void this.#checkOrder(id)
    if (!run.isStopped && random.next() < 0.03) return
    await driver.sleep(random.next() * (!run.isStopped && random.next() < 0.03 ? 2 * INVISIBLE_MS : 30))
    // The request may take effect even if its response is lost.
    this.order.consumed(id)
    this.consumed.add(id)
    this.#finish(id)
    const address = driver.nodeAddress(popped.message.brokerName)
    await acknowledge(driver.invoke, address, this.#name, popped).then(
      () => this.pops.acknowledged(id, hold, driver.nowMs()),
      () => undefined,
    )
  }
}
