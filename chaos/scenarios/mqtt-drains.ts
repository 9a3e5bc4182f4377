/**
 * A scenario in which the MQTT state moves to a second broker group, and a drain moves it back. The MQTT workload
 * checks the clients that stay connected. Each round checks the state of those that are not: sessions, shared
 * subscriptions, retained messages and wills.
 */
import { connect, type IClientOptions, type MqttClient } from 'mqtt'
import { type HoldingState, placementContracts, type PlacementStatus } from '../../src/domain/contracts/placements.ts'
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { bodyOf, idFor, idOf } from '../../testkit/workloads/bodies.ts'
import { pick } from '../../testkit/workloads/combinations.ts'
import { repeat, until } from '../consumer-round.ts'
import { BROKER } from '../run-load.ts'
import { FAILOVER_MS, type FaultContext, type Scenario } from '../scenario.ts'
import { SECOND, SecondGroup } from '../second-group.ts'

/** The source of a move passes through these states, in this order. */
const SOURCE_STATES: readonly HoldingState[] = ['held', 'copying', 'sealed', 'released', 'discarding', 'vacant']
/** For each stage of a round. */
const MESSAGES = 5
/** The MQTT workload reads the whole topic `MQTT` at the end, and accepts only bodies of its own format. */
const BODY_BYTES = 100
const WILL = idFor('will', 0, BODY_BYTES)
const MOVE_BEGINS_WITHIN_MS = 30_000

class DrainRound {
  readonly #context: FaultContext
  readonly #admin: Admin
  readonly #second: SecondGroup
  /** Begins the round's topics and client ids. */
  readonly #prefix: string
  readonly #clients: MqttClient[] = []
  /** The acknowledged messages, in order. Each is retained in a topic of its own. */
  readonly #published: string[] = []

  constructor(context: FaultContext) {
    this.#context = context
    this.#admin = new Admin({ namesrv: context.cluster.namesrv, log: silentLog })
    this.#second = new SecondGroup(context, this.#admin)
    this.#prefix = `drained${context.round}`
  }

  async run(): Promise<void> {
    const prefix = this.#prefix
    await this.#second.start()
    await this.#subscribeAndLeave('offline', `${prefix}/messages/+`)
    await this.#subscribeAndLeave('member', `$share/${prefix}/${prefix}/messages/+`)
    await this.#subscribeAndLeave('witness', `${prefix}/will`)
    await this.#publish('before')
    await this.#move(BROKER, SECOND, () => this.#admin.call(BROKER, 'place', { name: 'mqtt', brokerName: SECOND }))

    await this.#publish('between')
    const will = { topic: `${prefix}/will`, payload: bodyOf(WILL), qos: 1, retain: false } as const
    const { client: testator } = await this.#connect('testator', { will })
    await this.#move(SECOND, BROKER, () => this.#admin.drainBrokerGroup(SECOND))
    await this.#second.remove()

    await this.#publish('after')
    testator.stream.destroy()
    await this.#check()
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.endAsync(true)))
    await this.#second.kill()
    this.#admin.close()
  }

  /** Kills leaders when the source has reached a random state of the move, and waits for the end of the move. */
  async #move(source: string, target: string, request: () => Promise<unknown>): Promise<void> {
    const { random, note, sleep } = this.#context
    const wanted = SOURCE_STATES.indexOf(pick(random, ['copying', 'sealed', 'released'] as const))
    // A state lasts only some milliseconds, so the polls of `until` would miss it.
    const untilDue = async (): Promise<void> => {
      for (const endMs = clock.monotonicMs() + MOVE_BEGINS_WITHIN_MS; clock.monotonicMs() < endMs; await sleep(1)) {
        const state = (await this.#placement(source).catch(() => undefined))?.state ?? 'held'
        if (SOURCE_STATES.indexOf(state) >= wanted) return note(`the MQTT state in ${source} is ${state}`)
      }
      throw new Error(`${source} did not begin to move the MQTT state within ${MOVE_BEGINS_WITHIN_MS} ms`)
    }
    await this.#second.interrupt(`the request to move the MQTT state to ${target}`, request, untilDue)
    await until(`${target} holds the MQTT state`, async () => {
      const { brokerName, state } = await this.#placement(target)
      return brokerName === target && state === 'held' && (await this.#placement(source)).state === 'vacant'
    })
  }

  async #placement(broker: string): Promise<PlacementStatus> {
    const result = await this.#admin.call(broker, 'listPlacements')
    const placements = placementContracts.listPlacements.result(result) ? result.placements : []
    return present(
      placements.find(({ name }) => name === 'mqtt'),
      'the placement of MQTT',
    )
  }

  async #check(): Promise<void> {
    const published = this.#published
    const offline = await this.#resume('offline', published)
    if (offline.join() !== published.join()) {
      throw new Error(`an offline session received ${offline.join()} instead of ${published.join()}`)
    }
    await this.#resume('member', published)
    await this.#resume('witness', [WILL])
    const { client, received } = await this.#connect('newcomer', { clean: true })
    await client.subscribeAsync(`${this.#prefix}/messages/+`, { qos: 1 })
    await expectReceived('a new subscriber to the retained messages', received, published)
  }

  /** Reconnects without subscribing again. Returns what the session received until it had all of `expected`. */
  async #resume(name: string, expected: readonly string[]): Promise<readonly string[]> {
    const { received, isSessionPresent } = await this.#connect(name)
    if (!isSessionPresent) throw new Error(`the session ${name} was lost`)
    await expectReceived(`the session ${name}`, received, expected)
    return received
  }

  async #subscribeAndLeave(name: string, filter: string): Promise<void> {
    const { client } = await this.#connect(name)
    await client.subscribeAsync(filter, { qos: 2 })
    await client.endAsync()
  }

  async #publish(stage: string): Promise<void> {
    // It reconnects, because a node that has just restarted may still end its connections. QoS 2 stores each message
    // once anyway.
    const { client } = await this.#connect(stage, { reconnectPeriod: 100 })
    for (let count = 0; count < MESSAGES; count++) {
      const id = idFor(stage, count, BODY_BYTES)
      await client.publishAsync(`${this.#prefix}/messages/${id}`, bodyOf(id), { qos: 2, retain: true })
      this.#published.push(id)
    }
    await client.endAsync()
  }

  /** Connects to a random node, by default with a persistent session. */
  async #connect(name: string, options: IClientOptions = {}): Promise<Connection> {
    const { cluster, gatewayPorts, random } = this.#context
    await cluster.waitUntilServing()
    let connection: Connection | undefined
    await repeat(`${name} connects`, async () => {
      const client = connect({
        host: HOST,
        port: pick(random, gatewayPorts),
        clientId: `${this.#prefix}-${name}`,
        protocolVersion: 5,
        clean: false,
        properties: { sessionExpiryInterval: 600 },
        resubscribe: false,
        reconnectPeriod: 0,
        ...options,
      })
      this.#clients.push(client)
      const received: string[] = []
      client.on('message', (_topic, payload) => received.push(idOf(payload)))
      connection = await new Promise<Connection>((resolve, reject) => {
        client.once('connect', ({ sessionPresent }) => resolve({ client, received, isSessionPresent: sessionPresent }))
        client.on('error', reject).once('close', () => reject(new Error('the connection was closed')))
      }).catch((error: unknown) => {
        client.end(true)
        throw error
      })
    })
    return present(connection, 'a connection')
  }
}

interface Connection {
  readonly client: MqttClient
  /** The ids of the messages so far. */
  readonly received: readonly string[]
  readonly isSessionPresent: boolean
}

const expectReceived = (receiver: string, received: readonly string[], expected: readonly string[]): Promise<void> =>
  repeat(`${receiver} has every message`, async () => {
    const missing = expected.filter((id) => !received.includes(id))
    if (missing.length > 0) throw new Error(`it lacks ${missing.length} messages, starting with ${missing[0]}`)
  })

export const mqttDrainScenarios: readonly Scenario[] = [
  {
    name: 'mqtt-drained-while-leaders-die',
    family: 'groups',
    number: '5',
    hypothesis:
      'The MQTT state moves to a new group, and back in a drain, while leaders are killed. No message, session, retained message or will is lost, and QoS 2 stays exactly once.',
    mode: { flush: 'sync', replication: 'sync' },
    features: ['mqttQos2'],
    skipsFeatures: true,
    async fault(context) {
      const round = new DrainRound(context)
      try {
        await round.run()
      } finally {
        await round.close()
      }
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
    // Two groups elect leaders and restart nodes at once.
    maxGapMs: 2 * FAILOVER_MS,
  },
]
