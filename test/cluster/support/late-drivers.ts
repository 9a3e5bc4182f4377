/** How each gateway requests a change. A new gateway adds a driver here. */
import { validValue } from '../../../chaos/abuse/requests.ts'
import type { Operation } from '../../../src/broker/foundation/api/operation.ts'
import { CLIENT_TIMEOUT_MS } from '../../../src/domain/wait-limits.ts'
import { composite, symbols } from '../../../src/gateway/amqp/codec.ts'
import { encodeReceipt } from '../../../src/gateway/grpc/handles.ts'
import { fromMs } from '../../../src/gateway/grpc/protocol.ts'
import { consumeBindings } from '../../../src/gateway/remoting/bindings/consume.ts'
import { liteConsumeBindings } from '../../../src/gateway/remoting/bindings/lite.ts'
import { popBindings } from '../../../src/gateway/remoting/bindings/pop.ts'
import { produceBindings } from '../../../src/gateway/remoting/bindings/produce.ts'
import { bindings } from '../../../src/gateway/remoting/routes.ts'
import { sleep, systemClock } from '../../../src/lib/clock.ts'
import { describe, isObject } from '../../../src/lib/guards.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import type { Request } from '../../../src/remoting/route.ts'
import { GrpcClient, message } from '../../../testkit/grpc-client.ts'
import { RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { RawClient } from '../../gateway/amqp/raw-client.ts'
import { opened } from '../../support/open.ts'

export type Ports = { readonly remoting: number; readonly grpc: number; readonly mqtt?: number; readonly amqp?: number }

export interface LateDriver {
  readonly name: string
  readonly port: keyof Ports
  readonly isProxied: boolean
  serves(operation: Operation, isProxy: boolean): boolean
  /** Returns a function that requests each of the operations, and resolves when all have an outcome. */
  connect(port: number, operations: readonly Operation[]): () => Promise<unknown>
}

export const SUBJECT = { topic: 'T', group: 'g', key: 'k', padTo: 0 }
const { topic, group } = SUBJECT
/** The clients stay connected, so that only the deadline and the term can reveal that a request is late. */
const WAIT_MS = 60_000

const remoting =
  (requestsOf: (operation: Operation) => readonly Request[]): LateDriver['connect'] =>
  (port, operations) => {
    const client = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
    return () =>
      Promise.all(operations.flatMap(requestsOf).map((one) => client.invoke(`127.0.0.1:${port}`, one, WAIT_MS)))
  }

/** The values that a binding parses further. Any other required field is 1. */
const FIELDS = {
  topic,
  b: topic,
  consumerGroup: group,
  bname: 'broker-a',
  extraInfo: '0 1 1 0 0 broker-a 0',
  commitOrRollback: 8,
  type: 'user',
}

/** The fields of all JSON bodies. */
const BODY = {
  topic,
  topicName: topic,
  topicList: [topic],
  topicConfigList: [],
  totalQueues: 1,
  hostedQueues: {},
  consumerGroup: group,
  groupName: group,
  groupNameList: [group],
  groupConfigList: [],
  mode: 'POP',
  clientId: 'c',
  clientID: 'c',
  brokerName: 'broker-a',
  mqSet: [],
  acks: [],
  budget: 'b',
  keys: ['k'],
  username: 'u',
  password: 'p',
  subject: 'User:u',
  policies: [],
  subscriptionSet: [{ topic, group, clientId: 'c', action: 'PARTIAL_ADD', liteTopicSet: ['k'] }],
}

const routeDeps = {
  broker: { call() {} },
  identity: { address: '', regionId: '', traceOn: false },
  clock: systemClock,
  log: silentLog,
  options: { authorizationWhitelist: [] },
}

function requestsOfBindings({ name }: Operation): Request[] {
  return bindings
    .filter(({ operation }) => operation.name === name)
    .map((binding) => {
      const schema: unknown = binding.route(routeDeps).request
      const table = isObject(schema) && isObject(schema['fields']) ? schema['fields'] : {}
      const required = Object.entries(table).flatMap(([field, spec]) =>
        isObject(spec) && spec['required'] === true ? [[field, spec['kind'] === 'boolean' ? false : 1] as const] : [],
      )
      const short = { a: 'p', c: 'TBW102', d: 1, e: 0, f: 0, g: 1, h: 0 }
      const text = binding.code === RequestCode.UPDATE_BROKER_CONFIG ? 'fileReservedTime=1' : JSON.stringify(BODY)
      const body = Buffer.from(binding.code === RaftmqCode.SEND_TO_MANY_QUEUES ? '' : text)
      return { code: binding.code, header: { ...short, ...Object.fromEntries(required), ...FIELDS }, body }
    })
}

const proxied = [...produceBindings, ...consumeBindings, ...popBindings, ...liteConsumeBindings].filter(
  ({ operation }) => operation.audit === undefined && operation.name !== 'sendMany',
)

const named = { topic: { name: topic }, group: { name: group } }
const messageQueue = { topic: named.topic, id: 0, broker: { name: 'broker-a' } }
const receipt = { start: 0, popTimeMs: 1, ordered: false }
const handle = { brokerName: 'broker-a', receipt, invisibleMs: 1, retry: '0', queueId: 0, queueOffset: 0, offset: 0 }
const settled = { ...named, messageId: 'm', receiptHandle: encodeReceipt(handle) }

/** By operation. */
const grpcCalls: Readonly<Record<string, readonly [method: string, request: object]>> = {
  send: ['SendMessage', { messages: [message(topic, 'body')] }],
  commitOffset: ['UpdateOffset', { ...named, messageQueue, offset: 5 }],
  changeInvisibility: ['ChangeInvisibleDuration', { ...settled, invisibleDuration: fromMs(60_000) }],
  sendBack: ['ForwardMessageToDeadLetterQueue', settled],
}

const SHARED = symbols('shared')

export const lateDrivers: readonly LateDriver[] = [
  {
    name: 'remoting',
    port: 'remoting',
    isProxied: true,
    serves: ({ name }, isProxy) => (isProxy ? proxied : bindings).some(({ operation }) => operation.name === name),
    connect: remoting(requestsOfBindings),
  },
  {
    name: 'CALL_OPERATION',
    port: 'remoting',
    isProxied: false,
    serves: ({ isPublic }) => isPublic === true,
    connect: remoting(({ name, request }) => [
      {
        code: RaftmqCode.CALL_OPERATION,
        header: { operation: name },
        body: Buffer.from(JSON.stringify(validValue(describe(request), SUBJECT))),
      },
    ]),
  },
  {
    name: 'gRPC',
    port: 'grpc',
    isProxied: true,
    serves: ({ name }) => name in grpcCalls,
    connect(port) {
      const client = opened(new GrpcClient(`127.0.0.1:${port}`))
      return () =>
        Promise.all(
          Object.values(grpcCalls).map(([method, request]) => client.call(method, request, CLIENT_TIMEOUT_MS)),
        )
    },
  },
  {
    name: 'MQTT',
    port: 'mqtt',
    isProxied: false,
    serves: ({ name }) => name === 'mqttConnect',
    connect(port) {
      // Each CONNECT needs a connection of its own, which is opened before the fault begins.
      let client = new RawMqttClient(`127.0.0.1:${port}`)
      opened({ close: () => client.socket.destroy() })
      return async () => {
        await client.connect().catch(() => undefined)
        client.socket.destroy()
        client = new RawMqttClient(`127.0.0.1:${port}`)
        await sleep(systemClock, 200)
      }
    },
  },
  {
    name: 'AMQP',
    port: 'amqp',
    isProxied: false,
    serves: ({ name }) => name === 'deleteSubscription',
    connect(port) {
      // Closing the link of a durable subscription deletes it. The link is attached before the fault begins.
      async function subscribe() {
        const client = new RawClient(port)
        const source = composite('source', `topic://${topic}`, 1, ...Array.from({ length: 8 }, () => undefined), SHARED)
        return { client, handle: await client.attach(true, source) }
      }
      let subscribed = subscribe()
      return async () => {
        const { client, handle } = await subscribed
        client.write(composite('detach', handle, true))
        await client.next('detach').catch(() => undefined)
        client.close()
        subscribed = subscribe()
        await subscribed
      }
    },
  },
]
