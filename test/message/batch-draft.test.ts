import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { countBatch, encodeBatch } from '../../src/message/batch.ts'
import { batchDraft, draftMessages, type MessagesDraft } from '../../src/message/batch-draft.ts'
import { scanBatch } from '../../src/message/batch-index.ts'
import { BatchRecord, logRecordError, unpackedRecords } from '../../src/message/batch-record.ts'
import { entryLength, frameRecordsStart, writeEntry } from '../../src/message/entry-frame.ts'
import { encodeProperties, nameSet } from '../../src/message/properties.ts'
import { decodeRecord, decodeRecords, type RecordDraft } from '../../src/message/record.ts'
import { javaHashCode, tagsCode } from '../../src/message/tags-code.ts'
import { anyDraft, batchRecordDraft, draft } from './drafts.ts'

const POSITION = {
  index: 7,
  term: 2,
  offset: 2 ** 40,
  timestampMs: 1_763_708_400_999,
  previousCrc: 5,
  endsSegment: false,
}

/** Writes the entry at position `at` of a buffer filled with garbage. */
function entryOf(records: readonly MessagesDraft[], at: number): { frame: Buffer; offsets: number[] } {
  const count = records.reduce((sum, item) => sum + draftMessages(item), 0)
  const entry = { records, queueOffsets: Array.from({ length: count }, (_, n) => 2 ** 33 + n), command: undefined }
  const length = entryLength(entry)
  const memory = Buffer.alloc(at + length, 0xa5 + at)
  const offsets = writeEntry(entry, memory, at, length, POSITION)
  return { frame: memory.subarray(at), offsets }
}

/** Builds a batch draft inside a larger request that has a non-zero byte offset. */
function batchOf(head: RecordDraft, contents: readonly RecordDraft[]): MessagesDraft {
  const batch = encodeBatch(contents.map((content) => ({ ...content, properties: content.properties.toString() })))
  const request = Buffer.concat([Buffer.from('before:part'), batch, Buffer.from('behind')]).subarray(7)
  return batchDraft(head, request, { start: 4, end: 4 + batch.length })
}

describe('batch draft', () => {
  const sends = fc.array(fc.tuple(anyDraft, fc.array(anyDraft, { minLength: 1, maxLength: 5 })), { maxLength: 3 })

  test.prop([sends, anyDraft])('encodes to the same bytes as individual drafts', (batches, single) => {
    const oneByOne = batches.flatMap(([head, contents]) =>
      contents.map(({ flag, body, properties }) => ({ ...head, flag, body, properties })),
    )
    const together = batches.map(([head, contents]) => batchOf(head, contents))
    expect(entryOf([single, ...together, single], 3)).toEqual(entryOf([single, ...oneByOne, single], 0))
  })

  test('rejects a truncated last message before writing', () => {
    const one = { flag: 0, body: Buffer.from('body'), properties: 'TAGS\u0001A\u0002' }
    const batch = encodeBatch([one, one])
    expect(() => batchDraft(draft(), batch, { start: 0, end: batch.length - 1 })).toThrow(
      /size 33 of the message at byte 33/,
    )
  })
})

const outcome = (count: () => number): unknown => {
  try {
    return count()
  } catch (error) {
    return error
  }
}

describe('batch record', () => {
  const contents = fc.array(anyDraft, { minLength: 1, maxLength: 6 })
  const compression = fc.constantFrom(undefined, 'lz4' as const, 'zstd' as const)

  test.prop([contents, compression])(
    'unpacks to the records of its messages, whose ranges cover it',
    (drafts, type) => {
      const head = { ...(drafts[0] ?? draft()), sysFlag: 0 }
      const messages = drafts.map(({ flag, body, properties }) => ({ ...head, flag, body, properties }))
      const { frame, offsets } = entryOf([batchRecordDraft(messages, type)], 3)
      const at = frameRecordsStart(frame, 0)
      expect(logRecordError(frame, at, frame.length, true)).toBeUndefined()
      const separate = decodeRecords(entryOf(messages, 0).frame.subarray(at))
      expect(Array.from(unpackedRecords(frame.subarray(at)), (record) => decodeRecord(record, 0))).toEqual(
        separate.map((message, n) => ({ ...message, offset: offsets[n] })),
      )
      const record = new BatchRecord(frame, at)
      expect(offsets.map((offset, n) => offset + record.sizeOf(n))).toEqual([
        ...offsets.slice(1),
        POSITION.offset + frame.length,
      ])
    },
  )

  const word = fc.stringMatching(/^[a-cé]{1,4}$/)
  const indexed = fc.record(
    { UNIQ_KEY: word, KEYS: fc.array(word, { minLength: 1 }), TAGS: word, DELAY: word, DELAYED: word },
    { requiredKeys: [] },
  )

  test.prop([fc.array(indexed, { minLength: 1 })])(
    'has the tags code and key hashes of each message in its index section',
    (all) => {
      const drafts = all.map((one) =>
        draft({
          properties: encodeProperties(Object.entries(one).map(([name, value]) => [name, [value].flat().join(' ')])),
        }),
      )
      const { frame } = entryOf([batchRecordDraft(drafts)], 0)
      const record = new BatchRecord(frame, frameRecordsStart(frame, 0))
      let at = record.hashesStart - 4
      const found = all.map((_, n) => [
        record.tagsCodeOf(n),
        Array.from({ length: record.hashCountOf(n) }, () => {
          at += 4
          return frame.readInt32BE(at)
        }),
      ])
      expect(found).toEqual(
        all.map(({ UNIQ_KEY, KEYS = [], TAGS }) => [
          tagsCode(TAGS),
          [UNIQ_KEY ?? [], KEYS, TAGS === undefined ? [] : `T#${TAGS}`]
            .flat()
            .map((key) => javaHashCode(`TopicTest#${key}`)),
        ]),
      )
      const batch = record.open()
      const { hasProperty } = scanBatch('t', batch, { start: 0, end: batch.length }, nameSet(['DELAY']))
      expect(hasProperty).toBe(all.some(({ DELAY }) => DELAY !== undefined))
    },
  )

  test.prop([contents, fc.nat(), fc.nat(255), fc.nat(30)])(
    'is built only from a valid batch',
    (drafts, at, byte, cut) => {
      const batch = encodeBatch(drafts.map((content) => ({ ...content, properties: content.properties.toString() })))
      batch[at % batch.length] = byte
      const range = { start: 0, end: Math.max(0, batch.length - (cut % 2) * cut) }
      expect(outcome(() => scanBatch('t', batch, range).messages)).toEqual(outcome(() => countBatch(batch, range)))
    },
  )
})
