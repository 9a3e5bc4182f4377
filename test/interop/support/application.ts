/**
 * An application on the stock Java client that is moved between clusters: only its name server address changes. It
 * sends ordered, delayed and transactional messages, and has a consumer that keeps up and one that lags.
 */
import assert from 'node:assert/strict'
import { present } from '../../../src/lib/assert.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { ClientError, Driver, type Received, type Sent } from './driver.ts'
import { until } from './scenario.ts'
import type { StockRelease } from './stock.ts'

export interface ApplicationOptions {
  /** The prefix of its topics and groups. */
  readonly name: string
  /** That of its client. Only 5.5 sends timer messages. */
  readonly release: StockRelease
}

export interface RoundOptions {
  /** Default 1, which is one second. */
  readonly delayLevel?: number
  /** Default 1,000. */
  readonly timerMs?: number
}

export interface SentMessage {
  readonly topic: string
  readonly body: string
  /** Messages with the same key must be consumed in the order in which they were sent. */
  readonly key?: number
  /** `unknown`: the send failed, so the message may or may not be delivered. */
  readonly outcome: 'acknowledged' | 'rolledBack' | 'unknown'
  readonly notBeforeMs?: number
  /** Why the outcome is unknown. */
  readonly failure?: string | undefined
}

export interface Delivery extends Pick<Received, 't'> {
  readonly body: string | null
  readonly group: 'current' | 'lagging'
}

const UPDATE_AND_CREATE_TOPIC = 17
const GET_ROUTEINFO_BY_TOPIC = 105
const QUEUES = 4
const KEYS = 6
const MESSAGES_PER_KEY = 3
/** RocketMQ's first delay levels. */
const LEVELS_MS = [1_000, 5_000, 10_000, 30_000, 60_000]
/** RocketMQ rounds the time of a timer down to `timerPrecisionMs`. */
const TIMER_PRECISION_MS = 1_000

export class Application {
  /** `orders` has the ordered messages, and `events` the delayed and transactional ones. */
  readonly topics: { readonly orders: string; readonly events: string }
  /** The consumer groups, by the id of their consumer. */
  readonly groups: Readonly<Record<'orders' | 'events' | 'lagging', string>>
  readonly sent: SentMessage[] = []
  readonly #options: ApplicationOptions
  readonly #drivers: Driver[] = []
  #round = 0

  constructor(options: ApplicationOptions) {
    const { name } = options
    this.#options = options
    this.topics = { orders: `${name}-orders`, events: `${name}-events` }
    this.groups = { orders: `${name}-orders-group`, events: `${name}-events-group`, lagging: `${name}-lagging-group` }
  }

  /** Creates its topics on a broker, and waits for their routes. */
  async createTopics(broker: string, namesrv: string): Promise<void> {
    for (const topic of Object.values(this.topics)) {
      const queues = { readQueueNums: String(QUEUES), writeQueueNums: String(QUEUES) }
      const header = { topic, defaultTopic: 'TBW102', perm: '6', topicFilterType: 'SINGLE_TAG', order: 'false' }
      assert.equal((await sendRaw(broker, UPDATE_AND_CREATE_TOPIC, { ...header, ...queues })).code, 0)
      const hasRoute = async (): Promise<boolean> =>
        (await sendRaw(namesrv, GET_ROUTEINFO_BY_TOPIC, { topic })).code === 0
      await until(`the route of ${topic}`, hasRoute, () => 'none')
    }
  }

  /** Starts a process with its producers and the consumers that keep up. What earlier processes recorded is kept. */
  async start(namesrv: string): Promise<void> {
    const { name, release } = this.#options
    const driver = await Driver.start({ release: `client-${release}`, namesrv })
    this.#drivers.push(driver)
    await driver.call('producer', { id: 'plain', group: `${name}-producer` })
    await driver.call('producer', { id: 'transactions', group: `${name}-transactions`, transactions: 1 })
    await driver.call('push', { id: 'orders', group: this.groups.orders, topic: this.topics.orders, orderly: 1 })
    await driver.call('push', { id: 'events', group: this.groups.events, topic: this.topics.events })
  }

  /** Shuts the process down, which commits its offsets. */
  async stop(): Promise<void> {
    for (const id of ['lagging', 'orders', 'events', 'plain', 'transactions']) await this.#driver.call('close', { id })
    await this.#driver.close()
  }

  async close(): Promise<void> {
    await Promise.all(this.#drivers.map((driver) => driver.close()))
  }

  /**
   * Sends a few messages of every kind, and leaves two transactions open until the broker checks them. Records failed
   * sends.
   */
  async sendRound({ delayLevel = 1, timerMs = 1_000 }: RoundOptions = {}): Promise<void> {
    const round = this.#round++
    const { orders, events: topic } = this.topics
    for (let at = 0; at < KEYS * MESSAGES_PER_KEY; at++) {
      const key = at % KEYS
      const values = { keys: `key-${key}`, shards: KEYS, shard: key }
      await this.#send('send', { topic: orders, body: `ordered ${round} ${at}`, key }, values)
    }
    const notBeforeMs = Date.now() + present(LEVELS_MS[delayLevel - 1], 'a known delay level')
    await this.#send('send', { topic, body: `delayed ${round}`, notBeforeMs }, { delayLevel })
    if (this.#options.release === '5.5') {
      const timer = { topic, body: `timer ${round}`, notBeforeMs: Date.now() + timerMs - TIMER_PRECISION_MS }
      await this.#send('send', timer, { setDelayTimeMs: timerMs })
    }
    for (const asked of ['COMMIT_MESSAGE', 'ROLLBACK_MESSAGE']) {
      for (const first of [asked, 'UNKNOW']) {
        const message = { topic, body: `transaction ${round} ${first} ${asked}` }
        const values = { 'prop.first': first, 'prop.asked': asked }
        await this.#send('transaction', message, values, asked === 'ROLLBACK_MESSAGE')
      }
    }
  }

  /** Runs the lagging consumer until it has every ordered message so far, and stops it again. */
  async catchUp(): Promise<void> {
    await this.#driver.call('push', {
      id: 'lagging',
      group: this.groups.lagging,
      topic: this.topics.orders,
      orderly: 1,
    })
    const missing = (): string[] => missingFrom(this.sent, this.deliveries, 'lagging')
    await until('the lagging consumer', () => missing().length === 0, missing)
    await this.#driver.call('close', { id: 'lagging' })
  }

  /** Waits until the consumers that keep up have every ordered message so far. */
  async untilOrdersConsumed(): Promise<void> {
    const ordered = this.sent.filter(({ key }) => key !== undefined)
    const missing = (): string[] => missingFrom(ordered, this.deliveries, 'current')
    await until('the ordered messages', () => missing().length === 0, missing)
  }

  /**
   * Waits until every consumer has every message, and checks the history. Returns the bodies that were delivered again.
   */
  async verify(): Promise<string[]> {
    await this.catchUp()
    const missing = (): string[] => missingFrom(this.sent, this.deliveries, 'current')
    await until('all acknowledged messages', () => missing().length === 0, missing)
    return checkHistory(this.sent, this.deliveries)
  }

  get deliveries(): Delivery[] {
    return this.#drivers.flatMap((driver) =>
      (['orders', 'events', 'lagging'] as const).flatMap((id) =>
        driver.received(id).map(({ body, t }): Delivery => ({ body, t, group: id === 'lagging' ? id : 'current' })),
      ),
    )
  }

  get #driver(): Driver {
    return present(this.#drivers.at(-1), 'a started application')
  }

  async #send(
    op: 'send' | 'transaction',
    message: Omit<SentMessage, 'outcome'>,
    values: Readonly<Record<string, string | number>>,
    isRolledBack = false,
  ): Promise<void> {
    const id = op === 'send' ? 'plain' : 'transactions'
    let failure: string | undefined
    const results = await this.#driver
      .call<Sent | Sent[]>(op, { id, topic: message.topic, body: message.body, ...values })
      .catch((error: unknown) => {
        if (!(error instanceof ClientError)) throw error
        failure = error.message
      })
    const status = [results].flat()[0]?.status
    const outcome = isRolledBack ? 'rolledBack' : status === 'SEND_OK' ? 'acknowledged' : 'unknown'
    this.sent.push({ ...message, outcome, failure: failure ?? status })
  }
}

function missingFrom(
  sent: readonly SentMessage[],
  deliveries: readonly Delivery[],
  group: Delivery['group'],
): string[] {
  const received = new Set(deliveries.filter((one) => one.group === group).map(({ body }) => body))
  return sent
    .filter(({ outcome, key }) => outcome === 'acknowledged' && (group === 'current' || key !== undefined))
    .map(({ body }) => body)
    .filter((body) => !received.has(body))
}

/**
 * Throws if an acknowledged message is missing, or a message was delivered early, before its predecessor or after a
 * rollback. Returns the bodies that a group received more than once, which at-least-once delivery allows.
 */
export function checkHistory(sent: readonly SentMessage[], deliveries: readonly Delivery[]): string[] {
  const repeated: string[] = []
  for (const group of ['current', 'lagging'] as const) {
    assert.deepEqual(missingFrom(sent, deliveries, group), [], `messages of the ${group} consumer were lost`)
    const seen = new Set<SentMessage>()
    for (const { body, t } of deliveries.filter((one) => one.group === group)) {
      const at = sent.findIndex((one) => one.body === body)
      const message = sent[at]
      assert.ok(message !== undefined && message.outcome !== 'rolledBack', `${body} was rolled back or never sent`)
      assert.ok(t >= (message.notBeforeMs ?? 0), `${body} was delivered early`)
      const predecessors = sent.slice(0, at).filter(({ key }) => key !== undefined && key === message.key)
      const skipped = predecessors.find((one) => one.outcome === 'acknowledged' && !seen.has(one))
      assert.ok(skipped === undefined, `${body} was delivered before ${skipped?.body}`)
      if (seen.has(message)) repeated.push(message.body)
      seen.add(message)
    }
  }
  return repeated
}
