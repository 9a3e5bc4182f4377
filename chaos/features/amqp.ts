/**
 * AMQP clients that send to and compete for one queue, and reconnect to the next node. Checks that every acknowledged
 * message is stored once and delivered, including those that a client of the killed node held.
 */
import rhea, { type Connection, type Delivery, type EventContext, type Sender } from 'rhea'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const LANES = 12
const RECONNECT_MS = 100
/** How long a consumer holds a message before it accepts it. */
const HOLD_MS = 100

interface Client {
  readonly connection: Connection
  readonly sender: Sender
  readonly outcomes: Map<Delivery | undefined, (isAccepted: boolean) => void>
}

export class Amqp implements Feature {
  readonly topic = 'chaos_amqp'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #clients: Client[] = []
  #isClosed = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    this.sends = new Sends({ ...deps, idPrefix: 'amqp-', lanes: LANES, send: (id, lane) => this.#send(id, lane) })
  }

  /** Every node starts with a client, so the first kill moves one. */
  start(): Promise<void> {
    for (const at of this.#deps.gatewayPorts.keys()) this.#connect(at, at)
    return Promise.resolve()
  }

  close(): Promise<void> {
    this.#isClosed = true
    for (const { connection } of this.#clients) connection.close()
    return Promise.resolve()
  }

  #send(id: string, lane: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const client = this.#clients[lane % this.#clients.length]
      if (client?.sender.sendable() !== true || !client.connection.is_open()) return reject(new Error('not connected'))
      const delivery = client.sender.send({ body: id, durable: true })
      client.outcomes.set(delivery, (isAccepted) => (isAccepted ? resolve() : reject(new Error('not accepted'))))
    })
  }

  #connect(at: number, node: number): void {
    if (this.#isClosed) return
    const { gatewayPorts, note } = this.#deps
    const port = gatewayPorts[node % gatewayPorts.length] ?? 0
    const container = rhea.create_container()
    const connection = container.connect({ host: '127.0.0.1', port, reconnect: false })
    const outcomes: Client['outcomes'] = new Map()
    this.#clients[at] = { connection, outcomes, sender: connection.open_sender(this.topic) }
    connection.open_receiver({ source: this.topic, autoaccept: false, credit_window: 50 })
    let isLost = false
    for (const event of ['accepted', 'rejected']) {
      container.on(event, ({ delivery }: EventContext) => {
        outcomes.get(delivery)?.(event === 'accepted')
        outcomes.delete(delivery)
      })
    }
    container.on('message', ({ message, delivery }: EventContext) => {
      const id = String(message?.body)
      note(`${id} was delivered to client ${at}`)
      setTimeout(() => {
        if (isLost) return
        delivery?.accept()
        this.sends.markFinished(id)
      }, HOLD_MS)
    })
    for (const event of ['disconnected', 'connection_close', 'sender_close', 'receiver_close', 'error']) {
      container.on(event, () => {
        if (isLost || this.#isClosed) return
        isLost = true
        note(`client ${at} left port ${port}: ${event}`)
        connection.close()
        for (const settle of outcomes.values()) settle(false)
        setTimeout(() => this.#connect(at, node + 1), RECONNECT_MS)
      })
    }
  }
}
