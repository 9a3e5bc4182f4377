/** An in-process cluster with AMQP ports, and rhea's client with promises. */
import type { EventEmitter } from 'node:events'
import rhea, {
  type Connection,
  type ConnectionOptions,
  type Delivery,
  type EventContext,
  type Message,
  type Receiver,
  type ReceiverOptions,
  type Sender,
  type SenderOptions,
} from 'rhea'
import type { Cluster, StartClusterOptions } from '../../../src/local-cluster/in-process-cluster.ts'
import { present } from '../../../src/lib/assert.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

export const amqpCluster = (options: StartClusterOptions): Promise<Cluster> =>
  startCluster({ amqp: true, flush: 'async', ...options })

export const portOf = (cluster: Pick<Cluster, 'amqp'>, node = 0): number =>
  Number(cluster.amqp?.split(';')[node]?.split(':')[1])

let names = 0
export const uniqueName = (): string => `amqp.test-${++names}`

const next = (emitter: EventEmitter, event: string): Promise<EventContext> =>
  new Promise((resolve) => emitter.once(event, resolve))

const conditionOf = ({ error }: { readonly error?: unknown }): string =>
  typeof error === 'object' && error !== null && 'condition' in error ? String(error.condition) : ''

export interface Received {
  readonly message: Message
  readonly delivery: Delivery
}

export class Client {
  readonly connection: Connection
  /** The error condition with which the connection ended. */
  readonly closed: Promise<string>
  readonly #outcomes = new Map<Delivery, (state: unknown) => void>()

  constructor(cluster: Pick<Cluster, 'amqp'>, node = 0, options: Partial<ConnectionOptions> = {}) {
    const container = rhea.create_container()
    for (const event of ['error', 'sender_error', 'receiver_error', 'protocol_error']) container.on(event, () => {})
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- rhea's options are a union by transport
    const all = { host: '127.0.0.1', port: portOf(cluster, node), reconnect: false, ...options } as ConnectionOptions
    this.connection = container.connect(all)
    this.closed = Promise.race(
      ['connection_error', 'connection_close', 'disconnected'].map((event) => next(this.connection, event)),
    ).then(conditionOf)
    this.connection.on('disconnected', () => {})
    container.on(
      'settled',
      ({ delivery }: EventContext) => delivery && this.#outcomes.get(delivery)?.(delivery.remote_state),
    )
    opened(this)
  }

  /** Rejects with the error condition if the link is refused. */
  async sender(options: string | SenderOptions): Promise<Sender> {
    const sender = this.connection.open_sender(options)
    await this.#attached(sender, next(sender, 'sendable'))
    return sender
  }

  /** Messages are neither accepted nor prefetched. */
  async receiver(source: ReceiverOptions['source'], options: ReceiverOptions = {}): Promise<Inbox> {
    const receiver = this.connection.open_receiver({
      ...(source && { source }),
      credit_window: 0,
      autoaccept: false,
      ...options,
    })
    const inbox = new Inbox(receiver)
    const isRefused = next(receiver, 'receiver_open').then(() => (receiver.source ? undefined : new Promise(() => {})))
    await this.#attached(receiver, isRefused)
    return inbox
  }

  /** Resolves with `accepted`, or the condition of the rejection. */
  async transfer(sender: Sender, message: Message | Buffer): Promise<string> {
    const state = await this.#settled(
      Buffer.isBuffer(message) ? sender.send(message, undefined, 0) : sender.send(message),
    )
    return typeof state === 'object' && state !== null ? conditionOf(state) || 'accepted' : String(state)
  }

  async send(target: string | SenderOptions, ...bodies: readonly unknown[]): Promise<void> {
    const sender = await this.sender(target)
    const outcomes = await Promise.all(bodies.map((body) => this.transfer(sender, { body })))
    if (outcomes.some((outcome) => outcome !== 'accepted')) throw new Error([...new Set(outcomes)].join())
  }

  async close(): Promise<void> {
    this.connection.close()
    await this.closed
  }

  #settled(delivery: Delivery): Promise<unknown> {
    return Promise.race([new Promise((resolve) => this.#outcomes.set(delivery, resolve)), this.closed])
  }

  async #attached(link: Sender | Receiver, success: Promise<unknown>): Promise<void> {
    const refused = next(link, link.is_sender() ? 'sender_close' : 'receiver_close').then(() => conditionOf(link))
    const failure = await Promise.race([success.then(() => undefined), refused, this.closed])
    if (failure !== undefined) throw new Error(failure)
  }
}

export class Inbox {
  readonly receiver: Receiver
  readonly #received: Received[] = []

  constructor(receiver: Receiver) {
    this.receiver = receiver
    receiver.on('message', ({ message, delivery }: EventContext) => {
      if (message !== undefined && delivery !== undefined) this.#received.push({ message, delivery })
    })
  }

  async take(count: number): Promise<Received[]> {
    this.receiver.add_credit(count)
    await until(`${count} messages arrive`, () => this.#received.length >= count, 60_000)
    return this.#received.splice(0)
  }

  async one(): Promise<Received> {
    return present((await this.take(1))[0], 'a message arrived')
  }

  /** The bodies of all messages that are available now. They stay unsettled. */
  async drain(): Promise<unknown[]> {
    this.receiver.add_credit(2_000)
    this.receiver.drain_credit()
    await next(this.receiver, 'receiver_drained')
    this.receiver.drain = false
    return bodies(this.#received.splice(0))
  }
}

export const bodies = (received: readonly Received[]): unknown[] => received.map(({ message }): unknown => message.body)

export const selector = (text: string) => rhea.filter.selector(text)
