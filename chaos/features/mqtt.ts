/**
 * MQTT.js clients with persistent sessions, which start on the leader and reconnect to the next node. Checks that every
 * acknowledged message is delivered, and at QoS 2 that it is stored and delivered exactly once.
 */
import { connect, type MqttClient } from 'mqtt'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const LANES = 12

const connected = (client: MqttClient): Promise<unknown> => new Promise((resolve) => client.once('connect', resolve))

export class Mqtt implements Feature {
  readonly topic = MQTT_TOPIC
  readonly queues = 1
  readonly allowsDuplicates: boolean
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #qos: 1 | 2
  readonly #publishers: MqttClient[] = []
  readonly #subscribers: MqttClient[] = []
  /** The deliveries of each message, by subscriber. */
  readonly #deliveries = new Map<string, Set<number>>()

  constructor(deps: FeatureDeps, qos: 1 | 2) {
    this.#deps = deps
    this.#qos = qos
    this.allowsDuplicates = qos === 1
    const send = async (id: string, lane: number): Promise<unknown> =>
      this.#publishers[lane % this.#publishers.length]?.publishAsync(`chaos/${qos}/${lane}`, id, { qos })
    this.sends = new Sends({ ...deps, idPrefix: `qos${qos}-`, lanes: LANES, send })
  }

  /** Every node starts with a publisher and a subscriber, so any kill moves clients. */
  async start(): Promise<void> {
    const qos = this.#qos
    for (const at of this.#deps.gatewayPorts.keys()) {
      const subscriber = this.#connect(this.#subscribers, `subscriber-${qos}`, at)
      subscriber.on('message', (_topic, payload) => this.#onDelivery(at, payload.toString()))
      await connected(subscriber)
      await subscriber.subscribeAsync(`chaos/${qos}/+`, { qos })
      await connected(this.#connect(this.#publishers, `publisher-${qos}`, at))
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#publishers, ...this.#subscribers].map((client) => client.endAsync(true)))
  }

  #connect(clients: MqttClient[], role: string, at: number): MqttClient {
    const { gatewayPorts, note } = this.#deps
    const servers = [...gatewayPorts.slice(at), ...gatewayPorts.slice(0, at)].map((port) => ({
      host: '127.0.0.1',
      port,
    }))
    const clientId = `${role}-${at}`
    const properties = { sessionExpiryInterval: 3_600 }
    const client = connect({
      servers,
      clientId,
      protocolVersion: at % 2 === 0 ? 5 : 4,
      clean: false,
      properties,
      resubscribe: false,
      reconnectPeriod: 100,
      reconnectOnConnackError: true,
    })
    client.on('connect', ({ sessionPresent }) =>
      note(`${clientId} connected to port ${client.options.port}, session present: ${sessionPresent}`),
    )
    client.on('error', ({ message }) => note(`${clientId}: ${message}`))
    clients.push(client)
    return client
  }

  #onDelivery(subscriber: number, id: string): void {
    const { note, guard, gatewayPorts } = this.#deps
    note(`${id} was delivered to subscriber ${subscriber}`)
    const subscribers = this.#deliveries.get(id) ?? new Set<number>()
    guard(() => {
      if (this.#qos === 2 && subscribers.has(subscriber))
        throw new Violation('duplicate', `${id} was delivered to subscriber ${subscriber} twice`)
    })
    this.#deliveries.set(id, subscribers.add(subscriber))
    if (subscribers.size === gatewayPorts.length) this.sends.markFinished(id)
  }
}
