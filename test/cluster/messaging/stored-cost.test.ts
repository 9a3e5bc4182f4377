/** What a producer stores may neither make its readers fail nor take the room of other producers. */
import { randomBytes } from 'node:crypto'
import { gunzipSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { compressBody, compressionSysFlag, type CompressionType } from '../../../src/message/compression.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { Client } from '../../gateway/amqp/harness.ts'
import { type GrpcCluster, grpcCluster, receiveAll, uniqueName } from '../../gateway/grpc/harness.ts'
import { sendHeader } from '../../gateway/remoting/bindings/request-headers.ts'
import { until } from '../../support/until.ts'
import { UsageReport } from '../../../src/remoting/bodies/usage.ts'

const MiB = 2 ** 20
let servers: GrpcCluster

beforeEach(async () => {
  servers = await grpcCluster({ nodes: 1, amqp: true, properties: { maxPendingMessageBytes: `${16 * MiB}` } })
})

afterEach(() => servers.close())

const node = () => present(servers.cluster.nodes[0], 'the cluster has a node')
const send = (topic: string, body: Buffer, fields: Parameters<typeof sendHeader>[1] = {}) =>
  sendRaw(node().address, RequestCode.SEND_MESSAGE, sendHeader(topic, { properties: '', ...fields }), body)

async function store(topic: string, count: number, body: Buffer, type: CompressionType): Promise<void> {
  for (let n = 0; n < count; n++) {
    const { code, remark } = await send(topic, body, { sysFlag: compressionSysFlag(type) })
    expect([code, remark ?? '']).toEqual([ResponseCode.SUCCESS, ''])
  }
}

/** Compresses well with zstd, but not with gzip, whose window is smaller than the period. */
const repeated = (bytes: number): Buffer => Buffer.alloc(bytes, randomBytes(80_000))
const EXPANDING = compressBody(repeated(32 * MiB), 'zstd')

test('gRPC and AMQP consumers get past bodies that expand to 32 MiB, and can decompress them', async () => {
  const topic = await servers.topic()
  await store(topic, 6, EXPANDING, 'zstd')
  await send(topic, Buffer.from('last'))
  const messages = await receiveAll(servers.connect(), [topic, uniqueName('group')], 7)
  const marked = messages.filter((message) => message.body.equals(EXPANDING))
  expect(marked).toMatchObject(Array.from({ length: 6 }, () => ({ userProperties: { RAFTMQ_COMPRESSION: 'zstd' } })))
  const received = await (await new Client(servers.cluster).receiver(topic)).take(7)
  const algorithms = received.map(({ message }): unknown => message.application_properties?.['RAFTMQ_COMPRESSION'])
  expect(algorithms).toEqual([...Array.from({ length: 6 }, () => 'zstd'), undefined])
})

test('a gRPC response holds only as many bodies as fit when they are decompressed, and the rest is not counted as a retry', async () => {
  const topic = await servers.topic()
  const group = uniqueName('group')
  const plain = repeated(3 * MiB)
  await store(topic, 3, compressBody(plain, 'zstd'), 'zstd')
  const client = servers.connect()
  const { messages: first } = await client.receive(topic, group)
  expect(first).toHaveLength(1)
  for (const { body, systemProperties } of [...first, ...(await receiveAll(client, [topic, group], 2))]) {
    expect(gunzipSync(body).equals(plain)).toBe(true)
    expect(systemProperties.deliveryAttempt).toBe(1)
  }
})

test('the gzip bodies of a gRPC response expand to at most 32 MiB', async () => {
  const topic = await servers.topic()
  await store(topic, 3, compressBody(Buffer.alloc(12 * MiB), 'zstd'), 'zstd')
  const { messages } = await servers.connect().receive(topic, uniqueName('group'))
  expect([1, 2]).toContain(messages.length)
})

test('large zlib bodies reach a gRPC consumer intact', async () => {
  const topic = await servers.topic()
  const plain = Buffer.alloc(800_000, 'text')
  await store(topic, 6, compressBody(plain, 'zlib'), 'zlib')
  for (const { body, systemProperties } of await receiveAll(servers.connect(), [topic, uniqueName('group')], 6)) {
    expect((systemProperties.bodyEncoding === 2 ? gunzipSync(body) : body).equals(plain)).toBe(true)
  }
})

async function fill(topic: string, properties: string, bytes: number): Promise<{ stored: number; remark: string }> {
  for (let stored = 0; stored < 40; stored++) {
    const { code, remark } = await send(topic, Buffer.alloc(bytes), { properties })
    if (code !== ResponseCode.SUCCESS) return { stored, remark: remark ?? '' }
  }
  return { stored: Infinity, remark: '' }
}

test('a new leader finds the timers, delayed messages and open transactions of its predecessor', async () => {
  const topic = await servers.topic()
  const timer = 'TIMER_DELAY_SEC\u00013600\u0002'
  const half = 'TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002'
  expect((await send(topic, Buffer.alloc(MiB), { properties: 'DELAY\u000118\u0002' })).code).toBe(ResponseCode.SUCCESS)
  const timers = await fill(topic, timer, MiB)
  const halves = await fill(topic, half, 100_000)
  expect(timers.remark).toContain('the scheduledMessages budget')
  expect(halves.remark).toContain('the openTransactions budget')
  await servers.cluster.restart(node())
  // Any such send starts the measurement, even one that is too large for its budget.
  await send(topic, Buffer.alloc(MiB), { properties: half })
  await until(
    'the leader has measured',
    async () => {
      const { body } = await sendRaw(node().address, RaftmqCode.GET_USAGE, {}, '{"maxOwners":0}')
      const rows = new Map(UsageReport.decode(body).budgets.map((budget) => [budget.name, budget.rows]))
      return rows.get('scheduledMessages') === timers.stored + 1 && rows.get('openTransactions') === halves.stored
    },
    60_000,
  )
  expect([await fill(topic, timer, MiB), await fill(topic, half, 100_000)]).toMatchObject([
    { stored: 0 },
    { stored: 0 },
  ])
  expect((await send(topic, Buffer.alloc(MiB))).code).toBe(ResponseCode.SUCCESS)
})

test('scheduled messages are limited until they are delivered', async () => {
  const topic = await servers.topic()
  const { stored, remark } = await fill(topic, 'TIMER_DELAY_MS\u00012000\u0002', MiB)
  expect([stored >= 10, remark]).toEqual([true, expect.stringContaining('the scheduledMessages budget is exhausted')])
  const properties = 'TIMER_DELAY_MS\u00011\u0002'
  await until(
    'they are delivered',
    async () => (await send(topic, Buffer.alloc(MiB), { properties })).code === 0,
    60_000,
  )
})
