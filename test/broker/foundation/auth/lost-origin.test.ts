import { expect, test } from 'vitest'
import { forMessage } from '../../../../src/broker/foundation/auth/contained-topics.ts'
import { withRetryTopic } from '../../../../src/broker/messaging/delivery/dead-letters.ts'
import { EditedProperties, findProperty } from '../../../../src/message/properties.ts'
import { PROPERTIES_BYTES_MAX } from '../../../../src/message/record.ts'
import { withRequiredProperty } from '../../../../src/message/retry-properties.ts'

const full = (start: string, fill: string | number = 'z'): Buffer =>
  Buffer.concat([Buffer.from(start), Buffer.alloc(PROPERTIES_BYTES_MAX - start.length, fill)])

const retriedFrom = (topic: string): Buffer => withRetryTopic(EditedProperties.of(full('z\u0001')), topic).toBuffer()

const needed = (properties: Buffer): string[] =>
  forMessage({ topic: '%DLQ%bank', properties }, ['Sub'], () => [
    { type: 'Topic', name: 'payments', pattern: 'literal' },
  ]).map(({ name }) => name)

test('a dead letter that has lost its origin may be from any denied topic', () => {
  expect(needed(full('z\u0001'))).toEqual(['payments'])
  expect(needed(retriedFrom('%RETRY%bank'))).toEqual(['payments'])
  expect(needed(retriedFrom('orders'))).toEqual([])
})

test.each([
  ['invalid UTF-8', 'z\u0001', 0xff],
  ['many small properties', Array.from({ length: 4_600 }, (_, at) => `${at}\u0001v\u0002`).join('') + 'z\u0001', 'z'],
  ['an oversized origin', 'RETRY_TOPIC\u0001', 'z'],
  ['an oversized mark', '__RETURNED_BY\u0001', 'z'],
])('a required property fits beside %s, and displaces no id, origin or mark', (_, start, fill) => {
  const before = full(`UNIQ_KEY\u0001A\u0002RETRY_TOPIC\u0001T\u0002__RETURNED_BY\u0001"u"\u0002${start}`, fill)
  const after = withRequiredProperty(EditedProperties.of(before), 'ORIGIN_GROUP', 'g'.repeat(120)).toBuffer()
  expect(after.length).toBeLessThanOrEqual(PROPERTIES_BYTES_MAX)
  for (const name of ['UNIQ_KEY', 'RETRY_TOPIC', '__RETURNED_BY', 'ORIGIN_GROUP', '__PROPERTIES_DROPPED']) {
    expect(findProperty(after, name)).toBeDefined()
  }
})
