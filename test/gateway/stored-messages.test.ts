/** Whatever a producer stores, a gateway delivers it in a form that does not make a client library fail. */
import { gunzipSync, gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { MqttRecord } from '../../src/broker/extensions/mqtt/records.ts'
import { Sections, toAmqp } from '../../src/gateway/amqp/messages.ts'
import { responseBodies } from '../../src/gateway/grpc/bodies.ts'
import { toMessage } from '../../src/gateway/grpc/messages.ts'
import { Encoding, toMs } from '../../src/gateway/grpc/protocol.ts'
import { MQTT_TOPIC_PROPERTY } from '../../src/message/mqtt-names.ts'
import { encodeProperties } from '../../src/message/properties.ts'
import { recordLength, writeRecord } from '../../src/message/record-writer.ts'
import { decodeRecord, type RecordDraft } from '../../src/message/record.ts'
import { draft } from '../message/drafts.ts'

function recordOf(changes: Partial<RecordDraft>): Buffer {
  const record = Buffer.alloc(recordLength(draft(changes)))
  writeRecord(draft(changes), record, 0, { offset: 0, queueOffset: 0, storeTimestampMs: 1 })
  return record
}

const stored = (changes: Partial<RecordDraft>) => decodeRecord(recordOf(changes), 0)
const clock = { endOfTurn: (run: () => void) => void setImmediate(run), monotonicMs: () => 0 }
const forGrpc = (body: Buffer, zipsLarge = false) =>
  responseBodies([stored({ body, sysFlag: 0x301 })], { clock, owner: '', isWanted: () => true }, zipsLarge)
const LARGE = gzipSync(Buffer.alloc(2 ** 22))

test.each([
  ['is corrupt', Buffer.from('1f8b010203', 'hex')],
  ['is truncated', LARGE.subarray(0, -4)],
  ['expands beyond the limit', Buffer.concat(Array.from({ length: 5 }, () => LARGE))],
])('gRPC: a gzip body that %s is not labeled as gzip', async (_name, body) => {
  expect(await forGrpc(body, true)).toEqual([{ bytes: body, encoding: Encoding.IDENTITY, compression: 'gzip' }])
})

test('gRPC: a valid gzip body is delivered, without the trailing bytes that only some decoders ignore', async () => {
  expect(await forGrpc(gzipSync('text'))).toEqual([{ bytes: Buffer.from('text'), encoding: Encoding.IDENTITY }])
  const bodies = await forGrpc(Buffer.concat([LARGE, Buffer.alloc(8)]), true)
  expect(
    bodies.map(({ bytes, encoding }) => [encoding, gunzipSync(bytes).length, bytes.readUInt32LE(bytes.length - 4)]),
  ).toEqual([[Encoding.GZIP, 2 ** 22, 2 ** 22]])
})

test.each([
  [-9e15, 1970],
  [9e15, 9999],
])('gRPC: the time %d is delivered as one in %d', (ms, year) => {
  const properties = new Map([['TIMER_DELIVER_MS', String(ms)]])
  const body = { bytes: Buffer.of(1), encoding: Encoding.IDENTITY }
  const { systemProperties: system } = toMessage(stored({ bornTimestampMs: ms }), properties, { topic: 'T' }, body)
  for (const time of [system?.bornTimestamp, system?.deliveryTimestamp]) {
    expect(new Date(toMs(time)).getUTCFullYear()).toBe(year)
  }
})

test('AMQP: a time is in range, and a property that is listed many times is sent once', () => {
  const properties = encodeProperties([
    ['a', 'x'.repeat(10_000)],
    ['JMS_TYPES', JSON.stringify(Array.from({ length: 100 }, () => ['a', 'string']))],
  ])
  expect(toAmqp(stored({ properties }), 0, 0).length).toBeLessThan(11_000)
  const sections = new Sections(toAmqp(stored({ bornTimestampMs: 9e15 }), 0, 0))
  expect(sections.composite('properties')?.value(9)?.value).toEqual(new Date('9999-12-30'))
})

test('MQTT: only a valid payload is labeled as UTF-8', () => {
  const properties = encodeProperties([
    [MQTT_TOPIC_PROPERTY, 'a'],
    ['MQTT_UTF8', 'true'],
  ])
  const label = (body: Buffer) => new MqttRecord(recordOf({ properties, body })).message(100)?.isUtf8
  expect([label(Buffer.from('é')), label(Buffer.of(0xff))]).toEqual([true, false])
})
