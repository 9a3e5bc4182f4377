import { once } from 'node:events'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cluster } from '../../../src/local-cluster/in-process-cluster.ts'
import { composite, described, encode, symbol, symbolMap, symbols, types } from '../../../src/gateway/amqp/codec.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { RaftmqCode } from '../../../src/remoting/codes.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { until } from '../../support/until.ts'
import { amqpCluster, bodies, Client, portOf, uniqueName } from './harness.ts'
import { attach, body, control, credit, frame, HEADER, outcomeOf, PREAMBLE, RawClient } from './raw-client.ts'

const ROUNDS = 300
const unexpected: unknown[] = []
let cluster: Cluster
let metricsPort: number

const record = (...entry: unknown[]): void => void (/AMQP request failed/.test(String(entry)) && unexpected.push(entry))

beforeAll(async () => {
  const log = { debug: () => {}, info: () => {}, warn: record, error: record }
  metricsPort = await freePorts(1)
  const metrics = { metricsExporterType: 'PROM', metricsPromExporterPort: String(metricsPort) }
  cluster = await amqpCluster({ nodes: 1, log, properties: { amqpMaxBufferBytes: String(2 ** 20), ...metrics } })
})
afterAll(() => cluster.close())

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')
const bombs: Readonly<Record<string, Buffer>> = {
  'a huge list': hex('005310 d0 00000004 ffffffff'),
  'a huge array of nulls': hex('005310 f0 00000005 ffffffff 40'),
  'nested descriptors': Buffer.alloc(5_000),
  'chained descriptors': hex('0040'.repeat(3_000)),
  'nested lists': hex(`005310${'c0ff01'.repeat(2_000)}`),
  'nested arrays': hex(`005310e0${'ff01e0'.repeat(2_000)}`),
  'a truncated string': hex('005310 c0 07 01 b1 7fffffff 61'),
}

test.each(Object.entries(bombs))('rejects %s in a frame and in a message', async (_name, bytes) => {
  const client = new RawClient(portOf(cluster))
  const sender = await client.attach(false, composite('target', 'fuzz'))
  expect(outcomeOf(await client.transfer(sender, bytes))).toBe('amqp:decode-error')
  client.write(bytes)
  expect(await client.closeCondition()).toBe('amqp:decode-error')
})

test.each(['ffffffff', '00000000'])('rejects the frame size 0x%s without waiting for its bytes', async (size) => {
  const client = new RawClient(portOf(cluster), Buffer.concat([HEADER, hex(`${size} 02000000`)]))
  expect(await client.closeCondition()).toBe('amqp:connection:framing-error')
})

test('answers another protocol with its own header', async () => {
  const client = new RawClient(portOf(cluster), Buffer.from('AMQP\0\0\x09\x01', 'latin1'))
  expect(String(await once(client.socket, 'data'))).toBe('AMQP\x03\x01\0\0')
  await until('the connection closes', () => client.isClosed)
})

test('closes the connection that holds too much memory, and no other', async () => {
  const queue = uniqueName()
  const bystander = new Client(cluster)
  const hoarder = new RawClient(portOf(cluster))
  const inbox = await bystander.receiver(queue)
  const sender = await hoarder.attach(false, composite('target', queue))
  for (let part = 0; part < 18; part++) {
    hoarder.write(composite('transfer', sender, 0, Buffer.of(0), 0, false, true), Buffer.alloc(60_000))
  }
  expect(await hoarder.closeCondition()).toBe('amqp:resource-limit-exceeded')
  await bystander.send(queue, 'alive')
  expect(bodies(await inbox.take(1))).toEqual(['alive'])
})

const transfer = (handle: number, id: number, payload: Buffer, state?: ReturnType<typeof composite>) =>
  frame(composite('transfer', handle, id, Buffer.of(id), 0, false, false, undefined, state), payload)

test('survives mutations of a valid conversation without an internal error', async () => {
  const random = seededRandom(40)
  const transaction = Buffer.from('1')
  const filter = symbolMap([['s', types.described(symbol('apache.org:selector-filter:string'), types.wrap('n > 0'))]])
  const none = undefined
  const message = Buffer.concat([
    encode(
      composite('header', true, types.wrap_ubyte(5), 600_000),
      described('message-annotations', symbolMap([['x-opt-delivery-time', 1]])),
      composite('properties', 'id', none, 'fuzz', 'subject', none, 7, none, none, none, types.wrap_timestamp(9), 'g'),
      described(
        'application-properties',
        symbolMap([
          ['n', 1],
          ['f', types.wrap_float(1.5)],
          ['a', symbols('x')],
        ]),
      ),
    ),
    body(symbolMap([['key', 'value']])),
  ])
  const conversation = [
    frame(attach(0, false, composite('target', 'fuzz'))),
    frame(
      attach(
        1,
        true,
        composite('source', 'fuzz', 0, none, none, false, none, none, filter, none, none, symbols('queue')),
      ),
    ),
    frame(attach(2, false, composite('coordinator'))),
    frame(credit(1, 5)),
    transfer(0, 0, message),
    transfer(2, 1, control('declare')),
    transfer(0, 2, message, composite('transactional-state', transaction)),
    frame(composite('disposition', true, 0, 2 ** 32 - 1, true, composite('accepted'))),
    transfer(2, 3, control('discharge', transaction, false)),
    frame(composite('detach', 1, true)),
    frame(composite('end')),
    frame(composite('close')),
  ]
  const mutated = (): Buffer => {
    const frames = conversation.filter(() => random.integer(0, 30) > 0)
    frames.splice(random.integer(0, frames.length), 0, conversation[random.integer(0, 30)] ?? Buffer.alloc(0))
    const bytes = Buffer.concat([PREAMBLE, ...frames])
    for (let count = random.integer(1, 3); count > 0; count--) {
      bytes[random.integer(0, bytes.length - 1)] = random.integer(0, 255)
    }
    return bytes
  }
  for (let round = 0; round < ROUNDS; round += 20) {
    await Promise.all(
      Array.from({ length: 20 }, () => {
        const { socket } = new RawClient(portOf(cluster), mutated())
        socket.removeAllListeners('data').resume().end()
        return new Promise((resolve) => socket.once('close', resolve))
      }),
    )
  }
  const queue = uniqueName()
  const client = new Client(cluster)
  await client.send(queue, 'alive')
  expect(bodies(await (await client.receiver(queue)).take(1))).toEqual(['alive'])
  expect(unexpected).toEqual([])
})

test('lists a connection and counts its errors', async () => {
  const client = new Client(cluster, 0, { container_id: 'watched' })
  await client.receiver('watched.queue')
  await expect(client.receiver('watched.*')).rejects.toThrow('not-implemented')
  const listed = await sendRaw(cluster.nodes[0]?.address ?? '', RaftmqCode.LIST_CONNECTIONS, { search: 'watched' })
  expect(JSON.parse(listed.body.toString())).toMatchObject({
    connections: [{ protocol: 'AMQP 1.0', clientId: 'watched', detail: 'consumes watched.queue' }],
  })
  const metrics = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text()
  expect(metrics).toMatch(/^raftmq_amqp_errors_total\{.*condition="not-implemented"/m)
})
