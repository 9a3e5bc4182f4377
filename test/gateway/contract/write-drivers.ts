/** Every way in which a client can store a message. A new gateway adds a driver here. */
import { randomUUID } from 'node:crypto'
import rhea from 'rhea'
import { composite } from '../../../src/gateway/amqp/codec.ts'
import { encodeBatch } from '../../../src/message/batch.ts'
import { encodeProperties } from '../../../src/message/properties.ts'
import { decodePartResults, encodeSendParts, sendPartLength } from '../../../src/message/send-parts.ts'
import { MQTT_TOPIC } from '../../../src/message/topic-name.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { GrpcClient, message } from '../../../testkit/grpc-client.ts'
import { RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { Api } from '../../cluster/http-api/harness.ts'
import { opened } from '../../support/open.ts'
import { outcomeOf, RawClient } from '../amqp/raw-client.ts'

/** `host:port`, except for the URL of the HTTP API. */
export type Endpoints = Readonly<Record<'remoting' | 'grpc' | 'amqp' | 'mqtt' | 'http', string>>

export interface WriteDriver {
  readonly topic: string
  /** Sends on a new connection, with a new message id. Resolves with whether the protocol reported success. */
  readonly send: (endpoints: Endpoints, body: string, idempotencyKey: string) => Promise<boolean>
}

export const TOPIC = 'writes'

const propertiesOf = (key: string): string =>
  encodeProperties(Object.entries({ UNIQ_KEY: randomUUID(), IDEMPOTENCY_KEY: key })).toString()
const memberOf = (body: string, key: string) => ({ flag: 0, body: Buffer.from(body), properties: propertiesOf(key) })
const header = () => ({ b: TOPIC, e: '0', f: '0', g: String(Date.now()), h: '0' })

async function sendAmqp({ amqp }: Endpoints, body: string, key: string, isTransacted: boolean): Promise<boolean> {
  const client = new RawClient(Number(amqp.split(':')[1]))
  const target = await client.attach(false, composite('target', TOPIC))
  const payload = rhea.message.encode({
    body,
    message_id: randomUUID(),
    application_properties: { IDEMPOTENCY_KEY: key },
  })
  if (!isTransacted) return outcomeOf(await client.transfer(target, payload)) === 'accepted'
  const coordinator = await client.attach(false, composite('coordinator'))
  const transaction = await client.declare(coordinator)
  await client.transfer(target, payload, transaction)
  return (await client.commit(coordinator, transaction)) === 'accepted'
}

export function mqttClient({ mqtt }: Endpoints): RawMqttClient {
  const client = new RawMqttClient(mqtt)
  opened({ close: () => client.socket.destroy() })
  return client
}

const mqttDriver = (qos: 1 | 2, retain: boolean): WriteDriver => ({
  topic: MQTT_TOPIC,
  async send(endpoints, body, key) {
    const client = mqttClient(endpoints)
    await client.connect()
    const rest = { retain, properties: { userProperties: { IDEMPOTENCY_KEY: key } } }
    return (await client.publish('writes', body, qos, rest).catch(() => undefined)) === 0
  },
})

const driver = (send: WriteDriver['send']): WriteDriver => ({ topic: TOPIC, send })

export const writeDrivers = {
  remoting: driver(async ({ remoting }, body, key) => {
    const { code } = await sendRaw(remoting, RequestCode.SEND_MESSAGE_V2, { ...header(), i: propertiesOf(key) }, body)
    return code === 0
  }),
  SEND_BATCH_MESSAGE: driver(async ({ remoting }, body, key) => {
    const batch = encodeBatch([memberOf(body, key)])
    return (await sendRaw(remoting, RequestCode.SEND_BATCH_MESSAGE, { ...header(), m: 'true' }, batch)).code === 0
  }),
  SEND_TO_MANY_QUEUES: driver(async ({ remoting }, body, key) => {
    const request = { topic: TOPIC, bornMs: Date.now(), isBatch: false, ...memberOf(body, key) }
    const part = { queue: { queueId: 0 }, request }
    const parts = encodeSendParts([part], sendPartLength(part))
    const fields = { producerGroup: 'P', defaultTopic: 'TBW102', defaultTopicQueueNums: '1' }
    const response = await sendRaw(remoting, RaftmqCode.SEND_TO_MANY_QUEUES, fields, parts)
    return response.code === 0 && decodePartResults(response.body, 1)[0]?.code === 0
  }),
  gRPC: driver(async ({ grpc }, body, key) => {
    const client = opened(new GrpcClient(grpc))
    return (await client.send(message(TOPIC, body, {}, { IDEMPOTENCY_KEY: key }))).code === 'OK'
  }),
  JMS: driver((endpoints, body, key) => sendAmqp(endpoints, body, key, false)),
  'a JMS transaction': driver((endpoints, body, key) => sendAmqp(endpoints, body, key, true)),
  'MQTT with QoS 1': mqttDriver(1, false),
  'retained MQTT with QoS 2': mqttDriver(2, true),
  HTTP: driver(async ({ http: url }, body, key) => {
    const input = { topic: TOPIC, body, properties: { IDEMPOTENCY_KEY: key } }
    return (await new Api({ url }).status('sendMessage', input)) === 200
  }),
} as const
