import { encodeMessage } from '../../../../src/broker/extensions/mqtt/records.ts'
import type { RetainedMessages } from '../../../../src/broker/extensions/mqtt/retained.ts'
import type { MqttMessage } from '../../../../src/broker/extensions/mqtt/shapes.ts'
import { recordLength, writeRecord } from '../../../../src/message/record-writer.ts'
import { SysFlag } from '../../../../src/message/sys-flag.ts'
import { draft } from '../../../message/drafts.ts'

/** The record of a retained publish that was stored at 1,000 ms. */
export function recordOf(fields: Partial<MqttMessage> & { readonly topic: string }, queueOffset: number): Buffer {
  const message = { payload: Buffer.from('x'), qos: 0, retain: true, ...fields } as const
  const { properties, body } = encodeMessage(message, { clientId: 'c', username: 'u' }, 'id')
  const content = draft({ body, properties: Buffer.from(properties), sysFlag: SysFlag.fromMqtt })
  const record = Buffer.alloc(recordLength(content))
  writeRecord(content, record, 0, { queueOffset, offset: 0, storeTimestampMs: 1_000 })
  return record
}

export function pagesOf(retained: RetainedMessages, filter: string) {
  const pages = [retained.find(filter, 0, Infinity)]
  for (let next = pages.at(-1)?.next; next !== undefined; next = pages.at(-1)?.next) {
    pages.push(retained.find(filter, next, Infinity))
  }
  return pages
}

export const retainedOffsets = (retained: RetainedMessages, filter: string): number[] =>
  pagesOf(retained, filter).flatMap(({ queueOffsets }) => queueOffsets)
