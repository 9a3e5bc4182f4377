/** The workload of `periods.ts` for each client, with default settings: one producer and one ordered consumer. */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer, PushConsumer } from '../../src/client/index.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { linesOf, startJava } from '../../testkit/java/jvm.ts'
import { programClassPath } from '../../testkit/java/maven.ts'
import { checkout } from '../../testkit/paths.ts'
import { type ClientEvent, KEYS } from './periods.ts'
import type { ClientName } from './plan.ts'

/** After every attempt. It limits the resolution of the gaps. */
const PAUSE_MS = 50

export interface ClientRequest {
  /** Also the name of its topic and consumer group. */
  readonly name: ClientName
  readonly address: string
  /** For its logs. */
  readonly dir: string
  readonly onEvent: (event: ClientEvent) => void
}

const mainOf = (name: ClientName): string => (name.startsWith('grpc') ? 'GrpcFailoverLoad' : 'FailoverLoad')

/** Compiles the client's program if necessary. Maven needs the network, so call it outside the namespaces first. */
export const classPathOf = (name: ClientName): Promise<string> =>
  programClassPath(
    name.startsWith('grpc') ? 'grpc-5.2' : 'client-5.5',
    join(checkout, `chaos/java/${mainOf(name)}.java`),
  )

/** Returns a function that stops the sends. The client itself runs until this process exits. */
export const startClient = (request: ClientRequest): Promise<() => void> =>
  request.name === 'own' ? startOwn(request) : startStock(request)

async function startOwn({ name: topic, address: namesrv, onEvent }: ClientRequest): Promise<() => void> {
  const consumer = new PushConsumer({ namesrv, group: topic, from: 'first', ordered: true, log: silentLog })
  await consumer.subscribe(topic).run(({ body }) => {
    const [key = 0, sequence = 0] = String(body).split(' ').map(Number)
    onEvent({ type: 'received', key, sequence })
  })
  const producer = new Producer({ namesrv, log: silentLog })
  await producer.start()
  const stopped = new AbortController()
  const sendAll = async (key: number): Promise<void> => {
    for (let sequence = 0; !stopped.signal.aborted; await sleep(systemClock, PAUSE_MS)) {
      const type = await producer.send({ topic, body: `${key} ${sequence}` }).then(
        () => 'acknowledged' as const,
        () => 'failed' as const,
      )
      onEvent({ type, key, sequence })
      if (type === 'acknowledged') sequence++
    }
  }
  for (let key = 0; key < KEYS; key++) void sendAll(key)
  return () => stopped.abort()
}

async function startStock({ name, address, dir, onEvent }: ClientRequest): Promise<() => void> {
  const child = startJava({
    classPath: await classPathOf(name),
    main: mainOf(name),
    arguments: [address, name, String(KEYS), String(PAUSE_MS)],
    home: dir,
    properties: { 'rocketmq.log.root': join(dir, name) },
  })
  child.stderr?.on('data', (chunk: Buffer) => appendFileSync(join(dir, `${name}.log`), chunk))
  child.stdin?.on('error', () => undefined)
  linesOf(child, (line) => {
    const [type, key, sequence] = line.split(' ')
    if (type !== 'acknowledged' && type !== 'failed' && type !== 'received') return
    onEvent({ type, key: Number(key), sequence: Number(sequence) })
  })
  return () => child.stdin?.write('\n')
}
