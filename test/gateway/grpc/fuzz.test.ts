/** Mutated requests against a real node. `FUZZ_SEED` and `FUZZ_ROUNDS` select a longer run. */
import { connect } from 'node:http2'
import { expect, onTestFinished, test } from 'vitest'
import { mutateBytes, pick } from '../../../chaos/fuzz/mutations.ts'
import { fromMs } from '../../../src/gateway/grpc/protocol.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { type Random, seededRandom } from '../../../src/lib/prng.ts'
import { grpcFrame, message, methodNamed } from '../../../testkit/grpc-client.ts'
import { opened } from '../../support/open.ts'
import { bodies, grpcCluster, receiveAll } from './harness.ts'

const SEED = Number(process.env['FUZZ_SEED'] ?? 1)
const ROUNDS = Number(process.env['FUZZ_ROUNDS'] ?? 3_000)
const NUMBERS = [0, 1, 2, 3, 4, -1, 2 ** 31 - 1, -(2 ** 31), 2 ** 53, 2 ** 63, -(2 ** 63)]
const TEXTS = [
  '',
  ' ',
  '*',
  '||',
  '__proto__',
  '\u0001\u0002',
  '\ud800',
  '%RETRY%g',
  '%DLQ%g',
  'x'.repeat(5_000),
  '0-0-broker-a',
]

/** Keeps the types, so that the request still encodes. */
function mutate(random: Random, value: unknown): unknown {
  const isChosen = random.next() < 0.06
  if (isChosen && random.next() < 0.3 && !Array.isArray(value)) return undefined
  if (typeof value === 'number') return isChosen ? pick(random, NUMBERS) : value
  if (typeof value === 'string') {
    if (!isChosen) return value
    // Receipts are lists of numbers.
    const edited = value.replaceAll(/\d+/g, (digits) => (random.next() < 0.3 ? `${pick(random, NUMBERS)}` : digits))
    return random.next() < 0.5 ? edited : pick(random, TEXTS)
  }
  if (Array.isArray(value)) {
    return (isChosen ? [...value, ...value] : value).flatMap((item) => mutate(random, item) ?? [])
  }
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return value
  const fields = Object.entries(value).map(([name, field]) => [name, mutate(random, field)])
  return Object.fromEntries(fields.filter(([, field]) => field !== undefined))
}

test('every mutated request gets a status, without internal errors or harm to other clients', {
  timeout: 3_600_000,
}, async () => {
  const problems: unknown[] = []
  const log = {
    ...silentLog,
    error: (fields: object, text: string) => problems.push([text, fields]),
    warn: (fields: object, text: string) => text.includes('unexpectedly') && problems.push([text, fields]),
  }
  const properties = { grpcMessageTypeCheck: 'false', grpcClientConsumerMaxLongPollingTimeoutMillis: '0' }
  const servers = opened(await grpcCluster({ nodes: 1, log, properties }))
  const name = await servers.topic()
  const client = servers.connect()
  const later = { deliveryTimestamp: fromMs(Date.now() + 3_600_000) }
  const { entries } = (
    await client.send(message(name, 'x'), message(name, 'x', { messageType: 4 }), message(name, 'x', later))
  ).reply
  const [{ systemProperties }] = await receiveAll(client, [name, 'g'], 1)
  const topic = { name }
  const group = { name: 'g' }
  const filterExpression = { type: 2, expression: "a > 1 AND b = 'x'" }
  const entry = { messageId: 'id', receiptHandle: systemProperties.receiptHandle }
  const system = { tag: 't', keys: ['k'], bodyEncoding: 1, messageGroup: 'g', traceContext: 't', bornHost: 'h' }
  // Each method encodes the fields that it has.
  const fields = {
    topic,
    group,
    ...entry,
    entries: [entry],
    endpoints: client.endpoints,
    messageQueue: { topic, id: 0, broker: { name: 'broker-a' } },
    messages: [
      message(name, 'x', system, { a: '2' }),
      message(name, 'y', { ...later, messageType: 4, orphanedTransactionRecoveryDuration: fromMs(1) }),
    ],
    filterExpression,
    batchSize: 4,
    invisibleDuration: fromMs(10_000),
    attemptId: 'a',
    offset: 0,
    queryOffsetPolicy: 2,
    timestamp: fromMs(1),
    transactionId: entries[1]?.transactionId,
    resolution: 1,
    recallHandle: entries[2]?.recallHandle,
  }
  const subscription = { group, subscriptions: [{ topic, expression: filterExpression }] }
  const variants = [
    { ...fields, settings: { clientType: 1, publishing: { topics: [topic] } } },
    { ...fields, autoRenew: true, settings: { clientType: 2, requestTimeout: fromMs(1), subscription } },
  ]
  const methods =
    `QueryRoute QueryAssignment Heartbeat NotifyClientTermination Telemetry SendMessage SendMessage SendMessage
    SyncLiteSubscription RecallMessage EndTransaction ReceiveMessage AckMessage ChangeInvisibleDuration ForwardMessageToDeadLetterQueue
    PullMessage UpdateOffset GetOffset QueryOffset`.split(/\s+/)

  const session = connect(`http://${servers.address()}`)
  onTestFinished(() => session.destroy())
  const random = seededRandom(SEED)
  const statuses = new Set<string>()
  const fire = (): Promise<void> => {
    const { path, request } = methodNamed(pick(random, methods))
    const encoded = request.encode(mutate(random, pick(random, variants)) ?? {})
    const roll = random.next()
    const frame = grpcFrame(roll < 0.2 && encoded.length > 0 ? mutateBytes(random, encoded) : encoded)
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', 'x-mq-client-id': 'fuzz' }
    const stream = session.request(headers).end(roll > 0.95 ? mutateBytes(random, frame) : frame)
    let status = 'none'
    const read = (received: object): void => {
      status = Reflect.get(received, 'grpc-status') ?? status
    }
    stream.on('error', (error) => problems.push(error))
    stream.on('response', read).on('trailers', read).resume()
    return new Promise((resolve) => stream.on('close', () => resolve(void statuses.add(status))))
  }
  for (let round = 0; round < ROUNDS; round += 50) await Promise.all(Array.from({ length: 50 }, fire))

  expect(problems).toEqual([])
  expect(statuses).not.toContain('none')
  const clean = await servers.topic()
  await client.send(message(clean, 'alive'))
  expect(bodies(await receiveAll(client, [clean, 'clean'], 1))).toEqual(['alive'])
})
