/**
 * The MQTT and JMS workloads. Each harness supplies its own clients: the chaos suite connects real ones to the
 * gateways, and the simulator calls the broker as a gateway would.
 */
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import type { StartedWorkload, Workload, WorkloadContext } from './workload.ts'

export interface GatewayClients<Message> extends Pick<Workload, 'senders' | 'pauseFactor'> {
  /** The number of subscriptions that must each receive every message. With 0, only the stored messages are checked. */
  readonly subscriptions: number
  /** Resolves when the subscriptions exist. */
  connect(
    run: WorkloadContext,
    onDelivery: (body: Buffer, subscription: number) => void,
  ): Promise<GatewayConnection<Message>>
}

export interface GatewayConnection<Message> extends Pick<StartedWorkload, 'isBusy'> {
  /** Resolves when the message is acknowledged. */
  send(message: Message, sender: number): Promise<void>
}

export interface MqttMessage {
  readonly topic: string
  readonly payload: Buffer
  readonly qos: 1 | 2
  readonly retain: boolean
}

/** The topics of the MQTT workload are `<this>/0` to `<this>/2`. */
export const mqttTopicPrefix = (qos: 1 | 2): string => `workload/${qos}`

/**
 * Publishes from persistent sessions that move between nodes. QoS 2 must store and deliver each message exactly once.
 */
export function mqttWorkload(qos: 1 | 2, clients: GatewayClients<MqttMessage>): Workload {
  const messageOf = (payload: Buffer, count: number): MqttMessage => ({
    topic: `${mqttTopicPrefix(qos)}/${count % 3}`,
    payload,
    qos,
    retain: count % 2 === 0,
  })
  const plan = { topics: [MQTT_TOPIC], queues: 1, idPrefix: qos === 1 ? 'ql' : 'qe', allowsDuplicates: qos === 1 }
  return { ...plan, ...throughGateway(clients, messageOf, qos === 2) }
}

export const JMS_QUEUE = 'jms-source'

/**
 * Sends to `JMS_QUEUE`, for which the consumers compete, from connections that move between nodes. If they forward what
 * they receive to `target` in transactions, each message must arrive there exactly once.
 */
export function jmsWorkload(clients: GatewayClients<Buffer>, { queues, target }: JmsLayout): Workload {
  const topics = target === undefined ? [JMS_QUEUE] : [JMS_QUEUE, target]
  return { topics, queues, idPrefix: 'j', ...throughGateway(clients, (body) => body, false) }
}

interface JmsLayout {
  readonly queues: number
  readonly target?: string
}

function throughGateway<Message>(
  clients: GatewayClients<Message>,
  messageOf: (body: Buffer, count: number) => Message,
  deliversOnce: boolean,
): Pick<Workload, 'senders' | 'pauseFactor' | 'start'> {
  const { senders, pauseFactor = 1, subscriptions } = clients
  async function start(run: WorkloadContext): Promise<StartedWorkload> {
    const { driver } = run
    const receivers = new Map<string, Set<number>>()
    const connection = await clients.connect(run, (body, subscription) => {
      const id = run.idOf(body)
      if (id === undefined) return
      driver.note(`${id} is delivered to subscription ${subscription}`)
      const earlier = receivers.get(id) ?? new Set<number>()
      driver.guard(() => {
        if (deliversOnce && earlier.has(subscription)) {
          throw new Violation('duplicate', `${id} was delivered to subscription ${subscription} twice`)
        }
      })
      receivers.set(id, earlier.add(subscription))
      if (earlier.size === subscriptions) run.finish(id)
    })
    let count = 0
    return {
      async send(id, sender) {
        await connection.send(messageOf(bodyOf(id), ++count), sender)
        if (subscriptions === 0) run.finish(id)
      },
      isBusy: () => connection.isBusy?.() === true,
    }
  }
  return { senders, pauseFactor, start }
}
