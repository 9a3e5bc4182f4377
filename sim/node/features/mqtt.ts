/**
 * MQTT workload: acts as a gateway with one persistent session. It moves between nodes, and repeats QoS 2 publishes whose
 * acknowledgement it has not seen. Checks that each message is stored exactly once. Retained messages, wills and a shared
 * subscription fill the rest of the table, which the audit compares between replicas.
 */
import type { MqttAction } from '../../../src/broker/api/mqtt-shapes.ts'
import { NEVER } from '../../../src/broker/mqtt/table.ts'
import { MQTT_TOPIC } from '../../../src/message/topic-name.ts'
import { checkStoredOnce, type SentMessage } from '../../../testkit/checkers/stored-once.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import type { AuditContext, Feature, FeatureDeps } from './feature.ts'
import { callAsGateway } from './gateway-call.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const BODY_BYTES = 100

export class MqttWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #sent = new Map<string, SentMessage>()
  #connection: { readonly machine: Machine | undefined; readonly token: number; sequence: number } | undefined
  #lastToken = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const producer = { start: () => Promise.resolve(), close: () => Promise.resolve() }
    this.fixture = new WorkloadFixture({ host: deps.host, topic: MQTT_TOPIC, queues: 1, producer })
  }

  start(): void {
    void this.#publishAll()
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return []
  }

  async check(machine: Machine, { isSettled }: AuditContext): Promise<void> {
    const { cluster, host } = this.#deps
    const { messages } = await readQueue(host, machine, { topic: MQTT_TOPIC, queueId: 0 })
    checkStoredOnce({
      where: `${MQTT_TOPIC} on ${machine.id}`,
      stored: messages.map(({ body }) => idOf(body)),
      sent: this.#sent,
      isOptional: (id) => !isSettled || cluster.expired.has(id),
    })
  }

  async #publishAll(): Promise<void> {
    const { cluster, host } = this.#deps
    for (let packetId = 1; !this.#isStopped; packetId++) {
      const id = idFor('q', packetId, BODY_BYTES)
      const message = { topic: `sim/${packetId % 3}`, payload: bodyOf(id), qos: 2, retain: packetId % 2 === 0 } as const
      const epoch = cluster.modes.strictEpoch
      this.#sent.set(id, { isDurable: false })
      let isStored = await this.#update({ kind: 'publish', packetId, message })
      if (host.random.next() < 0.3) {
        // The PUBREC is lost with the connection.
        this.#connection = undefined
        isStored = await this.#update({ kind: 'publish', packetId, message })
      }
      this.#sent.set(id, { isDurable: isStored && epoch !== undefined && epoch === cluster.modes.strictEpoch })
      await this.#update({ kind: 'release', packetId })
      await host.sleep(host.random.next() * 200)
    }
  }

  /** Reconnects until the action is stored. False if the workload stopped first. */
  async #update(action: MqttAction): Promise<boolean> {
    while (!this.#isStopped) {
      try {
        const connection = (this.#connection ??= await this.#connect())
        const { machine, token } = connection
        await callAsGateway(this.#deps.host, machine, 'mqttUpdate', {
          gateway: 'sim',
          token,
          sequence: ++connection.sequence,
          actions: [action],
        })
        return true
      } catch {
        this.#connection = undefined
        await this.#deps.host.sleep(100)
      }
    }
    return false
  }

  async #connect(): Promise<{ machine: Machine | undefined; token: number; sequence: number }> {
    const { cluster, host } = this.#deps
    const machine = cluster.machines[host.random.integer(0, cluster.machines.length - 1)]
    const connection = { gateway: 'sim', token: ++this.#lastToken }
    const willId = idFor('w', connection.token, BODY_BYTES)
    this.#sent.set(willId, { isDurable: false })
    const will = {
      message: { topic: 'sim/will', payload: bodyOf(willId), qos: 1, retain: true },
      delaySeconds: 0,
    } as const
    await callAsGateway(this.#deps.host, machine, 'mqttConnect', {
      ...connection,
      clientId: 'sensor',
      isClean: false,
      expirySeconds: NEVER,
      will,
    })
    const subscription = { filter: '$share/g/sim/1', qos: 1, noLocal: false, retainAsPublished: false, id: 0 } as const
    await callAsGateway(this.#deps.host, machine, 'mqttUpdate', {
      ...connection,
      sequence: 1,
      actions: [{ kind: 'subscribe', subscription }],
    })
    return { machine, token: connection.token, sequence: 1 }
  }
}
