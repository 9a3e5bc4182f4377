/** Hostile input is rejected before it is parsed, and a request flood cannot starve timers. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { deflateSync } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { HeartbeatData } from '../../src/remoting/bodies/client.ts'
import { decodeCompressed, RegisterBrokerBody } from '../../src/remoting/bodies/register-broker.ts'
import { decodeCommand, Flag } from '../../src/remoting/command.ts'
import { encodeFrame } from '../../src/remoting/frame-writer.ts'
import { EmptyHeader } from '../../src/remoting/header.ts'
import { route, Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { Version } from '../../src/domain/client-versions.ts'
import { encodeCompressed } from './compressed-body.ts'

const head = { form: 0, code: 1, language: 0, version: 0, opaque: 1, flag: 0 } as const
const times = (count: number, item: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => item(at)).join(',')

function withHeader(json: string): Buffer {
  const word = Buffer.alloc(4)
  word.writeUInt32BE(json.length)
  return Buffer.concat([word, Buffer.from(json)])
}

test.each([
  ['exceeds the limit of 1048576', `{"x":${'['.repeat(8e6)}${']'.repeat(8e6)}}`],
  ['nested deeper than 64', `{"x":${'['.repeat(1e5)}${']'.repeat(1e5)}}`],
  ['more than 1024 values', `{"extFields":{${times(2_000, (at) => `"${at}":"v"`)}}}`],
])('a JSON header is rejected: %s', (reason, json) => {
  expect(() => decodeCommand(withHeader(json))).toThrow(reason)
})

test('a binary header with too many fields is rejected', () => {
  const fields = Object.fromEntries(Array.from({ length: 2_000 }, (_, at) => [`f${at}`, 'v']))
  expect(() => decodeCommand(encodeFrame({ ...head, form: 1 }, { header: fields }), 4)).toThrow('more than 1024 fields')
})

test.each([0, 1] as const)('accepts maximum-size properties with any content in header encoding %i', (form) => {
  for (const properties of ['\u0001'.repeat(32_767), '[{,"'.repeat(8_000)]) {
    expect(decodeCommand(encodeFrame({ ...head, form }, { header: { properties } }), 4).fields.get('properties')).toBe(
      properties,
    )
  }
})

test.each([
  ['nested deeper than 64', `{"x":${'['.repeat(4e6)}${']'.repeat(4e6)}}`],
  ['nested deeper than 64', `{'"':${'{'.repeat(1e6)}`],
  ['more than 150000 values', `{"x":[${'{},'.repeat(1e6)}0]}`],
  ['more than 64 strings', `{${times(100, (at) => `"${'k'.repeat(17_000)}${at}":1`)}}`],
  ['escapes', `{x:"${'\\n'.repeat(1e6)}"}`],
])('a request body is rejected: %s', (reason, json) => {
  expect(() => HeartbeatData.decode(Buffer.from(json))).toThrow(reason)
})

const subscription = (at: number): string =>
  `{"classFilterMode":false,"codeSet":[1],"expressionType":"TAG","subString":"a","subVersion":1,"tagsSet":["a"],"topic":"t${at}"}`
const topic = (at: number): string =>
  `"t${at}":{"attributes":{"message.type":"NORMAL"},"order":false,"perm":6,"readQueueNums":8,"topicFilterType":"SINGLE_TAG","topicName":"t${at}","topicSysFlag":0,"writeQueueNums":8}`

test('accepts 10,000 subscriptions and 30,000 topics', () => {
  const heartbeat = `{"clientID":"c","consumerDataSet":[{"groupName":"g","subscriptionDataSet":[${times(10_000, subscription)}]}]}`
  expect(HeartbeatData.decode(Buffer.from(heartbeat)).consumerDataSet[0]?.subscriptionDataSet).toHaveLength(10_000)
  const body = RegisterBrokerBody.decode(
    Buffer.from(`{"topicConfigSerializeWrapper":{"topicConfigTable":{${times(30_000, topic)}}}}`),
  )
  const { topicConfigTable } = decodeCompressed(encodeCompressed(body), Version.V5_0_0).topicConfigSerializeWrapper
  expect(topicConfigTable.size).toBe(30_000)
})

const part = (text: string): Buffer => Buffer.concat([Buffer.of(0, 0, 0, text.length), Buffer.from(text)])

test('a compressed registration has the limits of an uncompressed one', () => {
  const topics = Buffer.concat([
    part('{}'),
    Buffer.of(0x7f, 0, 0, 0),
    ...Array<Buffer>(100_000).fill(part('t 1 1 6 X')),
  ])
  expect(() => decodeCompressed(deflateSync(topics), 0)).toThrow('more than 600000 values')
  expect(() => decodeCompressed(deflateSync(Buffer.alloc(2 ** 25)), 0)).toThrow('cannot be decompressed')
})

test('handles all pipelined requests in order and in time slices, even after the sender closes', async () => {
  // Each request takes one millisecond of this clock.
  const handled: number[] = []
  const clock = { ...systemClock, monotonicMs: () => handled.length }
  const numbers = Array.from({ length: 3_000 }, (_, at) => at)
  const allHandled = Promise.withResolvers<void>()
  let inTurn = 0
  let maxPerTurn = 0
  const endTurn = (): void => {
    inTurn = 0
  }
  const handle = (_: unknown, { body }: { body: Buffer }): undefined => {
    handled.push(Number(body.toString()))
    if (inTurn++ === 0) setImmediate(endTurn)
    maxPerTurn = Math.max(maxPerTurn, inTurn)
    if (handled.length === numbers.length) allHandled.resolve()
  }
  const router = new Router({ routes: [route({ code: 1, request: EmptyHeader, handle })], log: silentLog })
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, clock, log: silentLog })
  await server.listen()
  onTestFinished(() => server.close())
  const socket = connect(server.port, '127.0.0.1')
  await once(socket, 'connect')
  socket.end(
    Buffer.concat(numbers.map((at) => encodeFrame({ ...head, flag: Flag.ONEWAY }, { body: Buffer.from(`${at}`) }))),
  )
  await allHandled.promise
  expect(handled).toEqual(numbers)
  expect(maxPerTurn).toBeLessThanOrEqual(100)
})
