/**
 * Codec for the body of SEND_BATCH_MESSAGE (RocketMQ MessageDecoder.encodeMessages). Messages are concatenated:
 *
 *     4  total size, including this field
 *     4  magic, 0    4  body CRC, 0    4  flag
 *     4 + n  body    2 + n  properties
 *
 * The broker stores each message as a separate record, or the whole batch as one (`batch-record.ts`).
 */
import { Buffer } from 'node:buffer'
import { messageErrors } from './errors.ts'
import { readInt32, readUInt16, writeInt32 } from './int64.ts'
import { PROPERTIES_BYTES_MAX } from './record.ts'
import type { RecordContent } from './record-writer.ts'
import { checkPropertiesBytes, hasProperty, type NameSet } from './properties.ts'

/** A decoded message of a batch. `body` and `properties` are views of the batch. */
export interface BatchMessage {
  readonly flag: number
  readonly body: Buffer
  /** Encoded properties (`properties.ts`). */
  readonly properties: Buffer
}

/** A message to encode into a batch. */
export interface BatchMember {
  readonly flag: number
  readonly body: Uint8Array
  /** `name 0x01 value 0x02 …`, written directly into the batch as UTF-8. */
  readonly properties: string
}

/** The size of a message, excluding its body and properties. */
export const BATCH_FIXED_BYTES = 22
const BODY_AT = 20
const MESSAGES_MAX = 65_536

/** Allocates `length` uninitialized bytes. */
export type Allocator = (length: number) => Buffer

export const defaultAllocator: Allocator = (length) => Buffer.allocUnsafe(length)

/** Throws `MESSAGE_BAD_PROPERTIES`. */
export function encodeBatch(messages: readonly BatchMember[], allocate = defaultAllocator): Buffer {
  let length = 0
  for (const message of messages) length += batchMemberLength(message)
  const bytes = allocate(length)
  let at = 0
  for (const message of messages) at = writeBatchMember(message, bytes, at)
  return bytes
}

/** The encoded size of a message in bytes. Throws `MESSAGE_BAD_PROPERTIES`. */
export function batchMemberLength({ body, properties }: BatchMember): number {
  return BATCH_FIXED_BYTES + body.length + checkPropertiesBytes(Buffer.byteLength(properties))
}

/** Writes one message of a batch at `at` and returns the end position. */
export function writeBatchMember({ flag, body, properties }: BatchMember, bytes: Buffer, at: number): number {
  writeInt32(bytes, at + 4, 0)
  writeInt32(bytes, at + 8, 0)
  writeInt32(bytes, at + 12, flag)
  writeInt32(bytes, at + 16, body.length)
  bytes.set(body, at + BODY_AT)
  const propertiesAt = at + BATCH_FIXED_BYTES + body.length
  const propertiesBytes = bytes.write(properties, propertiesAt)
  bytes[propertiesAt - 2] = propertiesBytes >>> 8
  bytes[propertiesAt - 1] = propertiesBytes
  writeInt32(bytes, at, BATCH_FIXED_BYTES + body.length + propertiesBytes)
  return propertiesAt + propertiesBytes
}

/** The byte range of a batch within a buffer. */
export interface BatchRange {
  readonly start: number
  readonly end: number
}

/** Decodes 1 to `maxMessages` messages from `range`, by default the whole buffer. Throws `MESSAGE_BAD_BATCH`. */
export function decodeBatch(bytes: Buffer, range?: BatchRange, maxMessages = MESSAGES_MAX): BatchMessage[] {
  const { start, end } = range ?? { start: 0, end: bytes.length }
  countBatch(bytes, { start, end }, maxMessages)
  const messages: BatchMessage[] = []
  for (let at = start; at < end; at = nextInBatch(bytes, at)) {
    messages.push({
      flag: flagInBatch(bytes, at),
      body: bodyInBatch(bytes, at),
      properties: propertiesInBatch(bytes, at),
    })
  }
  return messages
}

/** Validates a batch and returns its message count, from 1 to `maxMessages`. Throws `MESSAGE_BAD_BATCH`. */
export function countBatch(bytes: Buffer, { start, end }: BatchRange, maxMessages = MESSAGES_MAX): number {
  let messages = 0
  for (let at = start; at < end && messages <= maxMessages; at = checkedEndInBatch(bytes, at, end)) messages++
  checkBatchCount(messages, maxMessages)
  return messages
}

/** Throws `MESSAGE_BAD_BATCH` unless there are 1 to `maxMessages` messages. */
export function checkBatchCount(messages: number, maxMessages = MESSAGES_MAX): void {
  if (messages === 0) throw badBatch('it is empty')
  if (messages > maxMessages) throw badBatch(`more than ${maxMessages} messages; send smaller batches`)
}

/** Validates the message at `at` and returns its end position. Throws `MESSAGE_BAD_BATCH`. */
export function checkedEndInBatch(bytes: Buffer, at: number, end: number): number {
  if (end - at < BATCH_FIXED_BYTES) throw badBatch(`${end - at} trailing bytes are too short for a message`)
  const size = readInt32(bytes, at)
  if (size < BATCH_FIXED_BYTES || size > end - at) throw badBatch(`invalid size ${size} of the message at byte ${at}`)
  const bodyLength = bodyLengthInBatch(bytes, at)
  if (bodyLength < 0 || BATCH_FIXED_BYTES + bodyLength > size) {
    throw badBatch(`invalid body length ${bodyLength} of the message at byte ${at}`)
  }
  const propertiesLength = readUInt16(bytes, at + BODY_AT + bodyLength)
  if (propertiesLength > PROPERTIES_BYTES_MAX || BATCH_FIXED_BYTES + bodyLength + propertiesLength !== size) {
    throw badBatch(`invalid properties length ${propertiesLength} of the message at byte ${at}`)
  }
  return at + size
}

/* The functions below require a batch validated by `countBatch`; `at` is the start of a message. */

/** Total size of all bodies and properties. */
export function batchContentLength({ start, end }: BatchRange, messages: number): number {
  return end - start - messages * BATCH_FIXED_BYTES
}
export function nextInBatch(bytes: Buffer, at: number): number {
  return at + readInt32(bytes, at)
}
export function bodyLengthInBatch(bytes: Buffer, at: number): number {
  return readInt32(bytes, at + 16)
}
/** The properties extend from this position to the next message. */
export function propertiesStartInBatch(bytes: Buffer, at: number): number {
  return at + BATCH_FIXED_BYTES + bodyLengthInBatch(bytes, at)
}
export function flagInBatch(bytes: Buffer, at: number): number {
  return readInt32(bytes, at + 12)
}
/** The body, as a view. */
export function bodyInBatch(bytes: Buffer, at: number): Buffer {
  return bytes.subarray(at + BODY_AT, at + BODY_AT + bodyLengthInBatch(bytes, at))
}
/** The encoded properties, as a view. */
export function propertiesInBatch(bytes: Buffer, at: number): Buffer {
  return bytes.subarray(propertiesStartInBatch(bytes, at), nextInBatch(bytes, at))
}
/** Returns views. The caller passes `bytes.buffer`, because reading that property costs as much as creating a view. */
export function contentInBatch(bytes: Buffer, at: number, memory: ArrayBufferLike): RecordContent {
  const bodyLength = bodyLengthInBatch(bytes, at)
  const bodyAt = bytes.byteOffset + at + BODY_AT
  return {
    flag: flagInBatch(bytes, at),
    body: new Uint8Array(memory, bodyAt, bodyLength),
    properties: new Uint8Array(memory, bodyAt + bodyLength + 2, readUInt16(bytes, at + BODY_AT + bodyLength)),
  }
}

/** Whether any message has a property with one of these names. */
export function hasPropertyInBatch(bytes: Buffer, { start, end }: BatchRange, names: NameSet): boolean {
  for (let at = start; at < end; at = nextInBatch(bytes, at)) {
    if (hasProperty(bytes, propertiesStartInBatch(bytes, at), nextInBatch(bytes, at), names)) return true
  }
  return false
}

export function badBatch(reason: string): Error {
  return messageErrors.create('MESSAGE_BAD_BATCH', `the batch cannot be decoded: ${reason}`)
}
