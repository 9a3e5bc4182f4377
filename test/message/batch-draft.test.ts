import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { encodeBatch } from '../../src/message/batch.ts'
import { batchDraft, draftMessages, type MessagesDraft } from '../../src/message/batch-draft.ts'
import { entryLength, writeEntry } from '../../src/message/entry-frame.ts'
import type { RecordDraft } from '../../src/message/record.ts'
import { anyDraft, draft } from './drafts.ts'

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
