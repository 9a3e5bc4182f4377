/** Backlogs whose size in the log says little about what carrying them writes, or that must not be carried at all. */
import { NEVER } from '../../src/broker/extensions/mqtt/table.ts'
import type { MqttAction } from '../../src/broker/extensions/mqtt/shapes.ts'
import { AdminConnection, Messages, Producer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { decodeRecords } from '../../src/message/record.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import {
  commit,
  joinAsBroadcaster,
  pullAll,
  type Reader,
  visitAsBroadcaster,
} from '../../testkit/workloads/scripted-readers.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { simulatedDriver } from '../node/driver.ts'
import { callAsGateway } from '../node/features/gateway-call.ts'
import { addressOf } from '../node/machine.ts'
import { RESERVED_HOURS } from '../node/node-options.ts'
import { passHours } from '../node/passing-days.ts'

export interface Backlog {
  /** Its messages expire before any other is stored. */
  readonly isOldest?: true
  /** Needs a healthy group. */
  store(): Promise<void>
  /** Throws a `Violation` unless the leader has every message that it must keep, in order. */
  check(): Promise<void>
}

function checkEqual(what: string, found: readonly string[], stored: readonly string[]): void {
  const at = stored.findIndex((one, index) => found[index] !== one)
  if (at < 0 && found.length === stored.length) return
  throw new Violation('loss', `${what} has ${found.length} of ${stored.length} messages, and differs at ${at}`)
}

/** An unread topic of compressed batches, which would not fit on the disk as ordinary records. */
export function compressedBacklog(_cluster: Cluster, host: ClientHost): Backlog {
  const topic = 'compressed'
  const stored: string[] = []
  return {
    async store() {
      await host.retryForever(() => host.admin.createTopic({ topic, queues: 1 }))
      const producer = new Producer({ ...host.producerOptions('batches'), batch: { compression: 'zstd' } })
      await producer.start()
      while (stored.length < 2_000) {
        const length = host.random.integer(20, 80)
        const bodies = Array.from({ length }, (_, at) => `${stored.length + at} `.padEnd(1_400, '{"state":"open"},'))
        await host.retryForever(() => producer.sendBatch(bodies.map((body) => ({ topic, body }))))
        stored.push(...bodies)
      }
      await producer.close()
    },
    async check() {
      const connection = new AdminConnection(host.options())
      const found = await host.retryForever(async () => {
        const bodies: string[] = []
        for await (const { body } of new Messages(connection).range({ topic })) bodies.push(body.toString())
        return bodies
      })
      connection.close()
      checkEqual(topic, found, stored)
    },
  }
}

const publish = (topic: string, text: string): MqttAction => ({
  kind: 'publish',
  packetId: 1,
  message: { topic, payload: Buffer.from(text), qos: 1, retain: false },
})

/** An offline MQTT session is owed a few large messages, each among many small ones for nobody. */
export function skewedBacklog(cluster: Cluster, host: ClientHost): Backlog {
  const connection = { gateway: 'sim', token: 1 }
  const stored: string[] = []
  let sequence = 0
  const update = (actions: readonly MqttAction[]): Promise<unknown> =>
    callAsGateway(host, cluster.leader, 'mqttUpdate', { ...connection, sequence: ++sequence, actions })
  return {
    async store() {
      const session = { ...connection, clientId: 'device', isClean: false, expirySeconds: NEVER }
      await host.retryForever(() => callAsGateway(host, cluster.leader, 'mqttConnect', session))
      const subscription = { filter: 'firmware', qos: 1, noLocal: false, retainAsPublished: false, id: 0 } as const
      await update([{ kind: 'subscribe', subscription }])
      while (stored.length < 10) {
        const text = `${stored.length} `.padEnd(48_000)
        await update([publish('firmware', text), ...Array.from({ length: 60 }, () => publish('nobody', 'x'))])
        stored.push(text)
      }
      await callAsGateway(host, cluster.leader, 'mqttDisconnect', connection)
    },
    async check() {
      const found: string[] = []
      for (let queueOffset = 0, end = 1; queueOffset < end;) {
        const request = { queueOffset, filters: ['firmware'] }
        const read = await host.retryForever(() => callAsGateway(host, cluster.leader, 'mqttRead', request))
        for (const { body } of decodeRecords(Buffer.concat(read.slices))) found.push(body.toString())
        queueOffset = read.nextQueueOffset
        end = read.end
      }
      checkEqual('the MQTT session', found, stored)
    },
  }
}

const RECORDED_MS = 2_000
const BODY = Buffer.alloc(20_000)

/** Sends until `count` messages are stored, or the topic has reached its share. Resolves with the end of its queue. */
async function fill(host: ClientHost, topic: string, count = Infinity): Promise<number> {
  const options = { ...host.producerOptions(topic), compressOverBytes: Infinity, sendTimeoutMs: 3_000 }
  const producer = new Producer(options)
  await producer.start()
  let end = 0
  for (let isRefused = false; !isRefused && end < count; await host.sleep(100)) {
    try {
      end = (await producer.send({ topic, body: BODY })).queueOffset + 1
    } catch (error) {
      isRefused = errorMessage(error).includes('its share of the disk')
    }
  }
  await producer.close()
  return end
}

/** A backlog whose reader may yield. What it loses must be counted. */
function yieldingBacklog(cluster: Cluster, host: ClientHost, reader: Reader, store: () => Promise<number>): Backlog {
  let stored = 0
  return {
    isOldest: true,
    async store() {
      await host.retryForever(() => host.admin.createTopic({ topic: reader.topic, queues: 1 }))
      stored = await store()
    },
    async check() {
      const { size } = await pullAll(simulatedDriver(cluster, host), { ...reader, group: 'TOOLS_CONSUMER' })
      const [storage] = await host.retryForever(() => host.admin.topicStorage(reader.topic))
      const counted = storage?.deleted.find(({ group }) => group === reader.group)?.messages ?? 0
      if (size + counted === stored) return
      throw new Violation('loss', `${reader.topic} has ${size} of ${stored} messages, and counts ${counted} as deleted`)
    },
  }
}

/** Takes its topic's whole share, and expires while its group is away. */
export function abandonedBacklog(cluster: Cluster, host: ClientHost): Backlog {
  const reader = { topic: 'abandoned', group: 'gone' }
  const driver = simulatedDriver(cluster, host)
  return yieldingBacklog(cluster, host, reader, async () => {
    await commit(driver, reader, 0)
    const stored = await fill(host, reader.topic)
    await passHours(cluster, host, RESERVED_HOURS + 4)
    if ((await pullAll(driver, reader)).size < stored) throw new Violation('loss', 'a backlog yielded to nothing')
    return stored
  })
}

/** Fills most of the room for the log for a broadcasting member that has left, so sends go on only if it yields. */
export function leftBacklog(cluster: Cluster, host: ClientHost): Backlog {
  const reader = { topic: 'left', group: 'pods' }
  const driver = {
    ...simulatedDriver(cluster, host),
    nodeAddress: () => addressOf(present(cluster.leader, 'a leader')),
  }
  const count = 70
  return yieldingBacklog(cluster, host, reader, async () => {
    // The leader must see the member before it leaves.
    await joinAsBroadcaster(driver, reader, 'replaced')
    await host.sleep(RECORDED_MS)
    await visitAsBroadcaster(driver, reader, 'replaced')
    await passHours(cluster, host, 3)
    const stored = await fill(host, reader.topic, count)
    if (stored < count) throw new Violation('rejection', 'a member that has left has stopped its topic')
    return stored
  })
}

/**
 * Its reader commits nothing, and its producer takes all that it can get, so the whole share is carried all the time.
 */
export function stuckBacklog(cluster: Cluster, host: ClientHost): Backlog {
  const reader = { topic: 'stuck', group: 'forgetful' }
  const driver = simulatedDriver(cluster, host)
  let stored = 0
  return {
    async store() {
      await host.retryForever(() => host.admin.createTopic({ topic: reader.topic, queues: 1 }))
      await commit(driver, reader, 0)
      stored = await fill(host, reader.topic)
    },
    async check() {
      const { size } = await pullAll(driver, reader)
      if (size < stored) throw new Violation('loss', `a stuck reader has ${size} of ${stored} messages`)
    },
  }
}
