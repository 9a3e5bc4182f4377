/** Clients that make the requests of the stock Java clients in the workload matrix, and our own client. */
import { subscriptionOf } from '../../src/client/core/subscription.ts'
import { type ReceivedMessage, receivedMessages } from '../../src/client/core/received-message.ts'
import { type Invoke, succeeded } from '../../src/client/core/broker-client.ts'
import { socketsByTls } from '../../src/client/core/client-tls.ts'
import { Producer, PushConsumer } from '../../src/client/index.ts'
import { acknowledge, pop } from '../../src/client/pop/pop-requests.ts'
import { fromMs } from '../../src/gateway/grpc/protocol.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { GrpcClient, Outcome } from '../../testkit/grpc-client.ts'
import { authority } from '../security.ts'
import { APPLICATION, PREFIX } from '../workloads/resources.ts'
import { noteEvent, START_MS } from './lockstep.ts'

export const TOPIC = `${PREFIX}Orders`
export const GROUP = `${PREFIX}Billing`
export const QUEUES = 8
const BROKER = 'broker-a'
const TAG = 'paid'
const BODY = Buffer.alloc(1_024, 'x')
const SMALL_BODY = Buffer.alloc(128, 'x')
const TIMEOUT_MS = 3_600_000
const FAILS_ONE_IN = 10

/** Starts a send. A failure ends the process, as an unhandled rejection or an exception. */
export type Send = (sequence: number) => void
/** Starts the clients of a workload. They call `done` once for each message that has completed it. */
export type Clients = (target: Target, done: () => void) => Promise<Send>

interface Target {
  readonly namesrv: string
  readonly remoting: string
  readonly grpc: string
  readonly connections: number
  readonly isSecured: boolean
}

const messageIdOf = (sequence: number): string => `7F000001166A4E0E2F2A${sequence.toString(16).padStart(12, '0')}`

const inTurn = <T>(all: readonly T[], sequence: number): T => present(all[sequence % all.length], 'a connection')

interface Remoting {
  /** Added to the properties of each message. */
  readonly properties?: () => string
  readonly consumer: 'none' | 'pull' | 'retry' | 'pop'
}

/** `DefaultMQProducer` and `DefaultMQPushConsumer`. */
export const remotingClients =
  ({ properties, consumer }: Remoting): Clients =>
  async ({ remoting: address, connections, isSecured }, done) => {
    const deps = { clock, log: silentLog }
    const security = isSecured && { credentials: APPLICATION, sockets: socketsByTls({ ca: authority() }, deps) }
    const producers = Array.from({ length: connections }, (): Invoke => {
      const client = new RemotingClient({ ...deps, ...security })
      return (to, request) => client.invoke(to, request, TIMEOUT_MS).finally(noteEvent)
    })
    const invoke = inTurn(producers, 0)
    const retryTopic = `%RETRY%${GROUP}`
    const subscription = subscriptionOf(TOPIC, TAG, START_MS)

    async function send(sequence: number): Promise<void> {
      const usual = `KEYS\u0001order-${sequence}\u0002UNIQ_KEY\u0001${messageIdOf(sequence)}\u0002WAIT\u0001true\u0002`
      const header = {
        a: 'Shop',
        b: TOPIC,
        c: 'TBW102',
        d: 4,
        e: sequence % QUEUES,
        f: 0,
        g: clock.nowMs(),
        h: 0,
        i: `${usual}${properties?.() ?? ''}TAGS\u0001${TAG}\u0002`,
        j: 0,
        k: false,
        m: false,
        n: BROKER,
      }
      succeeded(await inTurn(producers, sequence)(address, { code: RequestCode.SEND_MESSAGE_V2, header, body: BODY }))
      if (consumer === 'none') done()
    }

    async function handle(message: ReceivedMessage): Promise<void> {
      const isChosen = Number(message.keys[0]?.slice('order-'.length)) % FAILS_ONE_IN === 0
      if (consumer !== 'retry' || !isChosen || message.reconsumeTimes > 0) return done()
      const header = {
        maxReconsumeTimes: 16,
        offset: message.offset,
        bname: BROKER,
        delayLevel: 1,
        originTopic: TOPIC,
        originMsgId: message.messageId,
        unitMode: false,
        group: GROUP,
      }
      succeeded(await invoke(address, { code: RequestCode.CONSUMER_SEND_MSG_BACK, header }))
    }

    async function pullForever(topic: string, queueId: number): Promise<void> {
      for (let queueOffset = 0; ;) {
        const header = {
          queueId,
          maxMsgBytes: 262_144,
          maxMsgNums: 32,
          sysFlag: queueOffset > 0 ? 3 : 2,
          suspendTimeoutMillis: 15_000,
          commitOffset: queueOffset,
          bname: BROKER,
          topic,
          queueOffset,
          expressionType: 'TAG',
          subVersion: START_MS,
          consumerGroup: GROUP,
        }
        const response = await invoke(address, { code: RequestCode.PULL_MESSAGE, header })
        if (response.code === ResponseCode.PULL_NOT_FOUND) continue
        queueOffset = Number(succeeded(response).fields.get('nextBeginOffset'))
        for (const message of receivedMessages(response.body, { brokerName: BROKER }, false)) void handle(message)
      }
    }

    async function popForever(): Promise<void> {
      const request = { group: GROUP, topic: TOPIC, brokerName: BROKER, subscription, maxMessages: 32 }
      const settings = { invisibleMs: 60_000, pollMs: 15_000, isFromFirst: true, ordered: false }
      for (;;) {
        const messages = await pop(invoke, address, { ...request, ...settings, bornMs: clock.nowMs() })
        for (const popped of messages) void acknowledge(invoke, address, GROUP, popped).then(done)
      }
    }

    const consumerData = {
      groupName: GROUP,
      consumeType: 'CONSUME_PASSIVELY',
      messageModel: 'CLUSTERING',
      consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET',
      subscriptionDataSet: [subscription, subscriptionOf(retryTopic, '*', START_MS)],
      unitMode: false,
    }
    const heartbeat = { clientID: '127.0.0.1@cost', producerDataSet: [], consumerDataSet: [consumerData] }
    const beat = async (one: Invoke, index: number): Promise<unknown> => {
      const body = index === 0 ? heartbeat : { ...heartbeat, clientID: `127.0.0.1@${index}`, consumerDataSet: [] }
      return succeeded(await one(address, { code: RequestCode.HEART_BEAT, body: Buffer.from(JSON.stringify(body)) }))
    }
    await Promise.all(producers.map(beat))
    if (consumer === 'pop') void popForever()
    if (consumer === 'pull' || consumer === 'retry') {
      for (let queueId = 0; queueId < QUEUES; queueId++) void pullForever(TOPIC, queueId)
      void pullForever(retryTopic, 0)
    }
    return (sequence) => void send(sequence)
  }

function checked(outcome: Outcome): Outcome {
  noteEvent()
  if (outcome.code === 'OK' || outcome.code === 'MESSAGE_NOT_FOUND') return outcome
  throw new Error(`a gRPC call failed with ${outcome.code}: ${outcome.details}`)
}

/** The `Producer` and `PushConsumer` of the gRPC SDK, which have a connection each. */
export const grpcClients: Clients = async ({ grpc: address, connections, isSecured }, done) => {
  // The counted process has no use for grpc-js, which is slow to load under valgrind.
  const grpc = await import('../../testkit/grpc-client.ts')
  const headers = { 'x-mq-date-time': new Date(START_MS).toISOString().replaceAll(/[-:]|\.\d+/g, '') }
  const { ChannelCredentials } = await import('@grpc/grpc-js')
  const user = { username: APPLICATION.accessKey, password: APPLICATION.secretKey }
  const security = isSecured && { user, credentials: ChannelCredentials.createSsl(authority()) }
  const connect = (): GrpcClient => new grpc.GrpcClient(address, { headers, ...security })
  const producers = Array.from({ length: connections }, connect)
  const consumer = connect()
  const filterExpression = { type: 1, expression: TAG }
  await Promise.all(producers.map(async (producer) => checked(await producer.asProducer(TOPIC).first)))
  checked(await consumer.asConsumer(TOPIC, GROUP, 2, filterExpression).first)

  async function receiveForever(id: number): Promise<void> {
    const messageQueue = { topic: { name: TOPIC }, id, broker: { name: BROKER } }
    const request = { messageQueue, filterExpression, autoRenew: true, invisibleDuration: undefined }
    for (;;) {
      for (const delivered of checked(await consumer.receive(TOPIC, GROUP, request, TIMEOUT_MS)).messages) {
        void consumer.settle('AckMessage', GROUP, delivered).then(checked).then(done)
      }
    }
  }

  const { assignments } = checked(
    await consumer.call('QueryAssignment', {
      topic: { name: TOPIC },
      group: { name: GROUP },
      endpoints: consumer.endpoints,
    }),
  ).reply
  for (const { messageQueue } of assignments) void receiveForever(messageQueue.id)
  return (sequence) => {
    const system = {
      messageId: messageIdOf(sequence),
      tag: TAG,
      keys: [`order-${sequence}`],
      bornTimestamp: fromMs(clock.nowMs()),
      bornHost: 'shop-1',
      bodyEncoding: 1,
      queueId: sequence % QUEUES,
    }
    void inTurn(producers, sequence)
      .send(grpc.message(TOPIC, BODY, system))
      .then(checked)
  }
}

/** Our producer, which batches, and our push consumer, with their default options. */
export const ownClients: Clients = async ({ namesrv }, done) => {
  const producer = new Producer({ namesrv, group: 'Shop' })
  await producer.start()
  await new PushConsumer({ namesrv, group: GROUP, from: 'first' }).subscribe(TOPIC).run(({ body }) => {
    if (body.length === SMALL_BODY.length) done()
  })
  return () => producer.sendCallback({ topic: TOPIC, body: SMALL_BODY }, throwFailure)
}

function throwFailure(error: Error | undefined): void {
  if (error !== undefined) throw error
}
