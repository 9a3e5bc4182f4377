/** A stock broker returns the records of a batch queue as they are stored. */
import { expect, test } from 'vitest'
import { pulledMessages } from '../../src/client/core/received-message.ts'
import { encodeBatch } from '../../src/message/batch.ts'
import { compressBody, compressionSysFlag } from '../../src/message/compression.ts'
import { encodeProperties } from '../../src/message/properties.ts'
import type { RecordDraft } from '../../src/message/record.ts'
import { recordLength, writeRecord } from '../../src/message/record-writer.ts'
import { SysFlag } from '../../src/message/sys-flag.ts'
import { draft } from '../message/drafts.ts'

const INNER = SysFlag.innerBatch | SysFlag.needUnwrap
const batch = encodeBatch(
  ['a', 'b'].map((body) => ({ flag: 0, body: Buffer.from(body), properties: `TAGS\u0001${body}` })),
)

function record(queueOffset: number, changes: Partial<RecordDraft>): Buffer {
  const message = draft({ properties: encodeProperties([['INNER_BASE', String(queueOffset)]]), ...changes })
  const bytes = Buffer.alloc(recordLength(message))
  writeRecord(message, bytes, 0, { queueOffset, offset: 0, storeTimestampMs: 0 })
  return bytes
}

const unpacked = (...records: Buffer[]): string[] =>
  pulledMessages(Buffer.concat(records), { brokerName: 'b' }, true).map(
    ({ queueOffset, body, tag }) => `${queueOffset} ${body.toString()} ${tag}`,
  )

test('unpacks plain and compressed inner batches', () => {
  const compressed = { sysFlag: INNER | compressionSysFlag('zlib'), body: compressBody(batch, 'zlib') }
  expect(unpacked(record(0, {}), record(1, { sysFlag: INNER, body: batch }), record(3, compressed))).toEqual([
    '0 hello undefined',
    '1 a a',
    '2 b b',
    '3 a a',
    '4 b b',
  ])
})

test('ignores batch flags that only a producer set, and rejects a corrupt batch', () => {
  expect(unpacked(record(0, { sysFlag: INNER, properties: Buffer.alloc(0) }))).toEqual(['0 hello undefined'])
  expect(() => unpacked(record(0, { sysFlag: INNER }))).toThrow('received a corrupt batch')
})
