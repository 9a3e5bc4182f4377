import { constants, zstdCompressSync } from 'node:zlib'
import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { seededRandom } from '../../src/lib/prng.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { decodeBatch, encodeBatch } from '../../src/message/batch.ts'
import { compressBody, compressionSysFlag, decompressBody } from '../../src/message/compression.ts'
import { decodeOffsetMessageId, encodeOffsetMessageId, uniqueIdGenerator } from '../../src/message/message-id.ts'
import { javaHashCode, javaHashCodeOfBytes, tagsCode } from '../../src/message/tags-code.ts'
import {
  dlqTopic,
  groupNameError,
  isSendForbidden,
  isSystemTopic,
  retryTopic,
  topicNameError,
} from '../../src/message/topic-name.ts'
import { host } from './drafts.ts'
import { thrown } from '../support/error-code.ts'

const zstd = (body: Buffer, maxBytes = 2 ** 26): Buffer => decompressBody(body, compressionSysFlag('zstd'), maxBytes)
const hex = (digits: string): Buffer => Buffer.from(digits, 'hex')

describe('tags code', () => {
  test("is Java's String.hashCode", () => {
    expect(tagsCode('TagA')).toBe(2598919)
    expect(tagsCode('hello world, this is a long tag')).toBe(javaHashCode('hello world, this is a long tag'))
    expect(javaHashCode('polygenelubricants')).toBe(-2147483648)
    expect(tagsCode(undefined)).toBe(0)
  })

  test.prop([fc.string({ unit: 'grapheme' }), fc.string()])(
    'hashes bytes like strings and continues from a seed',
    (a, b) => {
      const bytes = Buffer.from(a)
      expect(javaHashCodeOfBytes(bytes, 0, bytes.length, javaHashCode(b))).toBe(javaHashCode(b + a))
    },
  )
})

describe('message ids', () => {
  test('offset ids match RocketMQ', () => {
    expect(encodeOffsetMessageId(host(127, 0, 0, 1), 0x1234567890)).toBe('7F00000100002A9F0000001234567890')
  })

  test.prop([
    fc.oneof(fc.uint8Array({ minLength: 4, maxLength: 4 }), fc.uint8Array({ minLength: 16, maxLength: 16 })),
    fc.maxSafeNat(),
  ])('offset ids round-trip', (ip, offset) => {
    const id = encodeOffsetMessageId({ ip, port: 1234 }, offset)
    expect(id).toMatch(/^[0-9A-F]+$/)
    const decoded = decodeOffsetMessageId(id)
    expect(Uint8Array.from(decoded.storeHost.ip)).toEqual(Uint8Array.from(ip))
    expect([decoded.storeHost.port, decoded.offset]).toEqual([1234, offset])
  })

  test.prop([fc.string({ maxLength: 60 })])('rejects malformed ids with MESSAGE_BAD_ID', (text) => {
    fc.pre(!/^([0-9a-fA-F]{32}|[0-9a-fA-F]{56})$/.test(text))
    expect(thrown(() => decodeOffsetMessageId(text))).toBe('MESSAGE_BAD_ID')
  })

  test('rejects an id whose offset exceeds 2^53', () => {
    expect(thrown(() => decodeOffsetMessageId('F'.repeat(32)))).toBe('MESSAGE_BAD_ID')
  })

  test('unique ids stay unique across a month boundary', () => {
    let nowMs = new Date(2026, 0, 31, 23, 59, 59, 999).getTime()
    const next = uniqueIdGenerator({
      clock: { ...systemClock, nowMs: () => nowMs },
      random: seededRandom(1),
      ip: host(10, 0, 0, 1).ip,
      pid: 70_000,
    })
    const ids = new Set<string>()
    for (let i = 0; i < 10_000; i++) {
      if (i % 100 === 0) nowMs++
      const id = next()
      expect(id).toMatch(/^0A0000011170[0-9A-F]{20}$/)
      ids.add(id)
    }
    expect(ids.size).toBe(10_000)
  })

  test('unique ids stay unique when the clock moves backward', () => {
    let nowMs = new Date(2026, 1, 1).getTime()
    const clock = { ...systemClock, nowMs: () => nowMs }
    const next = uniqueIdGenerator({ clock, random: seededRandom(1), ip: host(10, 0, 0, 1).ip, pid: 1 })
    const ids = new Set<string>()
    for (const byMs of [1, -1, -1]) {
      for (let i = 0; i < 65_536; i++) ids.add(next())
      nowMs += byMs
    }
    for (let i = 0; i < 65_536; i++) ids.add(next())
    expect(ids.size).toBe(4 * 65_536)
  })
})

describe('batch body', () => {
  const message = fc.record({
    flag: fc.integer({ min: -0x80000000, max: 0x7fffffff }),
    body: fc.uint8Array({ maxLength: 50 }).map((bytes) => Buffer.from(bytes)),
    properties: fc.string({ unit: 'grapheme', maxLength: 30 }),
  })

  test('matches the RocketMQ encoding', () => {
    const batch = encodeBatch([{ flag: 1, body: Buffer.from('ab'), properties: 'c' }])
    expect(batch.toString('hex')).toBe(
      ['00000019', '00000000', '00000000', '00000001', '000000026162', '000163'].join(''),
    )
  })

  test.prop([fc.array(message, { minLength: 1, maxLength: 10 })])('round-trips', (messages) => {
    const decoded = decodeBatch(encodeBatch(messages))
    expect(decoded.map((one) => ({ ...one, properties: one.properties.toString() }))).toEqual(messages)
  })

  test.prop([fc.array(message, { minLength: 1, maxLength: 4 }), fc.nat(), fc.integer({ min: 1, max: 255 })])(
    'decodes or fails with MESSAGE_BAD_BATCH after a byte is corrupted',
    (messages, position, flip) => {
      const bytes = encodeBatch(messages)
      const at = position % bytes.length
      bytes[at] = (bytes[at] ?? 0) ^ flip
      const code = thrown(() => decodeBatch(bytes))
      expect([undefined, 'MESSAGE_BAD_BATCH']).toContain(code)
    },
  )

  test('rejects empty and oversized batches', () => {
    expect(thrown(() => decodeBatch(Buffer.alloc(0)))).toBe('MESSAGE_BAD_BATCH')
    const one = { flag: 0, body: Buffer.from('x'), properties: '' }
    expect(thrown(() => decodeBatch(encodeBatch([one, one, one]), undefined, 2))).toBe('MESSAGE_BAD_BATCH')
  })
})

describe('compression', () => {
  const text = Buffer.from('the same again and '.repeat(1000))

  test.each(['zlib', 'lz4'] as const)('%s round-trips and reduces size', (type) => {
    const small = compressBody(text, type)
    expect(small.length).toBeLessThan(text.length / 5)
    expect(decompressBody(small, compressionSysFlag(type), 1_000_000)).toEqual(text)
  })

  test('returns the body unchanged without the compressed flag', () => {
    expect(decompressBody(text, 0x300, 10)).toBe(text)
  })

  test('defaults to zlib when no type is set', () => {
    expect(decompressBody(compressBody(text, 'zlib'), 0x1, 1_000_000)).toEqual(text)
  })

  test('uses the RocketMQ flag bits', () => {
    expect(compressionSysFlag('zlib')).toBe(0x301)
    expect(compressionSysFlag('lz4')).toBe(0x101)
    expect(compressionSysFlag('zstd')).toBe(0x201)
  })

  test.each(['zlib', 'lz4', 'zstd'] as const)('rejects a %s body that decompresses beyond the limit', (type) => {
    const bomb = compressBody(Buffer.alloc(32 * 1024 * 1024), type)
    expect(thrown(() => decompressBody(bomb, compressionSysFlag(type), 1_000_000))).toBe('MESSAGE_BAD_COMPRESSION')
  })

  test.prop([
    fc.constantFrom('zlib' as const, 'lz4' as const, 'zstd' as const),
    fc.uint8Array({ minLength: 1, maxLength: 60 }),
  ])('random bytes fail only with MESSAGE_BAD_COMPRESSION', (type, bytes) => {
    const code = thrown(() => decompressBody(Buffer.from(bytes), compressionSysFlag(type), 1000))
    expect([undefined, 'MESSAGE_BAD_COMPRESSION']).toContain(code)
  })

  /** `text` compressed by the zstd CLI, without and with content size and checksum. */
  const zstdFrames = [
    'KLUv/QBY3QAAmHRoZSBzYW1lIGFnYWluIGFuZCABAEUU22cY',
    'KLUv/WQ4Sd0AAJh0aGUgc2FtZSBhZ2FpbiBhbmQgAQBFFNtnGG+GfXE=',
  ].map((frame) => Buffer.from(frame, 'base64'))

  test('zstd frames are decompressed up to the limit, whether or not they declare their size', () => {
    for (const frame of [...zstdFrames, compressBody(text, 'zstd')]) {
      expect(zstd(frame, text.length)).toEqual(text)
      expect(thrown(() => zstd(frame, text.length - 1))).toBe('MESSAGE_BAD_COMPRESSION')
    }
  })

  test('does not allocate the sizes that a zstd frame declares', () => {
    const before = process.memoryUsage.rss()
    // A second frame that declares a 1 GB window.
    const greedy = hex('28b52ffd00000b00004128b52ffd00a00a0000410a0000410b000041')
    expect(zstd(greedy).toString()).toBe('AAAA')
    expect(thrown(() => zstd(hex('28b52ffda0000000400b000041')))).toBe('MESSAGE_BAD_COMPRESSION')
    // A 128 MB window and 20,000 one-byte blocks.
    expect(zstd(hex(`28b52ffd0088${'0a000041'.repeat(19_999)}0b000041`))).toHaveLength(20_000)
    expect(process.memoryUsage.rss() - before).toBeLessThan(100e6)
  })

  test('reads a zstd frame whatever window it declares', () => {
    const content = Buffer.concat([text, Buffer.alloc(300_000), text])
    const params = { [constants.ZSTD_c_contentSizeFlag]: 0, [constants.ZSTD_c_checksumFlag]: 1 }
    const frame = zstdCompressSync(content, { params })
    for (const window of [0x00, 0x58, 0xa7]) {
      frame[5] = window
      expect(zstd(Buffer.concat([frame, frame]), 2 * content.length).equals(Buffer.concat([content, content]))).toBe(
        true,
      )
    }
  })

  test('reads a zstd frame that is larger than its content, at the limit', () => {
    const content = Buffer.alloc(1_024, 'a')
    expect(zstd(Buffer.concat([hex('28b52ffd0000012000'), content]), content.length)).toEqual(content)
  })

  test('refuses bytes after the last zstd frame', () => {
    expect(thrown(() => zstd(Buffer.concat([compressBody(text, 'zstd'), hex('00')])))).toBe('MESSAGE_BAD_COMPRESSION')
  })

  test.each(['lz4', 'zstd'] as const)(
    '%s: frames are concatenated and skippable ones skipped, under one limit',
    (type) => {
      const frame = compressBody(text, type)
      const decompress = (parts: Buffer[], maxBytes = 1e6) =>
        decompressBody(Buffer.concat(parts), compressionSysFlag(type), maxBytes)
      const skippable = hex('532a4d1803000000010203')
      expect(decompress([skippable, frame, skippable, frame])).toEqual(Buffer.concat([text, text]))
      for (const parts of [
        [frame, frame.subarray(0, -1)],
        [frame, hex('532a4d18ffffffff')],
        Array<Buffer>(10_000).fill(frame),
      ]) {
        expect(thrown(() => decompress(parts))).toBe('MESSAGE_BAD_COMPRESSION')
      }
    },
  )

  test.prop([
    fc.constantFrom('zlib' as const, 'lz4' as const, 'zstd' as const),
    fc.array(fc.tuple(fc.nat(), fc.nat(255))),
  ])('a mutated body is decompressed or rejected with a code', (type, changes) => {
    const body = Buffer.from(compressBody(text, type))
    for (const [at, byte] of changes) body[at % body.length] = byte
    const code = thrown(() => decompressBody(body, compressionSysFlag(type), 100_000))
    expect([undefined, 'MESSAGE_BAD_COMPRESSION']).toContain(code)
  })

  test('rejects an unknown compression type', () => {
    expect(thrown(() => decompressBody(text, 0x401, 10))).toBe('MESSAGE_COMPRESSION_UNSUPPORTED')
  })
})

describe('names', () => {
  test('validates topics like TopicValidator', () => {
    expect(topicNameError('%RETRY%group-1_a|b')).toBeUndefined()
    expect(topicNameError('x'.repeat(127))).toBeUndefined()
    expect(topicNameError('x'.repeat(128))).toContain('longer than topic max length: 127')
    expect(topicNameError(retryTopic('x'.repeat(248)))).toBeUndefined()
    expect(topicNameError(dlqTopic('x'.repeat(251)))).toContain('255')
    expect(topicNameError('  ')).toBe('The specified topic is blank.')
    expect(topicNameError('a.b')).toContain('allowing only ^[%|a-zA-Z0-9_-]+$')
    expect(topicNameError('ü')).toContain('illegal')
  })

  test('limits group names to 120 characters', () => {
    expect(groupNameError('g'.repeat(120))).toBeUndefined()
    expect(groupNameError('g'.repeat(121))).toContain('120')
    expect(groupNameError('')).toBe('The specified group is blank.')
    expect(groupNameError('a b')).toContain('illegal')
  })

  test('identifies system topics and topics closed to producers', () => {
    expect(isSystemTopic('rmq_sys_wheel_timer')).toBe(true)
    expect(isSystemTopic('TBW102')).toBe(true)
    expect(isSystemTopic('TopicTest')).toBe(false)
    expect(isSendForbidden('SCHEDULE_TOPIC_XXXX')).toBe(true)
    expect(isSendForbidden('TBW102')).toBe(false)
  })
})
