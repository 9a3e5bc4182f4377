/**
 * The clients of the JMS workload: AMQP clients that send to and compete for one queue, and reconnect to the next node.
 * They hold messages before accepting them, so that a kill forces redeliveries. Half of the senders use a message
 * group, which must move to another consumer when its own is lost.
 */
import rhea, {
  type Connection,
  type ConnectionOptions,
  type Delivery,
  type EventContext,
  type Message,
  type Sender,
  type Source,
} from 'rhea'
import { type GatewayClients, JMS_QUEUE } from '../../testkit/workloads/gateways.ts'
import type { Driver } from '../../testkit/workloads/driver.ts'

const RECONNECT_MS = 100
/** How long a consumer holds a message before it accepts it. */
const HOLD_MS = 100

interface Client {
  readonly connection: Connection
  readonly sender: Sender | undefined
  readonly outcomes: Map<Delivery | undefined, (isAccepted: boolean) => void>
}

interface AmqpOptions {
  readonly ports: readonly number[]
  /** The number of connections. They start at the first ports. */
  readonly clients: number
  /** TLS and credentials. */
  readonly connection?: Partial<ConnectionOptions>
  /** Where `send` sends to. */
  readonly target?: string
  readonly receiver?: { readonly source: Source; readonly onAccepted: (body: Buffer) => void }
}

/** Every node starts with a client, so the first kill moves one. */
export const amqpClients = (ports: readonly number[]): GatewayClients<Buffer> => ({
  senders: 12,
  subscriptions: 1,
  connect(run, onDelivery) {
    const receiver = { source: { address: JMS_QUEUE }, onAccepted: (body: Buffer) => onDelivery(body, 0) }
    const clients = run.own(new AmqpClients(run.driver, { ports, clients: ports.length, target: JMS_QUEUE, receiver }))
    return Promise.resolve({
      send: (body, sender) =>
        clients.send({ body: body.toString(), ...(sender % 2 === 0 && { group_id: `sender${sender}` }) }, sender),
    })
  },
})

export class AmqpClients {
  readonly #driver: Driver
  readonly #options: AmqpOptions
  readonly #clients: Client[] = []
  #isClosed = false

  constructor(driver: Driver, options: AmqpOptions) {
    this.#driver = driver
    this.#options = options
    for (let at = 0; at < options.clients; at++) this.#connect(at, at)
  }

  close(): void {
    this.#isClosed = true
    for (const { connection } of this.#clients) connection.close()
  }

  send(message: Message, sender: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const client = this.#clients[sender % this.#clients.length]
      if (client?.sender?.sendable() !== true || !client.connection.is_open()) return reject(new Error('not connected'))
      const delivery = client.sender.send({ durable: true, ...message })
      client.outcomes.set(delivery, (isAccepted) => (isAccepted ? resolve() : reject(new Error('not accepted'))))
    })
  }

  #connect(at: number, node: number): void {
    if (this.#isClosed) return
    const { ports, target, receiver } = this.#options
    const port = ports[node % ports.length] ?? 0
    const container = rhea.create_container()
    const connection = container.connect(
      Object.assign({ host: '127.0.0.1', port, reconnect: false }, this.#options.connection),
    )
    const outcomes: Client['outcomes'] = new Map()
    this.#clients[at] = {
      connection,
      outcomes,
      sender: target === undefined ? undefined : connection.open_sender(target),
    }
    if (receiver !== undefined) {
      connection.open_receiver({ source: receiver.source, autoaccept: false, credit_window: 50 })
    }
    let isLost = false
    for (const event of ['accepted', 'rejected']) {
      container.on(event, ({ delivery }: EventContext) => {
        outcomes.get(delivery)?.(event === 'accepted')
        outcomes.delete(delivery)
      })
    }
    container.on('message', ({ message, delivery }: EventContext) => {
      const body = String(message?.body)
      this.#driver.note(`client ${at} holds ${body.split(' ')[0]}`)
      setTimeout(() => {
        if (isLost) return
        delivery?.accept()
        receiver?.onAccepted(Buffer.from(body))
      }, HOLD_MS)
    })
    for (const event of ['disconnected', 'connection_close', 'sender_close', 'receiver_close', 'error']) {
      container.on(event, () => {
        if (isLost || this.#isClosed) return
        isLost = true
        this.#driver.note(`client ${at} left port ${port}: ${event}`)
        connection.close()
        for (const settle of outcomes.values()) settle(false)
        setTimeout(() => this.#connect(at, node + 1), RECONNECT_MS)
      })
    }
  }
}
