import { randomBytes } from 'node:crypto'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Producer } from '../../../src/client/producer/producer.ts'
import { mayBeStored } from '../../../src/client/core/errors.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic, producerOf, isSend } from '../../support/sending.ts'

test('sends periodic heartbeats', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake, { heartbeatIntervalMs: 10 })
  await producer.send({ topic: 'T', body: 'hello' })
  const heartbeats = (): number => fake.requests.filter((code) => code === RequestCode.HEART_BEAT).length
  await until('heartbeats', () => heartbeats() > 2)
})

test('yields to the event loop while the responses to batches keep arriving', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake, { batch: { maxMessages: 1_024 } })
  await producer.send({ topic: 'T', body: 'first' })
  let inTurn = 0
  let inTurnMax = 0
  const count = (): void => {
    if (inTurn++ === 0) {
      setImmediate(() => {
        inTurn = 0
      })
    }
    inTurnMax = Math.max(inTurnMax, inTurn)
  }
  await Promise.all(Array.from({ length: 16_384 }, () => producer.send({ topic: 'T', body: 'x' }).then(count)))
  // One read of 64 KiB has the ids of about 2,000 messages.
  expect(inTurnMax).toBeLessThanOrEqual(4_096)
})

describe('send', () => {
  test('stores the message and returns its position', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const result = await producer.send({
      topic: 'T',
      body: 'hello',
      tag: 'A',
      keys: ['k1', 'k2'],
      properties: { colour: 'red' },
    })
    expect(result).toMatchObject({
      status: 'SEND_OK',
      queueOffset: 0,
      mayBeDuplicate: false,
      queue: { topic: 'T', brokerName: 'broker-a' },
    })
    expect(result.messageId).toMatch(/^[0-9A-F]{32}$/)
    const draft = fake.draftAt(0)
    expect(draft?.body.toString()).toBe('hello')
    expect(draft?.properties.toString()).toBe(
      `UNIQ_KEY\u0001${result.messageId}\u0002KEYS\u0001k1 k2\u0002TAGS\u0001A\u0002colour\u0001red\u0002`,
    )
  })

  test('selects queues by round-robin, explicitly and by sharding key', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const turns = []
    for (let n = 0; n < 8; n++) turns.push((await producer.send({ topic: 'T', body: 'x' })).queue.queueId)
    expect([...turns].sort((a, b) => a - b)).toEqual([0, 0, 1, 1, 2, 2, 3, 3])
    const queue = (await producer.queues('T'))[2]
    if (queue === undefined) throw new Error('no queue')
    expect((await producer.send({ topic: 'T', body: 'x', queue })).queue).toEqual(queue)
    const sharded = []
    for (let n = 0; n < 4; n++) {
      sharded.push((await producer.send({ topic: 'T', body: 'x', shardingKey: 'order 7' })).queue.queueId)
    }
    expect(new Set(sharded).size).toBe(1)
  })

  test('compresses large bodies with zlib and sysFlag 0x301, like the Java client', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    await producer.send({ topic: 'T', body: 'a'.repeat(4096) })
    await producer.send({ topic: 'T', body: 'a'.repeat(4097) })
    const [small, large] = fake.drafts('T')
    expect(small?.sysFlag).toBe(0)
    expect(large?.sysFlag).toBe(0x301)
    expect(large?.body.length).toBeLessThan(100)
  })

  test('sends a body uncompressed if compression would take it over the size limit', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxBodyBytes: 8192 })
    const body = randomBytes(8192)
    await producer.send({ topic: 'T', body })
    expect(fake.drafts('T').map((draft) => [draft.sysFlag, draft.body.length])).toEqual([[0, body.length]])
  })

  test('auto-creates a missing topic through TBW102', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const result = await producer.send({ topic: 'Fresh', body: 'x' })
    expect(result.queueOffset).toBe(0)
    expect(fake.topics.get('Fresh')?.queues).toHaveLength(4)
  })

  test('fails with CLIENT_NO_ROUTE if the topic cannot be auto-created', async () => {
    const fake = await clusterWithTopic()
    fake.autoCreate = false
    const producer = await producerOf(fake)
    await expect(producer.send({ topic: 'Fresh', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_NO_ROUTE' })
  })

  test('waits for a leader instead of reporting a missing topic while no broker has one', async () => {
    const fake = await clusterWithTopic()
    const { leader } = fake
    fake.leader = undefined
    fake.autoCreate = false
    const patient = await producerOf(fake)
    const impatient = await producerOf(fake, { sendTimeoutMs: 200 })
    const waiting = patient.send({ topic: 'Fresh', body: 'x' })
    await expect(impatient.send({ topic: 'Fresh', body: 'x' })).rejects.toMatchObject({
      code: 'CLIENT_NO_LEADER',
      message: expect.stringContaining('no broker group has a leader'),
    })
    fake.leader = leader
    fake.createTopic('Fresh')
    expect(await waiting).toMatchObject({ status: 'SEND_OK' })
  })

  test('fails if the topic has no writable queue', async () => {
    const fake = await clusterWithTopic()
    fake.createTopic('Closed', 0)
    const producer = await producerOf(fake)
    await expect(producer.send({ topic: 'Closed', body: 'x' })).rejects.toMatchObject({
      code: 'CLIENT_NO_ROUTE',
      message: expect.stringContaining('topic Closed has no writable queue'),
    })
  })

  test.each([
    ['an illegal topic', { topic: 'a b', body: 'x' }],
    ['an empty body', { topic: 'T', body: '' }],
    ['a body over the limit', { topic: 'T', body: Buffer.alloc(5 * 1024 * 1024) }],
    ['a property with a separator', { topic: 'T', body: 'x', properties: { a: 'b\u0002' } }],
    ['properties over 32,767 bytes', { topic: 'T', body: 'x', properties: { a: 'b'.repeat(33_000) } }],
    ['a delay level of 0', { topic: 'T', body: 'x', delayLevel: 0 }],
  ])('rejects %s without sending', async (_, message) => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    await expect(producer.send(message)).rejects.toMatchObject({ code: 'CLIENT_MESSAGE_ILLEGAL' })
    expect(fake.requests.filter(isSend)).toEqual([])
  })

  test('exposes the response code of a rejection', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? { code: 26, remark: 'no such group' } : undefined)
    const producer = await producerOf(fake)
    await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({
      code: 'CLIENT_REJECTED',
      cause: { responseCode: 26, remark: 'no such group' },
    })
  })

  test('fails before start and after close', async () => {
    const fake = await clusterWithTopic()
    const producer = new Producer({ namesrv: fake.namesrv })
    await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_STATE' })
    await producer.start()
    await producer.close()
    await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_CLOSED' })
  })

  test('sendOneway stores the message', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    expect(await producer.sendOneway({ topic: 'T', body: 'x' })).toBe(true)
    await producer.send({ topic: 'T', body: 'y' })
    expect(fake.bodies('T')).toEqual(['x', 'y'])
  })

  test('fails with CLIENT_OVERLOADED above maxInFlight', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlight: 2 })
    const results = await Promise.allSettled([1, 2, 3].map(() => producer.send({ topic: 'T', body: 'x' })))
    expect(results.map((result) => result.status)).toEqual(['fulfilled', 'fulfilled', 'rejected'])
    expect(results[2]).toMatchObject({ reason: { code: 'CLIENT_OVERLOADED' } })
  })

  test('never overloads when paced by waitForCapacity', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlight: 3 })
    const sends: Promise<unknown>[] = []
    for (let n = 0; n < 30; n++) {
      await producer.waitForCapacity()
      sends.push(producer.send({ topic: 'T', body: `${n}` }))
      expect(producer.inFlight).toBeLessThanOrEqual(3)
    }
    await Promise.all(sends)
    expect(fake.bodies('T')).toHaveLength(30)
    await producer.close()
    await producer.waitForCapacity()
  })

  test('can be aborted', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    const producer = await producerOf(fake)
    const controller = new AbortController()
    const sending = producer.send({ topic: 'T', body: 'x' }, { signal: controller.signal })
    controller.abort()
    await expect(sending).rejects.toMatchObject({ code: 'CLIENT_ABORTED' })
    expect(producer.inFlight).toBe(0)
  })
})

describe('leader failover', () => {
  test('resends in-flight messages to the new leader and flags them as possible duplicates', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const [first, second] = fake.nodes
    if (first === undefined || second === undefined) throw new Error('expected two nodes')
    const producer = await producerOf(fake)
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call, node) => (node === first && isSend(call.code) ? 'silence' : undefined)
    const inFlight = producer.send({ topic: 'T', body: 'in flight' })
    while (fake.requests.filter(isSend).length < 2) await new Promise(setImmediate)
    await fake.kill(first)
    fake.leader = second
    expect(await inFlight).toMatchObject({ mayBeDuplicate: true })
    expect(await producer.send({ topic: 'T', body: 'after' })).toMatchObject({ mayBeDuplicate: false })
  })

  test('keeps retrying within sendTimeoutMs while the route is stale', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const [first, second] = fake.nodes
    if (first === undefined || second === undefined) throw new Error('expected two nodes')
    const producer = await producerOf(fake)
    await producer.send({ topic: 'T', body: 'before' })
    await fake.kill(first)
    fake.leader = first
    const sends = [...Array(50).keys()].map((n) => producer.send({ topic: 'T', body: `${n}` }))
    systemClock.after(400, () => {
      fake.leader = second
    })
    await Promise.all(sends)
    expect(fake.bodies('T').slice(1).sort()).toEqual([...Array(50).keys()].map(String).sort())
  })

  test('auto-creates a topic on the new leader after caching a leaderless TBW102 route', async () => {
    for (const hadLeader of [true, false]) {
      const fake = await clusterWithTopic({ nodes: 2 })
      const [first, second] = fake.nodes
      if (first === undefined || second === undefined) throw new Error('expected two nodes')
      const producer = await producerOf(fake)
      if (hadLeader) await producer.send({ topic: 'Earlier', body: 'before' })
      await fake.kill(first)
      await producer.queues('TBW102')
      fake.leader = second
      expect(await producer.send({ topic: 'Fresh', body: 'after' })).toMatchObject({ status: 'SEND_OK' })
    }
  })

  test('switches to the new leader after a "not leader" response', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const [first, second] = fake.nodes
    if (first === undefined || second === undefined) throw new Error('expected two nodes')
    const producer = await producerOf(fake)
    await producer.send({ topic: 'T', body: 'before' })
    fake.leader = second
    expect(await producer.send({ topic: 'T', body: 'after' })).toMatchObject({ mayBeDuplicate: false })
  })

  test('times out as not stored if no leader is elected', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { sendTimeoutMs: 300 })
    await producer.send({ topic: 'T', body: 'before' })
    fake.leader = undefined
    fake.fault = (call) => (isSend(call.code) ? { code: 14, remark: 'not leader' } : undefined)
    const failure: unknown = await producer.send({ topic: 'T', body: 'x' }).catch((error: unknown) => error)
    expect(failure).toMatchObject({ code: 'CLIENT_NO_LEADER' })
    expect(mayBeStored(failure)).toBe(false)
  })
})

describe('unknown outcome', () => {
  test('is retried by default', async () => {
    const fake = await clusterWithTopic()
    let silent = 1
    fake.fault = (call) => (isSend(call.code) && silent-- > 0 ? 'silence' : undefined)
    const producer = await producerOf(fake, { attemptTimeoutMs: 100 })
    expect(await producer.send({ topic: 'T', body: 'x' })).toMatchObject({ mayBeDuplicate: true })
  })

  test('fails with CLIENT_OUTCOME_UNKNOWN if retryUnknownOutcome is false', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? 'disconnect' : undefined)
    const producer = await producerOf(fake, { retryUnknownOutcome: false })
    await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_OUTCOME_UNKNOWN' })
    expect(fake.requests.filter(isSend)).toHaveLength(1)
  })

  test('includes SYSTEM_ERROR responses', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? { code: 1, remark: 'UNKNOWN: no quorum' } : undefined)
    const producer = await producerOf(fake, { retryUnknownOutcome: false })
    await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({
      code: 'CLIENT_OUTCOME_UNKNOWN',
      message: expect.stringContaining('UNKNOWN: no quorum'),
    })
  })

  test('remains unknown even if the last attempt is rejected', async () => {
    const fake = await clusterWithTopic()
    let sends = 0
    fake.fault = (call) => {
      if (!isSend(call.code)) return undefined
      sends += 1
      return sends < 3 ? 'disconnect' : { code: 13, remark: 'illegal' }
    }
    const producer = await producerOf(fake)
    await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_OUTCOME_UNKNOWN' })
    expect(sends).toBe(3)
  })
})

test('retries a busy broker after a backoff', async () => {
  const fake = await clusterWithTopic()
  let busy = 4
  fake.fault = (call) => (isSend(call.code) && busy-- > 0 ? { code: 2, remark: 'busy' } : undefined)
  const producer = await producerOf(fake)
  expect(await producer.send({ topic: 'T', body: 'x' })).toMatchObject({ mayBeDuplicate: false, queueOffset: 0 })
})

test('backs off exponentially from a busy broker until the timeout', async () => {
  const fake = await clusterWithTopic()
  fake.fault = (call) => (isSend(call.code) ? { code: 2, remark: 'busy' } : undefined)
  const producer = await producerOf(fake, { sendTimeoutMs: 2_000 })
  await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_BUSY' })
  const attempts = fake.requests.filter(isSend).length
  expect(attempts).toBeGreaterThanOrEqual(3)
  expect(attempts).toBeLessThanOrEqual(7)
})

describe('batching', () => {
  test('sendBatch stores messages contiguously in one queue, with a result for each', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const results = await producer.sendBatch(['a', 'b', 'c'].map((body) => ({ topic: 'T', body })))
    expect(results.map((result) => result.queueOffset)).toEqual([0, 1, 2])
    expect(new Set(results.map((result) => result.queue.queueId)).size).toBe(1)
    expect(new Set(results.map((result) => result.messageId)).size).toBe(3)
    expect(fake.bodies('T')).toEqual(['a', 'b', 'c'])
  })

  test('sendBatch rejects mixed topics', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const mixed = [
      { topic: 'T', body: 'a' },
      { topic: 'U', body: 'b' },
    ]
    await expect(producer.sendBatch(mixed)).rejects.toMatchObject({ code: 'CLIENT_MESSAGE_ILLEGAL' })
  })

  test('combines the sends of one turn, with a result for each', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { batch: { maxMessages: 10 } })
    const results = await Promise.all([...Array(25).keys()].map((n) => producer.send({ topic: 'T', body: `b${n}` })))
    expect(fake.requests.filter(isSend)).toEqual(Array(3).fill(RequestCode.SEND_BATCH_MESSAGE))
    expect(fake.bodies('T').sort()).toEqual([...Array(25).keys()].map((n) => `b${n}`).sort())
    for (const [n, result] of results.entries()) {
      const queue = fake.topics.get('T')?.queues[result.queue.queueId]
      expect(queue?.[result.queueOffset]?.includes(`b${n}`)).toBe(true)
    }
    expect(new Set(results.map(({ offsetMessageId }) => offsetMessageId)).size).toBe(25)
  })

  test('does not batch a single message, or with batch: false', async () => {
    const fake = await clusterWithTopic()
    const alone = await producerOf(fake)
    await alone.send({ topic: 'T', body: 'a' })
    await Promise.all(['T', 'U'].map((topic) => alone.send({ topic, body: 'b' })))
    const plain = await producerOf(fake, { batch: false })
    await Promise.all(['c', 'd'].map((body) => plain.send({ topic: 'T', body })))
    expect(fake.requests.filter(isSend)).toEqual(Array(5).fill(RequestCode.SEND_MESSAGE_V2))
  })

  test('sends special messages individually and preserves order', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { compressOverBytes: 1000 })
    const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
    const messages = [
      { body: '0' },
      { body: '1' },
      { body: '2', delayLevel: 1 },
      { body: '3' },
      { body: '4', properties: { WAIT: 'false' } },
      { body: '5', properties: { TRAN_MSG: 'true' } },
      { body: '6'.repeat(2000) },
    ]
    await Promise.all(messages.map((message) => producer.send({ topic: 'T', queue, ...message })))
    const { SEND_BATCH_MESSAGE: batch, SEND_MESSAGE_V2: one } = RequestCode
    expect(fake.requests.filter(isSend)).toEqual([batch, one, one, one, one, one])
    expect(fake.bodies('T').slice(0, 6)).toEqual(['0', '1', '2', '3', '4', '5'])
  })

  test('resends a rejected batch message by message', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (call.code === RequestCode.SEND_BATCH_MESSAGE ? { code: 13, remark: 'no' } : undefined)
    const producer = await producerOf(fake)
    const results = await Promise.all(['a', 'b'].map((body) => producer.send({ topic: 'T', body })))
    expect(fake.bodies('T')).toEqual(['a', 'b'])
    expect(new Set(results.map(({ messageId }) => messageId)).size).toBe(2)
  })

  test('a lost response makes every outcome in the batch unknown', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? 'disconnect' : undefined)
    const producer = await producerOf(fake, { retryUnknownOutcome: false })
    const sends = await Promise.allSettled(['a', 'b'].map((body) => producer.send({ topic: 'T', body })))
    for (const send of sends) expect(send).toMatchObject({ reason: { code: 'CLIENT_OUTCOME_UNKNOWN' } })
  })

  test('counts pending messages as in flight', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlight: 3 })
    const sends = [1, 2, 3, 4].map(() => producer.send({ topic: 'T', body: 'x' }))
    expect(producer.inFlight).toBe(3)
    const settled = await Promise.allSettled(sends)
    expect(settled.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'fulfilled', 'rejected'])
    expect(producer.inFlight).toBe(0)
  })
})

describe('close', () => {
  test('waits for in-flight sends and unregisters', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const sends = [...Array(100).keys()].map((n) => producer.send({ topic: 'T', body: `${n}` }))
    await producer.close()
    expect((await Promise.allSettled(sends)).every((result) => result.status === 'fulfilled')).toBe(true)
    expect(fake.unregistered).toEqual([producer.clientId])
  })

  test('with an aborted signal fails in-flight sends', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    const producer = await producerOf(fake)
    const sending = producer.send({ topic: 'T', body: 'x' })
    sending.catch(() => undefined)
    while (!fake.requests.some(isSend)) await new Promise(setImmediate)
    await producer.close({ signal: AbortSignal.abort() })
    await expect(sending).rejects.toMatchObject({ code: 'CLIENT_OUTCOME_UNKNOWN' })
  })
})

test('fails with CLIENT_NO_NAMESRV if no name server is reachable', async () => {
  const producer = new Producer({ namesrv: '127.0.0.1:1', sendTimeoutMs: 200 })
  await producer.start()
  opened(producer)
  await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ code: 'CLIENT_NO_NAMESRV' })
})

test('detects a broker address given as namesrv', async () => {
  const fake = await clusterWithTopic()
  fake.fault = () => ({ code: 3, remark: 'request type 105 not supported' })
  const address = fake.nodes[0]?.address ?? ''
  const producer = new Producer({ namesrv: address, sendTimeoutMs: 200 })
  await producer.start()
  opened(producer)
  await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({
    code: 'CLIENT_NO_NAMESRV',
    message: expect.stringMatching(`: ${address} is not a name server$`),
  })
})

test('detects a namesrv address that uses another protocol, and warns once', async () => {
  const web = createServer((socket) => socket.on('error', () => undefined).end('HTTP/1.1 400 Bad Request\r\n\r\n'))
  await once(web.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void web.close())
  const address = `127.0.0.1:${Object(web.address()).port}`
  const log = new RecordedLog()
  const producer = new Producer({ namesrv: address, sendTimeoutMs: 500, log })
  await producer.start()
  opened(producer)
  const message = expect.stringMatching(`: ${address}: not a name server \\(it uses a different protocol\\)$`)
  await expect(producer.send({ topic: 'T', body: 'x' })).rejects.toMatchObject({ message })
  expect(log.texts).toEqual(['connection closed: the input is malformed and contains no remoting command'])
})

test('skips an unreachable name server', async () => {
  const fake = await clusterWithTopic()
  const producer = new Producer({ namesrv: `127.0.0.1:1;${fake.namesrv}` })
  await producer.start()
  opened(producer)
  expect(await producer.send({ topic: 'T', body: 'x' })).toMatchObject({ status: 'SEND_OK' })
})

test('publishes send and acknowledgement events on diagnostics channels', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake)
  const seen: unknown[] = []
  const listen = (event: unknown, name: string | symbol): void => void seen.push([name, event])
  const names = ['raftmq:client:send', 'raftmq:client:acknowledged']
  for (const name of names) subscribe(name, listen)
  try {
    const { messageId } = await producer.send({ topic: 'T', body: 'x' })
    expect(seen).toEqual([
      [names[0], expect.objectContaining({ messageId, topic: 'T', attempt: 1 })],
      [names[1], expect.objectContaining({ messageId, durationMs: expect.any(Number) })],
    ])
  } finally {
    for (const name of names) unsubscribe(name, listen)
  }
})

test.each([
  [{ namesrv: '' }, 'namesrv'],
  [{ namesrv: 'nowhere' }, 'host:port'],
  [{ namesrv: 'a:1', sendTimeoutMs: 0 }, 'sendTimeoutMs'],
  [{ namesrv: 'a:1', retries: 1.5 }, 'retries'],
  [{ namesrv: 'a:1', group: 'a b' }, 'illegal'],
  [{ namesrv: 'a:1', batch: { maxMessages: 0 } }, 'maxMessages'],
])('rejects the options %j and names the problem', (options, word) => {
  expect(() => new Producer(options)).toThrow(
    expect.objectContaining({ code: 'CLIENT_OPTION', message: expect.stringContaining(word) }),
  )
})
