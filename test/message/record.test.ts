import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { errorCode } from '../../src/lib/errors.ts'
import {
  RECORD_BYTES_MIN,
  decodeRecord,
  decodeRecords,
  recordBody,
  recordBodyCrc,
  recordBornTimestampMs,
  recordError,
  recordFlag,
  recordOffset,
  recordPreparedTransactionOffset,
  recordProperties,
  recordQueueId,
  recordQueueOffset,
  recordReconsumeTimes,
  recordSize,
  recordStoreTimestampMs,
  recordSysFlag,
  recordTopic,
  type RecordDraft,
} from '../../src/message/record.ts'
import { recordLength, writeRecord } from '../../src/message/record-writer.ts'
import { SysFlag } from '../../src/message/sys-flag.ts'
import { anyDraft, draft, host } from './drafts.ts'

const stamp = { queueOffset: 7, offset: 0x1_0000_0002, storeTimestampMs: 1_763_708_400_456 }

function encode(value: RecordDraft): Buffer {
  const bytes = Buffer.alloc(recordLength(value))
  expect(writeRecord(value, bytes, 0, stamp)).toBe(bytes.length)
  return bytes
}

describe('stored message record', () => {
  test('has the checksum from an I/O thread only for the body that the thread has seen', () => {
    const sent = draft({})
    const summed = { body: sent.body, crc: 7 }
    expect(recordBodyCrc(encode({ ...sent, summed }), 0)).toBe(7)
    expect(encode({ ...sent, summed, body: Buffer.from(sent.body) })).toEqual(encode(sent))
  })

  // Derived by hand from RocketMQ MessageExtEncoder.encode.
  test('an IPv4 V1 record matches the RocketMQ encoding', () => {
    const expected = [
      '00000073', // size
      'daa320a7', // magic V1
      '3610a686', // CRC-32 of "hello", top bit clear
      '00000003', // queueId
      '00000009', // flag
      '0000000000000007', // queueOffset
      '0000000100000002', // offset
      '00000000', // sysFlag
      '0000019aa53671fb', // born timestamp
      '7f00000100002a9f', // born host
      '0000019aa5367348', // store timestamp
      '0a01020300002a9f', // store host
      '00000002', // reconsume times
      '0000000000000005', // prepared transaction offset
      '0000000568656c6c6f', // body
      '09546f70696354657374', // topic
      '000a54414753015461674102', // properties
    ].join('')
    const bytes = encode(draft({ flag: 9, reconsumeTimes: 2, preparedTransactionOffset: 5 }))
    expect(bytes.toString('hex')).toBe(expected)
  })

  test('uses V2 with a two-byte length for topics over 127 bytes', () => {
    const topic = '%RETRY%'.padEnd(128, 'x')
    const bytes = encode(draft({ topic }))
    expect(bytes.readUInt32BE(4)).toBe(0xdaa320ab)
    expect(bytes.readUInt16BE(88 + 5)).toBe(128)
    expect(decodeRecord(bytes, 0).topic).toBe(topic)
  })

  test('IPv6 hosts take 20 bytes each and set their bits, IPv4 hosts clear them', () => {
    const six = host(...Array.from({ length: 16 }, (_, i) => i))
    const bytes = encode(draft({ bornHost: six, storeHost: six, sysFlag: SysFlag.compressed }))
    expect(recordSysFlag(bytes, 0)).toBe(SysFlag.compressed | SysFlag.bornHostV6 | SysFlag.storeHostV6)
    expect(bytes.length).toBe(encode(draft()).length + 24)
    expect(decodeRecord(bytes, 0).bornHost.ip.length).toBe(16)
    expect(recordSysFlag(encode(draft({ sysFlag: SysFlag.bornHostV6 | SysFlag.storeHostV6 })), 0)).toBe(0)
  })

  test.prop([anyDraft])('round-trips', (value) => {
    const message = decodeRecord(encode(value), 0)
    const { sysFlag, bornHost, storeHost, body, properties, ...rest } = message
    const hosts = SysFlag.bornHostV6 | SysFlag.storeHostV6
    expect(sysFlag & ~hosts).toBe(value.sysFlag & ~hosts)
    expect([Buffer.from(bornHost.ip), bornHost.port]).toEqual([Buffer.from(value.bornHost.ip), value.bornHost.port])
    expect([Buffer.from(storeHost.ip), storeHost.port]).toEqual([Buffer.from(value.storeHost.ip), value.storeHost.port])
    expect(body).toEqual(value.body)
    expect(properties).toEqual(value.properties)
    const { topic, queueId, flag, bornTimestampMs, reconsumeTimes, preparedTransactionOffset } = value
    expect(rest).toMatchObject({
      topic,
      queueId,
      flag,
      bornTimestampMs,
      reconsumeTimes,
      preparedTransactionOffset,
      ...stamp,
    })
  })

  test.prop([anyDraft, fc.nat(50)])('in-place readers agree with decodeRecord at any position', (value, at) => {
    const bytes = Buffer.concat([Buffer.alloc(at, 0xee), encode(value), Buffer.alloc(9, 0xdd)])
    const message = decodeRecord(bytes, at)
    expect(recordSize(bytes, at)).toBe(message.size)
    expect(recordBodyCrc(bytes, at)).toBe(message.bodyCrc)
    expect(recordQueueId(bytes, at)).toBe(message.queueId)
    expect(recordFlag(bytes, at)).toBe(message.flag)
    expect(recordQueueOffset(bytes, at)).toBe(message.queueOffset)
    expect(recordOffset(bytes, at)).toBe(message.offset)
    expect(recordSysFlag(bytes, at)).toBe(message.sysFlag)
    expect(recordBornTimestampMs(bytes, at)).toBe(message.bornTimestampMs)
    expect(recordStoreTimestampMs(bytes, at)).toBe(message.storeTimestampMs)
    expect(recordReconsumeTimes(bytes, at)).toBe(message.reconsumeTimes)
    expect(recordPreparedTransactionOffset(bytes, at)).toBe(message.preparedTransactionOffset)
    expect(recordBody(bytes, at)).toEqual(message.body)
    expect(recordTopic(bytes, at)).toBe(message.topic)
    expect(recordProperties(bytes, at)).toEqual(message.properties)
  })

  test.prop([fc.array(anyDraft, { maxLength: 5 })])('decodes concatenated records in order', (drafts) => {
    const messages = decodeRecords(Buffer.concat(drafts.map(encode)))
    expect(messages.map((message) => message.topic)).toEqual(drafts.map((value) => value.topic))
  })

  test.prop([anyDraft, fc.nat(), fc.integer({ min: 1, max: 255 })])(
    'a corrupt byte causes MESSAGE_BAD_RECORD or leaves the record size intact',
    (value, position, flip) => {
      const bytes = encode(value)
      const at = position % bytes.length
      bytes[at] = (bytes[at] ?? 0) ^ flip
      try {
        expect(decodeRecord(bytes, 0).size).toBe(bytes.length)
      } catch (error) {
        expect(errorCode(error)).toBe('MESSAGE_BAD_RECORD')
      }
    },
  )

  test.prop([fc.uint8Array({ maxLength: 400 })])('rejects random bytes', (random) => {
    const bytes = Buffer.from(random)
    expect(recordError(bytes, 0, bytes.length)).toBeTypeOf('string')
  })

  test.prop([anyDraft, fc.nat()])('rejects a truncated record', (value, truncateAt) => {
    const bytes = encode(value)
    const kept = bytes.subarray(0, truncateAt % bytes.length)
    expect(recordError(kept, 0, kept.length)).toBeTypeOf('string')
  })

  test('detects a corrupt body by its checksum', () => {
    const bytes = encode(draft())
    const body = recordBody(bytes, 0)
    body[0] = 0x48
    expect(recordError(bytes, 0, bytes.length)).toBeUndefined()
    expect(recordError(bytes, 0, bytes.length, true)).toBe('body checksum')
  })

  test('the smallest record has RECORD_BYTES_MIN bytes', () => {
    const smallest = draft({ topic: '', body: Buffer.alloc(0), properties: Buffer.alloc(0) })
    expect(recordLength(smallest)).toBe(RECORD_BYTES_MIN)
    expect(recordError(encode(smallest), 0, RECORD_BYTES_MIN)).toBeUndefined()
  })

  test('rejects an offset over 2^53 instead of rounding it', () => {
    const bytes = encode(draft())
    bytes.writeBigInt64BE(2n ** 60n, 28)
    expect(recordError(bytes, 0, bytes.length)).toBe('offset is not a safe integer')
  })
})
