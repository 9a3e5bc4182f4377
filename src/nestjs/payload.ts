/** Payloads and replies as RocketMQ messages. A body holds only the value, so that other clients can read it. */
import { isUtf8 } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import type { WritePacket } from '@nestjs/microservices'
import * as z from 'zod/mini'
import { decoding, json, text, type AsyncCodec } from '../client/codec.ts'
import type { OutgoingMessage } from '../client/index.ts'

const CONTENT_TYPE = 'content-type'
const BYTES = 'application/octet-stream'
/** RocketMQ rejects empty bodies. This property marks a placeholder for an `empty` body or for `undefined`. */
const PLACEHOLDER = 'nest-placeholder'
/** `next`, `last` or `error`. A reply without it, as from a stock client, is the last. */
const REPLY_KIND = 'nest-reply'
/** The position of a reply in its stream, starting at 0. */
const REPLY_SEQUENCE = 'nest-sequence'

const anyJson = json()

/** Checked up front: a broken codec would otherwise dead-letter every event. */
export const codecSchema = z.optional(
  z.custom((codec) => {
    const { contentType, encode, decode }: Partial<Record<keyof AsyncCodec<unknown>, unknown>> = Object(codec)
    return typeof contentType === 'string' && typeof encode === 'function' && typeof decode === 'function'
  }, 'an object with contentType, encode and decode'),
)

export interface Encoded {
  readonly body: Uint8Array | string
  readonly properties: Readonly<Record<string, string>>
}

interface Incoming {
  readonly body: Buffer
  readonly properties: ReadonlyMap<string, string>
}

/** Without a codec, strings are sent as text, byte arrays unchanged and other values as JSON. */
export function encodePayload(value: unknown, codec: AsyncCodec<unknown> | undefined): Encoded {
  if (value === undefined) return { body: 'null', properties: { [PLACEHOLDER]: 'undefined' } }
  const [contentType, body] = serialize(value, codec)
  if (body.length > 0) return { body, properties: { [CONTENT_TYPE]: contentType } }
  return { body: 'null', properties: { [CONTENT_TYPE]: contentType, [PLACEHOLDER]: 'empty' } }
}

function serialize(value: unknown, codec: AsyncCodec<unknown> | undefined): [string, Uint8Array | string] {
  if (codec !== undefined) return [codec.contentType, codec.encode(value)]
  if (typeof value === 'string') return [text.contentType, value]
  return isUint8Array(value) ? [BYTES, value] : [anyJson.contentType, anyJson.encode(value)]
}

/**
 * Returns a promise if the codec does.
 * @throws `CLIENT_PAYLOAD`
 */
export function decodePayload(message: Incoming, codec: AsyncCodec<unknown> | undefined): unknown {
  const placeholder = message.properties.get(PLACEHOLDER)
  if (placeholder === 'undefined') return undefined
  const decode = (): unknown => {
    const body = placeholder === 'empty' ? Buffer.alloc(0) : message.body
    if (codec !== undefined) return codec.decode(body)
    const contentType = message.properties.get(CONTENT_TYPE)
    if (contentType === undefined) return guessPayload(body)
    if (/^[^;]*[/+]json\b/i.test(contentType)) return anyJson.decode(body)
    // The body may be a view into a whole pull response.
    return /^text\//i.test(contentType) ? body.toString() : Buffer.from(body)
  }
  return decoding(decode, () => 'failed to decode the payload')
}

/**
 * Validates an event as its handlers will, if the codec validates.
 * @throws `CLIENT_PAYLOAD`
 */
export async function checkEvent(
  { body, properties = {} }: Pick<OutgoingMessage, 'body' | 'properties'>,
  codec: AsyncCodec<unknown> | undefined,
): Promise<void> {
  if (codec?.validates !== true) return
  await decodePayload({ body: Buffer.from(body), properties: new Map(Object.entries(properties)) }, codec)
}

/** Stock producers declare no content type. Like Nest's Kafka transport, parse only JSON objects and arrays. */
function guessPayload(body: Buffer): unknown {
  if (!isUtf8(body)) return Buffer.from(body)
  const string = body.toString()
  try {
    return /^\s*[[{]/.test(string) ? JSON.parse(string) : string
  } catch {
    return string
  }
}

/** Errors are always JSON, because a codec describes only successful results. */
export function encodeReply(packet: WritePacket, sequence: number, codec: AsyncCodec<unknown> | undefined): Encoded {
  const isError = 'err' in packet
  const error: unknown = Error.isError(packet.err) ? errorReply(packet.err.message) : packet.err
  const { body, properties } = isError ? encodePayload(error, anyJson) : encodePayload(packet.response, codec)
  const kind = isError ? 'error' : packet.isDisposed === true ? 'last' : 'next'
  return { body, properties: { [REPLY_KIND]: kind, [REPLY_SEQUENCE]: String(sequence), ...properties } }
}

/**
 * `response` is a promise if the codec returns one.
 * @throws `CLIENT_PAYLOAD`
 */
export function decodeReply(reply: Incoming, codec: AsyncCodec<unknown> | undefined): WritePacket {
  const kind = reply.properties.get(REPLY_KIND)
  // Nest would take a falsy error for success.
  if (kind === 'error') return { err: decodePayload(reply, anyJson) || errorReply(), isDisposed: true }
  return { response: decodePayload(reply, codec), isDisposed: kind !== 'next' }
}

export function sequenceOf(reply: Incoming): number {
  return Number(reply.properties.get(REPLY_SEQUENCE) ?? 0)
}

/** The shape of the errors that Nest's default exception filter returns. */
export function errorReply(message = 'Internal server error'): object {
  return { status: 'error', message }
}
