/** Converts stored records to what a script sees. */
import { errorMessage } from '../../lib/errors.ts'
import { decompressBody, isZlib, ZLIB_BLOCKING_BYTES_MAX } from '../../message/compression.ts'
import { decodeProperties, KEY_SEPARATOR, PropertyName } from '../../message/properties.ts'
import { recordBody, recordProperties, recordSysFlag, recordTopic } from '../../message/record.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import type { SandboxMessage } from './sandbox.ts'

/** Bodies are decompressed on the event loop, so these bound how long one job can block it. */
const BODY_BYTES_MAX = 8 * 2 ** 20
const JOB_BYTES_MAX = 2 ** 20

/** Converts as many of the first `records` as one job may hold, and at least one. */
export function sandboxMessages(records: readonly Buffer[]): SandboxMessage[] {
  const messages: SandboxMessage[] = []
  let bytes = 0
  for (const record of records) {
    const body = bodyOf(record)
    messages.push({ head: headOf(record), body })
    bytes += typeof body === 'string' ? BODY_BYTES_MAX : Math.max(body.length, record.length)
    if (bytes >= JOB_BYTES_MAX) break
  }
  return messages
}

function headOf(record: Buffer): string {
  const properties = decodeProperties(recordProperties(record, 0))
  const topic = recordTopic(record, 0)
  return JSON.stringify({
    // A retry shows its original topic, so that it gets the same verdict as its first delivery. RETRY_TOPIC is missing
    // if the other properties left no room for it.
    topic: isRetryTopic(topic) ? properties.get(PropertyName.RETRY_TOPIC) : topic,
    tag: properties.get(PropertyName.TAGS) ?? '',
    keys: (properties.get(PropertyName.KEYS) ?? '').split(KEY_SEPARATOR).filter((key) => key !== ''),
    properties: Object.fromEntries(properties),
  })
}

function bodyOf(record: Buffer): SandboxMessage['body'] {
  const stored = recordBody(record, 0)
  const sysFlag = recordSysFlag(record, 0)
  if (isZlib(sysFlag) && stored.length > ZLIB_BLOCKING_BYTES_MAX) {
    return `the body is unavailable: it has ${stored.length} bytes of zlib, and the limit is ${ZLIB_BLOCKING_BYTES_MAX}`
  }
  try {
    // Copied, because posting a view to a thread would copy the whole underlying block.
    return new Uint8Array(decompressBody(stored, sysFlag, BODY_BYTES_MAX))
  } catch (error) {
    return `the body is unavailable: ${errorMessage(error)}`
  }
}
