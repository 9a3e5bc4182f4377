/** Two broker groups, each with its own gateway. `test/interop` compares the statuses with RocketMQ's proxy. */
import { gunzipSync, gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { Admin, DeadLetters, Producer } from '../../../src/client/index.ts'
import { consistentHash } from '../../../src/lib/consistent-hash.ts'
import { fromMs, toNumber } from '../../../src/gateway/grpc/protocol.ts'
import { routeEndpoints } from '../../../src/gateway/grpc/routes.ts'
import { codeName, message } from '../../../testkit/grpc-client.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { bodies, type GrpcCluster, grpcCluster, receiveAll, uniqueName } from './harness.ts'

const INVISIBLE_MS = 12_000
const NO_WAIT = { longPollingTimeout: fromMs(0) }
let servers: GrpcCluster

beforeAll(async () => {
  const properties = {
    defaultInvisibleTimeMills: String(INVISIBLE_MS),
    transactionTimeOut: '100',
    transactionCheckInterval: '300',
    transactionCheckMax: '1000',
  }
  servers = await grpcCluster({ nodes: 1, brokers: 2, properties })
})

afterAll(() => servers.close())

/** A topic on the second group, which the first gateway reaches over the network. */
async function remote(type?: string): Promise<readonly [topic: string, group: string]> {
  return [await servers.topic({ broker: 'broker-b', ...(type && { type }) }), uniqueName('group')]
}

async function configure(groupName: string, settings: object): Promise<void> {
  for (const { address } of servers.cluster.nodes) {
    await sendRaw(address, 200, {}, JSON.stringify({ groupName, ...settings }))
  }
}

describe('SendMessage', () => {
  test('spreads messages over all groups, and keeps a message group in one queue', async () => {
    const client = servers.connect()
    const normal = await servers.topic()
    const fifo = await servers.topic({ type: 'FIFO' })
    for (let at = 0; at < 32; at++) await client.send(message(normal, `${at}`, { messageId: `ID${at}` }))
    const messages = await receiveAll(client, [normal, uniqueName('group')], 32)
    expect(new Set(messages.map(({ systemProperties: { storeHost, queueId } }) => storeHost + queueId)).size).toBe(8)
    for (const offset of [0, 1, 2, 3, 4, 5]) {
      const { reply } = await servers.connect(offset % 2).send(message(fifo, 'x', { messageGroup: 'key' }))
      expect(reply.entries.map((entry) => toNumber(entry.offset))).toEqual([offset])
    }
  })

  test("hashes like Guava's consistentHash", () => {
    // From Guava's HashingTest.
    expect([0, 1, 2, 3, 4, 5, 6].map((key) => consistentHash(key, 100))).toEqual([0, 55, 62, 8, 45, 59, 86])
  })

  test('returns one entry per message of a batch, also for delayed messages', async () => {
    const client = servers.connect()
    const [topic] = await remote()
    const [delayTopic, group] = await remote('DELAY')
    const { reply } = await client.send(...['a', 'b', 'c'].map((id) => message(topic, id, { messageId: id })))
    expect(reply.entries.map(({ messageId, offset }) => `${messageId}@${toNumber(offset)}`)).toEqual([
      'a@0',
      'b@1',
      'c@2',
    ])
    const inMs = (ms: number) => message(delayTopic, `${ms}`, { deliveryTimestamp: fromMs(Date.now() + ms) })
    const delayed = await client.send(inMs(3_600_000), inMs(100))
    expect(delayed.reply.entries.map(({ status }) => codeName(status))).toEqual(['OK', 'OK'])
    const recall = { topic: { name: delayTopic }, recallHandle: delayed.reply.entries[0]?.recallHandle }
    expect((await servers.connect(1).call('RecallMessage', recall)).reply.messageId).toBe(
      delayed.reply.entries[0]?.messageId,
    )
    expect(bodies(await receiveAll(client, [delayTopic, group], 1))).toEqual(['100'])
  })

  test('does not let any field inject a property', async () => {
    const client = servers.connect()
    const [topic] = await remote()
    const text = 'x\u0002DELAY\u00013'
    const fields = [{ messageId: text }, { bornHost: text }, { traceContext: text }, { tag: text }, { keys: [text] }]
    for (const system of [...fields, { messageGroup: text }]) {
      expect((await client.send(message(topic, 'x', system))).code).toMatch(/^ILLEGAL_|BAD_REQUEST/)
    }
  })

  test('rejects unknown types and huge batches', async () => {
    const client = servers.connect()
    const [topic] = await remote()
    expect((await client.send(message(topic, 'x', { messageType: 7 }))).code).toBe(
      'MESSAGE_PROPERTY_CONFLICT_WITH_TYPE',
    )
    expect((await client.send(...Array.from({ length: 1_025 }, () => message(topic, 'x')))).code).toBe('BAD_REQUEST')
  })

  test('bounds gzip bodies by their inflated size', async () => {
    const client = servers.connect()
    const [topic] = await remote()
    const zipped = (bytes: number) => message(topic, gzipSync(Buffer.alloc(bytes)), { bodyEncoding: 2 })
    expect((await client.send(zipped(5_000_000))).code).toBe('MESSAGE_BODY_TOO_LARGE')
    expect((await client.send(zipped(3_000_000), zipped(3_000_000))).code).toBe('MESSAGE_BODY_TOO_LARGE')
    expect((await client.send(message(topic, 'x', { bodyEncoding: 2 }))).code).toBe('MESSAGE_CORRUPTED')
  })

  test('reports the original ids and offsets for the duplicates in a batch', async () => {
    const client = servers.connect()
    const topic = uniqueName('topic')
    await new Admin(servers.connection).createTopic({
      topic,
      broker: 'broker-b',
      queues: 1,
      deduplicationWindowMs: 600_000,
    })
    const send = async (...ids: readonly string[]) => {
      const batch = ids.map((messageId) => message(topic, 'x', { messageId }, { IDEMPOTENCY_KEY: messageId.charAt(0) }))
      const { code, reply } = await client.send(...batch)
      return code === 'OK' && reply.entries.map(({ messageId, offset }) => `${messageId}@${toNumber(offset)}`)
    }
    expect(await until('the topic has a route', () => send('a1', 'b1'))).toEqual(['a1@0', 'b1@1'])
    expect(await send('b2', 'c2', 'a2', 'c3')).toEqual(['b1@1', 'c2@2', 'a1@0', 'c2@2'])
  })

  test('stores a retry once if the topic has a deduplication window', async () => {
    const topic = await servers.topic()
    const queues = { readQueueNums: '4', writeQueueNums: '4', perm: '6' }
    for (const { address } of servers.cluster.nodes) {
      await sendRaw(address, 17, { topic, ...queues, attributes: '+deduplication.window.ms=600000' })
    }
    const byId = message(topic, 'id')
    const byKey = () => message(topic, 'key', {}, { IDEMPOTENCY_KEY: 'k' })
    const reportedIds = new Set<string | undefined>()
    for (let retry = 0; retry < 6; retry++) {
      for (const one of [byId, byKey()]) {
        const { code, reply } = await servers.connect(retry % 2).send(one)
        expect(code).toBe('OK')
        reportedIds.add(reply.entries[0]?.messageId)
      }
    }
    const client = servers.connect()
    const group = uniqueName('group')
    const stored = await receiveAll(client, [topic, group], 2)
    expect(bodies(stored).sort()).toEqual(['id', 'key'])
    expect(reportedIds).toEqual(new Set(stored.map(({ systemProperties }) => systemProperties.messageId)))
    for (const name of ['broker-a', 'broker-b']) {
      const messageQueue = { topic: { name: topic }, broker: { name } }
      expect((await client.receive(topic, group, { messageQueue, ...NO_WAIT })).code).toBe('MESSAGE_NOT_FOUND')
    }
  })
})

describe('ReceiveMessage', () => {
  test('delivers compressed messages of remoting producers in a form that SDKs can read', async () => {
    const [topic, group] = await remote()
    const producer = opened(new Producer({ namesrv: servers.cluster.namesrv }))
    await producer.start()
    for (const bytes of [10_000, 2_000_000]) await producer.send({ topic, body: 'x'.repeat(bytes) })
    const messages = await receiveAll(servers.connect(), [topic, group], 2)
    const sizes = messages.map(
      ({ body, systemProperties }) => (systemProperties.bodyEncoding === 2 ? gunzipSync(body) : body).length,
    )
    expect(sizes.sort((a, b) => a - b)).toEqual([10_000, 2_000_000])
  })

  test('gives receipts that another gateway accepts', async () => {
    const [topic, group] = await remote()
    const first = servers.connect(0)
    const second = servers.connect(1)
    await first.send(message(topic, 'acked'), message(topic, 'returned'))
    const [acked, returned = acked] = await receiveAll(first, [topic, group], 2)
    expect((await second.settle('AckMessage', group, acked)).code).toBe('OK')
    for (const one of [acked, returned]) await second.settle('ChangeInvisibleDuration', group, one)
    const again = await receiveAll(first, [topic, group], 1)
    expect(again).toMatchObject([
      { topic: { name: topic }, body: returned.body, systemProperties: { deliveryAttempt: 2 } },
    ])
    expect((await second.settle('AckMessage', group, again[0])).code).toBe('OK')
  })

  test('does not give messages to a cancelled poll', async () => {
    const [topic, group] = await remote()
    const gone = servers.connect()
    const client = servers.connect()
    const poll = gone.receive(topic, group)
    const header = { topic, consumerGroup: group, queueId: '-1' }
    await until('the poll waits', async () => {
      const { extFields } = await sendRaw(servers.cluster.nodes[1]?.address ?? '', 200_055, header)
      return extFields?.['pollingNum'] === '1'
    })
    gone.close()
    expect((await poll).code).toBe('grpc:CANCELLED')
    await client.send(message(topic, 'x'))
    expect(bodies(await receiveAll(client, [topic, group], 1))).toEqual(['x'])
  })

  test('dead-letters a message after its last attempt, or on request', async () => {
    const [topic, group] = await remote()
    const client = servers.connect()
    await configure(group, { retryMaxTimes: 0 })
    await client.send(message(topic, 'exhausted'), message(topic, 'forwarded'))
    const [exhausted, forwarded = exhausted] = await receiveAll(client, [topic, group], 2)
    await client.settle('ChangeInvisibleDuration', group, exhausted)
    const stale = await client.settle('ForwardMessageToDeadLetterQueue', group, forwarded, { messageId: 'another' })
    expect(stale.code).not.toBe('OK')
    expect((await client.settle('ForwardMessageToDeadLetterQueue', group, forwarded)).code).toBe('OK')
    const dead: string[] = []
    await until('both are dead letters', async () => {
      expect((await client.receive(topic, group, NO_WAIT)).messages).toEqual([])
      return dead.push(...bodies((await client.receive(`%DLQ%${group}`, 'inspector', NO_WAIT)).messages)) === 2
    })
    expect(dead.sort()).toEqual(['exhausted', 'forwarded'])
  })

  test.each([false, true])('delivers a resent dead letter to its group only (FIFO: %s)', async (isFifo) => {
    const [topic, group] = await remote(isFifo ? 'FIFO' : undefined)
    const client = servers.connect()
    await configure(group, { consumeMessageOrderly: isFifo })
    await client.send(message(topic, 'dead', isFifo ? { messageGroup: 'key' } : {}))
    const other = uniqueName('other')
    await receiveAll(client, [topic, other], 1)
    const producer = opened(new Producer({ namesrv: servers.cluster.namesrv, group: 'p' }))
    await producer.start()
    const letters = new DeadLetters(servers.connection, group)
    let [received] = await receiveAll(client, [topic, group], 1)
    const { messageId } = received.systemProperties
    // The second time, the message fails in the retry topic.
    for (let round = 0; round < 2; round++) {
      expect((await client.settle('ForwardMessageToDeadLetterQueue', group, received)).code).toBe('OK')
      await until('it is resent', async () => (await letters.resend((letter) => producer.send(letter))) === 1)
      ;[received] = await receiveAll(client, [topic, group], 1)
      expect(received).toMatchObject({ topic: { name: topic }, systemProperties: { messageId, deliveryAttempt: 1 } })
    }
    expect((await client.receive(topic, other, NO_WAIT)).messages).toEqual([])
  })

  test('holds back a FIFO queue until its messages are acknowledged', async () => {
    const [topic, group] = await remote('FIFO')
    const client = servers.connect()
    await configure(group, { consumeMessageOrderly: true })
    for (const body of ['1', '2']) await client.send(message(topic, body, { messageGroup: 'key' }))
    const [first] = await receiveAll(client, [topic, group], 1, { batchSize: 1 })
    expect((await client.receive(topic, group, NO_WAIT)).code).toBe('MESSAGE_NOT_FOUND')
    await servers.connect(1).settle('AckMessage', group, first)
    expect(bodies([first, ...(await receiveAll(client, [topic, group], 1))])).toEqual(['1', '2'])
  })

  test('does not release the FIFO messages of a slow push consumer', async () => {
    const [topic, group] = await remote('FIFO')
    const push = servers.connect()
    await configure(group, { consumeMessageOrderly: true })
    await push.send(message(topic, 'slow', { messageGroup: 'key' }))
    await receiveAll(push, [topic, group], 1, { autoRenew: true })
    const wait = { longPollingTimeout: fromMs(3_200) }
    expect((await servers.connect(1).receive(topic, group, wait)).code).toBe('MESSAGE_NOT_FOUND')
  })

  test("renews a push consumer's messages, and releases them when it terminates", async () => {
    const [topic, group] = await remote()
    const push = servers.connect()
    const other = servers.connect(1)
    await push.asConsumer(topic, group, 2).first
    await push.send(message(topic, 'slow'), message(topic, 'abandoned'))
    const [slow] = await receiveAll(push, [topic, group], 2, { autoRenew: true })
    const wait = { longPollingTimeout: fromMs(INVISIBLE_MS + 2_000) }
    expect((await other.receive(topic, group, wait)).code).toBe('MESSAGE_NOT_FOUND')
    // The time in the receipt has passed, but another gateway accepts it for as long as that delivery lasts.
    expect((await other.settle('AckMessage', `${group}-other`, slow)).code).toBe('INVALID_RECEIPT_HANDLE')
    expect((await other.settle('AckMessage', group, slow)).code).toBe('OK')
    expect((await other.settle('AckMessage', group, slow)).code).toBe('INVALID_RECEIPT_HANDLE')
    expect((await push.settle('AckMessage', group, slow)).code).toBe('OK')
    await push.call('NotifyClientTermination', { group: { name: group } })
    expect(bodies(await receiveAll(other, [topic, group], 1))).toEqual(['abandoned'])
  })

  test.each([false, true])(
    'a lost push consumer costs only its oldest message an attempt (FIFO: %s)',
    async (isFifo) => {
      const [topic, group] = await remote(isFifo ? 'FIFO' : undefined)
      await configure(group, { consumeMessageOrderly: isFifo })
      const push = servers.connect()
      const other = servers.connect()
      await push.asConsumer(topic, group, 2).first
      await push.send(...['a', 'b', 'c'].map((body) => message(topic, body, isFifo ? { messageGroup: 'key' } : {})))
      await receiveAll(push, [topic, group], 3, { autoRenew: true })
      await push.call('NotifyClientTermination', { group: { name: group } })
      const again = await receiveAll(other, [topic, group], 3)
      const attempts = again.map(({ body, systemProperties }) => `${String(body)} ${systemProperties.deliveryAttempt}`)
      expect(attempts).toEqual(['a 2', 'b 1', 'c 1'])
    },
  )

  test('does not count a delivery that the consumer suspends', async () => {
    const [topic, group] = await remote()
    const client = servers.connect()
    await client.send(message(topic, 'x'))
    const [first] = await receiveAll(client, [topic, group], 1)
    await client.settle('ChangeInvisibleDuration', group, first, { suspend: true })
    expect(await receiveAll(client, [topic, group], 1)).toMatchObject([{ systemProperties: { deliveryAttempt: 1 } }])
  })
})

describe('Telemetry', () => {
  test('asks a producer at any gateway about a pending transaction', async () => {
    const [topic, group] = await remote('TRANSACTION')
    const sender = servers.connect(1)
    const checker = servers.connect(0)
    await sender.send(message(topic, 'half', { messageType: 4, messageId: 'HALF' }))
    const { commands } = checker.asProducer(topic)
    const check = await until('a check arrives', () => commands.at(-1)?.recoverOrphanedTransactionCommand ?? undefined)
    expect(check.message).toMatchObject({ topic: { name: topic }, systemProperties: { messageId: 'HALF' } })
    const end = { topic: { name: topic }, transactionId: check.transactionId, resolution: 1, source: 2 }
    expect((await sender.call('EndTransaction', end)).code).toBe('OK')
    expect(bodies(await receiveAll(sender, [topic, group], 1))).toEqual(['half'])
  })

  test('checks transactions on a topic that the producer did not declare', async () => {
    const [topic] = await remote('TRANSACTION')
    const client = servers.connect()
    const { commands, first } = client.asProducer()
    await first
    await client.send(message(topic, 'half', { messageType: 4 }))
    await until('a check arrives', () => commands.some((command) => command.recoverOrphanedTransactionCommand))
  })

  test("relays an administrator's request for a stack trace", async () => {
    const [topic, group] = await remote()
    const client = servers.connect()
    const { stream } = client.asConsumer(topic, group)
    stream.on('data', ({ printThreadStackTraceCommand: command }) => {
      if (command) stream.write({ threadStackTrace: { nonce: command.nonce, threadStackTrace: 'at main' } })
    })
    const header = { consumerGroup: group, clientId: client.clientId, jstackEnable: 'true' }
    await until('the trace is returned', async () => {
      const { body } = await sendRaw(servers.cluster.nodes[1]?.address ?? '', 307, header)
      return body.includes('"jstack":"at main"')
    })
  })
})

test('pulls from an offset and stores the offset', async () => {
  const [topic, name] = await remote()
  const client = servers.connect()
  await client.send(...['Aa', 'BB', 'Aa'].map((tag, at) => message(topic, `${at}`, { tag, messageId: 'X' })))
  const queues = (await client.call('QueryRoute', { topic: { name: topic } })).reply.messageQueues
  const offsetOf = async (method: string, request: object) =>
    toNumber((await client.call(method, request)).reply.offset)
  const ends = await Promise.all(
    queues.map((queue) => offsetOf('QueryOffset', { messageQueue: queue, queryOffsetPolicy: 1 })),
  )
  const at = { group: { name }, messageQueue: queues[ends.indexOf(3)] }
  expect(await offsetOf('QueryOffset', { ...at, queryOffsetPolicy: 2, timestamp: fromMs(1) })).toBe(0)
  const pull = async (offset: number) => {
    const filterExpression = { type: 1, expression: 'Aa' }
    const { code, messages, replies } = await client.call('PullMessage', {
      ...at,
      offset,
      batchSize: 32,
      filterExpression,
    })
    return [code, bodies(messages), toNumber(replies.at(-1)?.nextOffset ?? -1)]
  }
  expect(await pull(0)).toEqual(['OK', ['0', '2'], 3])
  expect(await pull(3)).toEqual(['OK', [], 3])
  expect((await pull(-1))[0]).toBe('ILLEGAL_OFFSET')
  expect((await client.call('GetOffset', at)).code).toBe('OFFSET_NOT_FOUND')
  expect((await client.call('UpdateOffset', { ...at, offset: 2 })).code).toBe('OK')
  expect(await offsetOf('GetOffset', at)).toBe(2)
})

const node = (version: string) => ({ 'x-mq-language': 'HTTP', 'x-mq-client-version': version })

describe('the endpoints of a route', () => {
  const known = [1, 2, 3].map((port) => ({ host: '10.0.0.1', port }))
  const text = (addresses: typeof known, headers = {}, grpcStableAddress?: (typeof known)[0]): string =>
    routeEndpoints({ scheme: 1, addresses }, { call: { headers } }, { grpcEndpoints: known, grpcStableAddress })
      .addresses.map(({ host, port }) => `${host}:${port}`)
      .join()

  test("start with the client's own and add the other gateways", () => {
    expect(text(known.slice(1, 2))).toBe('10.0.0.1:2,10.0.0.1:1,10.0.0.1:3')
  })

  test('are only grpcStableAddress if it is set', () => {
    expect(text(known, node('1.0.8'), { host: 'balancer', port: 9 })).toBe('balancer:9')
  })

  test('do not bypass a load balancer', () => {
    expect(text([{ host: '10.0.0.9', port: 1 }])).toBe('10.0.0.9:1')
  })

  test('form a valid grpc-js target for the known versions of the Node.js SDK', () => {
    expect(text(known.slice(0, 1), node('1.0.8'))).toBe('ipv4:10.0.0.1:1,10.0.0.1:2,10.0.0.1:3')
    expect(text(known.slice(0, 1), node('2.0.0'))).toBe('10.0.0.1:1')
  })
})
