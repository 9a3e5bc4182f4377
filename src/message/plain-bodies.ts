/**
 * Decompresses the messages of one response for a consumer that cannot. Their stored size says nothing about what they
 * expand to, so the response ends before the first one that does not fit.
 */
import type { Clock } from '../lib/clock.ts'
import { type Converter, pacedDecompress, PLAIN_BODY_BYTES_MAX } from './paced-compression.ts'
import { bodyCrc, recordBody, recordBodyLength, recordBodyStart, recordSize, recordSysFlag } from './record.ts'
import { COMPRESSION_MASK, SysFlag } from './sys-flag.ts'

/** The most bytes of bodies in a response, unless the first one alone is larger. */
export const RESPONSE_BODY_BYTES_MAX = 3 * 1024 * 1024
/** No further body is decompressed after this time, so that the response is sent before the deadline of its call. */
const RESPONSE_MS = 1_000

export interface ResponseConverter extends Converter {
  readonly clock: Pick<Clock, 'endOfTurn' | 'monotonicMs'>
}

interface Stored {
  readonly body: Buffer
  readonly sysFlag: number
}

export const isCompressed = ({ sysFlag }: Pick<Stored, 'sysFlag'>): boolean => (sysFlag & SysFlag.compressed) !== 0

/** Whether the `sysFlag` of any of these concatenated records matches. */
export function hasFlaggedRecord(slices: readonly Buffer[], matches: (sysFlag: number) => boolean): boolean {
  for (const slice of slices) {
    for (let at = 0; at < slice.length; at += recordSize(slice, at)) if (matches(recordSysFlag(slice, at))) return true
  }
  return false
}

/**
 * The bodies of as many leading messages as fit into a response of at most `maxBytes`. Empty if the first body is
 * corrupt or expands to more than that, or if the result is no longer wanted.
 */
export async function plainBodies(
  messages: readonly Stored[],
  converter: ResponseConverter,
  maxBytes = PLAIN_BODY_BYTES_MAX,
): Promise<Buffer[]> {
  const { clock } = converter
  const endMs = clock.monotonicMs() + RESPONSE_MS
  const bodies: Buffer[] = []
  let bytes = 0
  for (const message of messages) {
    const isFirst = bodies.length === 0
    const left = Math.min(maxBytes, isFirst ? PLAIN_BODY_BYTES_MAX : RESPONSE_BODY_BYTES_MAX) - bytes
    if (!isFirst && (left <= 0 || clock.monotonicMs() > endMs)) break
    const body = isCompressed(message)
      ? await pacedDecompress(message.body, message.sysFlag, left, converter)
      : message.body
    if (body === undefined || body.length > left) break
    bodies.push(body)
    bytes += body.length
  }
  return bodies
}

/** Like `plainBodies`. Returns the records as if their producers had not compressed them. */
export async function plainRecords(
  records: readonly Buffer[],
  converter: ResponseConverter,
  maxBytes?: number,
): Promise<Buffer[]> {
  const messages = records.map((record) => ({ record, body: recordBody(record, 0), sysFlag: recordSysFlag(record, 0) }))
  const bodies = await plainBodies(messages, converter, maxBytes)
  return messages.slice(0, bodies.length).map((message, at) => {
    const body = bodies[at]
    return body !== undefined && isCompressed(message) ? withPlainBody(message.record, body) : message.record
  })
}

function withPlainBody(record: Buffer, body: Buffer): Buffer {
  const start = recordBodyStart(record, 0)
  const plain = Buffer.concat([record.subarray(0, start), body, record.subarray(start + recordBodyLength(record, 0))])
  plain.writeInt32BE(plain.length, 0)
  plain.writeInt32BE(bodyCrc(body), 8)
  plain.writeInt32BE(recordSysFlag(record, 0) & ~(SysFlag.compressed | COMPRESSION_MASK), 36)
  plain.writeInt32BE(body.length, start - 4)
  return plain
}
