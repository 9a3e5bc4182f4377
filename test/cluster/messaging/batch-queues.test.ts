/**
 * Batch queues, and ordinary topics for compressed batches, store a batch as one record. Consumers see no difference.
 */
import { expect, test, vi } from 'vitest'
import {
  Admin,
  AdminConnection,
  DeadLetters,
  Messages,
  PopConsumer,
  Producer,
  PushConsumer,
  sql,
  tag,
} from '../../../src/client/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { encodeBatch } from '../../../src/message/batch.ts'
import { compressBody, compressionSysFlag } from '../../../src/message/compression.ts'
import { SysFlag } from '../../../src/message/sys-flag.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { GrpcClient } from '../../../testkit/grpc-client.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { bodies, receiveAll } from '../../gateway/grpc/harness.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'

const PATIENT = { timeout: 60_000, interval: 20 }
const topic = 'batched'
const INNER = SysFlag.innerBatch | SysFlag.needUnwrap
const QUEUE_TYPES = ['BatchCQ', 'SimpleCQ'] as const
type QueueType = (typeof QUEUE_TYPES)[number]

async function setUp(
  options: Parameters<typeof startCluster>[0],
  deduplicationWindowMs?: number,
  queueType: QueueType = 'BatchCQ',
) {
  const properties = {
    enablePropertyFilter: 'true',
    grpcClientConsumerMinLongPollingTimeoutMillis: '0',
  }
  const cluster = opened(await startCluster({ ...options, properties }))
  const connection = opened(new AdminConnection({ namesrv: cluster.namesrv }))
  const admin = new Admin(connection)
  await admin.createTopic({ topic, queues: 1, queueType, deduplicationWindowMs })
  await vi.waitFor(() => admin.topicStats(topic), PATIENT)
  const messages = new Messages(connection)
  const stored = async (): Promise<string[]> => {
    const found: string[] = []
    for await (const { queueOffset, body } of messages.range({ topic })) found.push(`${queueOffset} ${body.toString()}`)
    return found
  }
  /** Sends as a stock client does. */
  const send = async (body: Buffer, fields: Readonly<Record<string, string>> = {}) => {
    const header = { b: topic, e: '0', f: '0', g: '1', h: '0', i: 'UNIQ_KEY\u0001BATCH\u0002', m: 'true', ...fields }
    const { code, extFields } = await sendRaw(
      present(cluster.leader(), 'a leader').address,
      RequestCode.SEND_MESSAGE_V2,
      header,
      body,
    )
    const { msgId = '', queueOffset, batchUniqId } = extFields ?? {}
    return { code, queueOffset, batchUniqId, offsets: msgId.split(',').map((id) => id.slice(-16)) }
  }
  return { cluster, connection, admin, messages, stored, send }
}

const batchOf = (...ids: readonly string[]): Buffer =>
  encodeBatch(ids.map((id) => ({ flag: 0, body: Buffer.from(id), properties: `UNIQ_KEY\u0001${id}\u0002` })))
const single = (sysFlag: number, count = 2) => ({
  m: 'false',
  f: String(sysFlag),
  i: `INNER_NUM\u0001${count}\u0002`,
})

test.each([
  ['BatchCQ', 'none'],
  ['SimpleCQ', 'lz4'],
] as const)(
  'filters, retries, POP, gRPC and queries see single messages in a %s with compression %s',
  async (queueType, compression) => {
    const { cluster, connection, admin, messages } = await setUp({ nodes: 1, grpc: true }, undefined, queueType)
    const { namesrv } = cluster
    await admin.createTopic({ topic, queues: 1, queueType })
    const otherType = QUEUE_TYPES.find((type) => type !== queueType)
    await expect(admin.createTopic({ topic, queues: 1, queueType: otherType })).rejects.toThrow('unchangeable')
    const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS, batch: { compression } }))
    await producer.start()
    // The producer compresses once it has found out what kind of broker it is connected to.
    await admin.createTopic({ topic: 'first', queues: 1 })
    const filler = 'x'.repeat(1_000)
    for (let n = 0; n < 3; n++) await producer.sendBatch([filler, filler].map((body) => ({ topic: 'first', body })))
    const all = ['m0', 'm1', 'm2', 'm3']
    const results = await producer.sendBatch(
      all.map((body, n) => ({
        topic,
        body,
        tag: n % 2 === 0 ? 'even' : 'odd',
        keys: [`key${n}`],
        properties: { n: String(n), filler },
      })),
    )
    expect(results.map(({ queueOffset }) => queueOffset)).toEqual([0, 1, 2, 3])
    const [, second, third] = await Promise.all(results.map(({ offsetMessageId }) => messages.byId(offsetMessageId)))
    expect(third?.body.toString()).toBe('m2')
    // In the log, a message takes less space than its record.
    expect((third?.offset ?? Infinity) - (second?.offset ?? 0)).toBeLessThan(
      compression === 'none' ? (second?.bytes ?? 0) : 200,
    )
    expect((await messages.byKey({ topic, key: 'key3' })).map(({ queueOffset }) => queueOffset)).toEqual([3])

    const pushed: string[] = []
    const popped: string[] = []
    const push = opened(new PushConsumer({ namesrv, group: 'push', from: 'first', maxReconsumeTimes: 0 }))
    await push.subscribe(topic, tag('odd')).run(({ body }) => {
      if (body.toString() === 'm3') throw new Error('simulated failure')
      pushed.push(body.toString())
    })
    const pop = opened(new PopConsumer({ namesrv, group: 'pop', from: 'first', pollMs: 500, popBatch: 1 }))
    await pop.subscribe(topic, sql('n >= 2')).run(({ body }) => popped.push(body.toString()))
    await vi.waitFor(async () => {
      const dead: string[] = []
      for await (const { message } of new DeadLetters(connection, 'push').list()) dead.push(message.body.toString())
      expect([[...new Set(pushed)], [...new Set(dead)], [...new Set(popped)].sort()]).toEqual([
        ['m1'],
        ['m3'],
        ['m2', 'm3'],
      ])
    }, PATIENT)
    const grpc = opened(new GrpcClient(present(cluster.grpc, 'a gRPC port')))
    expect(bodies(await receiveAll(grpc, [topic, 'grpc'], 4)).sort()).toEqual(all)
  },
)

test('an ordinary topic stores the messages of an uncompressed batch as separate records', async () => {
  const { messages, send } = await setUp({ nodes: 1 }, undefined, 'SimpleCQ')
  await send(batchOf('a', 'b'), { raftmqPack: 'true' })
  const received = []
  for await (const message of messages.range({ topic })) received.push(message)
  const [first, second] = received
  expect(present(second, 'a message').offset - (first?.offset ?? 0)).toBe(first?.bytes)
})

const members = (ids: string, properties = '', bytes = 1_000): Buffer =>
  encodeBatch(
    Array.from(ids, (id) => ({
      flag: 0,
      body: Buffer.alloc(bytes, id),
      properties: `UNIQ_KEY\u0001${id}\u0002KEYS\u0001${id}\u0002${properties}`,
    })),
  )
const lz4 = (batch: Buffer): Buffer => compressBody(batch, 'lz4')

test('a compressed batch is subject to the rules of an uncompressed one', async () => {
  const { admin, messages, send } = await setUp({ nodes: 1 }, 3_600_000, 'SimpleCQ')
  await admin.createTopic({ topic: 'compacted', queues: 1, cleanupPolicy: 'COMPACTION' })
  const outcome = async (body: Buffer, fields = {}): Promise<string | number> => {
    const { code, offsets } = await send(body, {
      raftmqPack: 'true',
      i: '',
      f: String(compressionSysFlag('lz4')),
      ...fields,
    })
    const [first = 0, second = 0] = offsets.map((offset) => Number.parseInt(offset, 16))
    return code !== 0 ? code : second - first < 500 ? 'compressed' : 'plain'
  }
  expect({
    ordinary: await outcome(lz4(members('ab'))),
    duplicate: await outcome(lz4(members('cda'))),
    forged: await outcome(lz4(members('ef', 'POP_CK\u0001forged\u0002'))),
    frames: await outcome(Buffer.concat([lz4(members('g')), lz4(members('h'))])),
    compacted: await outcome(lz4(members('xy')), { b: 'compacted' }),
    delayed: await outcome(lz4(members('xy', 'DELAY\u00011\u0002'))),
    large: await outcome(lz4(members('xy', '', 2 << 20))),
    truncated: await outcome(lz4(members('xy').subarray(0, -1))),
    corrupt: await outcome(members('xy')),
  }).toEqual({
    ordinary: 'compressed',
    ...Object.fromEntries(['duplicate', 'forged', 'frames', 'compacted'].map((name) => [name, 'plain'])),
    ...Object.fromEntries(
      ['delayed', 'large', 'truncated', 'corrupt'].map((name) => [name, ResponseCode.MESSAGE_ILLEGAL]),
    ),
  })
  const received: string[] = []
  for await (const message of messages.range({ topic })) {
    received.push(message.property('POP_CK') ?? message.body.toString())
  }
  expect(received).toEqual(Array.from('abcdefgh', (id) => id.repeat(1_000)))
})

test('accepts compressed and client-built inner batches, and rejects malformed ones', async () => {
  const { admin, stored, send } = await setUp({ nodes: 1 })
  const zlib = compressionSysFlag('zlib')
  expect(await send(batchOf('a', 'b'))).toMatchObject({ code: 0, batchUniqId: 'BATCH', offsets: { length: 1 } })
  expect(await send(compressBody(batchOf('c', 'd'), 'zlib'), { f: String(zlib) })).toMatchObject({ queueOffset: '2' })
  expect(await send(compressBody(batchOf('e', 'f'), 'zstd'), single(INNER | compressionSysFlag('zstd')))).toMatchObject(
    { queueOffset: '4' },
  )
  await admin.createTopic({ topic: 'simple' })
  const rejected = [
    await send(batchOf('x', 'y'), single(INNER, 3)),
    await send(batchOf('x', 'y'), single(SysFlag.innerBatch)),
    await send(batchOf('x', 'y'), single(0)),
    await send(batchOf('x', 'y'), { ...single(INNER), b: 'simple' }),
    await send(batchOf('x', 'y'), { ...single(INNER), i: 'TRAN_MSG\u0001true\u0002' }),
    await send(batchOf('x', 'y'), { ...single(INNER), i: 'DELAY\u00011\u0002' }),
    await send(batchOf('x', 'y'), { i: `UNIQ_KEY\u0001${'k'.repeat(40_000)}\u0002` }),
    await send(batchOf('x', 'y'), { f: String(zlib) }),
    await send(batchOf('x', 'y').subarray(0, -1)),
    await send(compressBody(batchOf('x'.repeat(30_000)).fill(0), 'zlib'), { f: String(zlib) }),
    await send(compressBody(Buffer.alloc(5 << 20), 'zlib'), { f: String(zlib) }),
  ]
  expect(rejected.map(({ code }) => code)).toEqual(rejected.map(() => ResponseCode.MESSAGE_ILLEGAL))
  expect(await stored()).toEqual(['0 a', '1 b', '2 c', '3 d', '4 e', '5 f'])
})

test.each(QUEUE_TYPES)(
  'batches and their deduplication survive a failover and a restart in a %s',
  async (queueType) => {
    const { cluster, stored, send } = await setUp({}, 3_600_000, queueType)
    // Every send is idempotent, so it can be repeated until a leader accepts it.
    const sendUntilStored = (body: Buffer, fields = {}) =>
      vi.waitFor(async () => {
        const result = await send(body, { raftmqPack: 'true', ...fields })
        expect(result.code).toBe(0)
        return result
      }, PATIENT)
    const sendAll = async () => [
      await sendUntilStored(batchOf('a', 'b', 'c')),
      await sendUntilStored(batchOf('d', 'e'), { i: '', sendId: 'p:0:0' }),
      await sendUntilStored(batchOf('b', 'f', 'e'), { i: '' }),
    ]
    const originals = await sendAll()
    expect(originals.map(({ queueOffset }) => queueOffset)).toEqual(['0', '3', '1'])
    cluster.kill(present(cluster.leader(), 'a leader'))
    await cluster.ready()
    expect(await sendAll()).toEqual(originals)
    for (const node of cluster.nodes) await cluster.stop(node)
    await Promise.all(cluster.nodes.map((node) => cluster.restart(node)))
    await cluster.ready()
    expect(await sendAll()).toEqual(originals)
    await sendUntilStored(batchOf('g', 'h'))
    await vi.waitFor(
      async () => expect(await stored()).toEqual('abcdefgh'.split('').map((id, at) => `${at} ${id}`)),
      PATIENT,
    )
  },
)
