/** The workload of `periods.ts` for each client, with default settings: one producer and one ordered consumer. */
import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'mqtt'
import { Producer, PushConsumer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import { compileKeyedLoad, type KeyedProgram, startKeyedLoad } from '../../testkit/java/keyed-load.ts'
import { classPath } from '../../testkit/java/maven.ts'
import { prepareSdk, type Sdk, SdkDriver, SDKS } from '../../testkit/sdks/sdk-driver.ts'
import { type ClientEvent, KEYS } from './periods.ts'

/** The same client as `java-direct`, but its servers are RocketMQ's, in controller mode. */
export const ROCKETMQ_CLIENT = 'java-rocketmq'

export type ClientName =
  | 'own'
  | 'java-direct'
  | 'java-stable'
  | 'java-proxy'
  | typeof ROCKETMQ_CLIENT
  | 'grpc-balanced'
  | 'grpc-direct'
  | `grpc-${Sdk}`
  | 'mqtt'
  | 'jms'

/** These send FIFO messages with one key, and transactions with the other. */
export const SDK_CLIENTS = SDKS.map((sdk) => `grpc-${sdk}` as const)

export const sdkOf = (name: string): Sdk | undefined => SDKS.find((sdk) => name === `grpc-${sdk}`)

/** What a client needs for a cluster with authentication and TLS. */
export interface Access {
  readonly username: string
  readonly password: string
  readonly caFile: string
}

export interface ClientRequest {
  readonly name: ClientName
  /** Also the name of its consumer group. Default: `name`. */
  readonly topic?: string
  readonly address: string
  /** Required for MQTT and JMS. */
  readonly access?: Access | undefined
  /** After every attempt. It limits the resolution of the gaps. */
  readonly pauseMs: number
  /** Runs only this half of the stock Java client, which then shares no connection with the other half. */
  readonly role?: 'producer' | 'consumer'
  /** For its logs. */
  readonly dir: string
  readonly onEvent: (event: ClientEvent) => void
  /** Kills the process of a stock client. */
  readonly signal?: AbortSignal
}

const programOf = (name: ClientName): KeyedProgram =>
  name === 'jms' ? 'JmsLoad' : name.startsWith('grpc') ? 'GrpcLoad' : 'RemotingLoad'

/** Installing a client needs the network, so call this outside the namespaces first. */
export async function compileClients(names: readonly ClientName[]): Promise<void> {
  for (const name of names) {
    const sdk = sdkOf(name)
    if (name === ROCKETMQ_CLIENT) await classPath('server-5.5')
    if (sdk !== undefined) await prepareSdk(sdk)
    else if (name !== 'own' && name !== 'mqtt') await compileKeyedLoad(programOf(name))
  }
}

/** Returns a function that stops the sends. The client itself runs until this process exits. */
export function startClient(request: ClientRequest): Promise<() => void> {
  const sdk = sdkOf(request.name)
  if (sdk !== undefined) return startSdk(sdk, request)
  if (request.name === 'own') return startOwn(request)
  return request.name === 'mqtt' ? startMqtt(request) : startStock(request)
}

export const ownOptions = (namesrv: string, access: Access | undefined) => ({
  namesrv,
  log: silentLog,
  ...(access && { accessKey: access.username, secretKey: access.password, tls: { ca: readFileSync(access.caFile) } }),
})

function received(body: string): ClientEvent {
  const [key = 0, sequence = 0] = body.split(' ').map(Number)
  return { type: 'received', key, sequence }
}

function startSending(
  { name, pauseMs, dir, onEvent }: ClientRequest,
  send: (body: string) => Promise<unknown>,
): () => void {
  const stopped = new AbortController()
  const sendAll = async (key: number): Promise<void> => {
    for (let sequence = 0; !stopped.signal.aborted; await sleep(systemClock, pauseMs)) {
      const type = await send(`${key} ${sequence}`).then(
        () => 'acknowledged' as const,
        (error: unknown) => {
          appendFileSync(join(dir, `${name}.log`), `${new Date().toISOString()} ${errorMessage(error)}\n`)
          return 'failed' as const
        },
      )
      onEvent({ type, key, sequence })
      if (type === 'acknowledged') sequence++
    }
  }
  for (let key = 0; key < KEYS; key++) void sendAll(key)
  return () => stopped.abort()
}

async function startOwn(request: ClientRequest): Promise<() => void> {
  const { name, topic = name, address, access, onEvent } = request
  const options = ownOptions(address, access)
  const producer = new Producer(options)
  await producer.start()
  const consumer = new PushConsumer({ ...options, group: topic, from: 'first', ordered: true })
  await consumer.subscribe(topic).run(({ body }) => onEvent(received(String(body))))
  return startSending(request, (body) => producer.send({ topic, body }))
}

/** A transaction counts as acknowledged when it is committed. */
async function startSdk(sdk: Sdk, request: ClientRequest): Promise<() => void> {
  const { name, topic = name, address, onEvent } = request
  const driver = await SdkDriver.start(sdk, address)
  try {
    await driver.run('produce', topic)
    await driver.consume(topic, 0, (body) => onEvent(received(body)))
  } catch (error) {
    driver.kill()
    throw error
  }
  return startSending(request, (body) => driver.run(body.startsWith('0 ') ? 'send' : 'commit', topic, body))
}

/** MQTT.js with QoS 1 and persistent sessions. It also reconnects after a refusal, which is not its default. */
async function startMqtt(request: ClientRequest): Promise<() => void> {
  const { name, topic = name, address, onEvent } = request
  const { username, password, caFile } = present(request.access, 'credentials for MQTT')
  const options = { username, password, ca: readFileSync(caFile), clean: false, reconnectOnConnackError: true }
  const open = (clientId: string) =>
    connect(`mqtts://${address}`, { clientId, ...options }).on('error', () => undefined)
  const subscriber = open('subscriber').on('message', (_topic, body) => onEvent(received(String(body))))
  await subscriber.subscribeAsync(topic, { qos: 1 }).catch((error: unknown) => {
    subscriber.end(true)
    throw error
  })
  const publisher = open('publisher')
  return startSending(request, (body) => publisher.publishAsync(topic, body, { qos: 1 }))
}

const EVENT_TYPES = new Map<string, ClientEvent['type']>([
  ['acknowledged', 'acknowledged'],
  ['indeterminate', 'failed'],
  ['delivered', 'received'],
])

async function startStock(request: ClientRequest): Promise<() => void> {
  const { name, topic = name, address, access, pauseMs, role, dir, onEvent, signal } = request
  const onLine = (line: string): void => {
    const [word = '', key, sequence] = line.split(' ')
    const type = EVENT_TYPES.get(word)
    if (type !== undefined) onEvent({ type, key: Number(key), sequence: Number(sequence) })
  }
  const settings = {
    address,
    topic,
    username: access?.username,
    password: access?.password,
    keys: role === 'consumer' ? 0 : KEYS,
    pauseMs,
    repeatsFailedSends: true,
    isProducerOnly: role === 'producer',
  }
  const child = await startKeyedLoad(programOf(name), settings, { dir, name, onLine })
  if (signal?.aborted === true) child.kill('SIGKILL')
  signal?.addEventListener('abort', () => child.kill('SIGKILL'))
  return () => child.stdin?.write('\n')
}
