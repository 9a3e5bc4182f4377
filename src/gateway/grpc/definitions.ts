/**
 * Loads the protocol definitions that Apache RocketMQ publishes in `rocketmq-client-nodejs`. That package is only a
 * development dependency: the build copies its `.proto` files next to this module.
 */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import protobuf from 'protobufjs'
import { present } from '../../lib/assert.ts'

export interface Codec {
  /**
   * Estimates the memory that `decode` would allocate, in one pass that allocates nothing. Call it before decoding a
   * request. Throws if the message is malformed or has too many fields.
   */
  measure(bytes: Buffer): number
  /** Throws if the message is malformed. Byte fields are views of `bytes`. */
  decode(bytes: Buffer): object
  /** Reads one string field without decoding the others. Undefined if it is absent or the message is malformed. */
  peek(bytes: Buffer, name: string): string | undefined
  encode(message: object): Buffer
  /** Encodes the messages into one buffer, each after its gRPC prefix. */
  frames(messages: readonly object[]): Buffer
}

export interface MethodDefinition {
  readonly name: string
  readonly path: string
  readonly requestStream: boolean
  readonly responseStream: boolean
  readonly request: Codec
  readonly response: Codec
}

/** Before each message of a call: a byte that says whether it is compressed, and its length. */
export const PREFIX_BYTES = 5

const SERVICE = 'apache.rocketmq.v2.MessagingService'
/**
 * A field takes as little as two bytes on the wire but far more in memory, so their number is limited. A batch of 1,024
 * messages has about 7,000 nested messages.
 */
const FIELDS_MAX = 131_072
const MESSAGES_MAX = 16_384
const FIELD_BYTES = 32
const MESSAGE_BYTES = 192
const LENGTH_DELIMITED = 2
const START_GROUP = 3
const WIRE_TYPES: Readonly<Record<string, number | undefined>> = protobuf.types.basic

/**
 * protobufjs ignores the wire type of a known field, so the scan checks it and reads each value as the decoder would.
 */
class Scan {
  readonly #reader: protobuf.Reader
  #fields = 0
  #messages = 0
  #textBytes = 0

  constructor(bytes: Buffer) {
    this.#reader = protobuf.Reader.create(bytes)
  }

  get bytes(): number {
    return this.#fields * FIELD_BYTES + this.#messages * MESSAGE_BYTES + this.#textBytes
  }

  /** `type` is undefined for an entry of a map, whose keys and values are strings. */
  message(type: protobuf.Type | undefined, end: number): void {
    const reader = this.#reader
    while (reader.pos < end) {
      this.#count()
      const tag = reader.uint32()
      const field = type?.fieldsById[tag >>> 3]
      const wireType = tag & 7
      if (field !== undefined) this.#field(field, wireType)
      else if (type === undefined ? wireType !== LENGTH_DELIMITED : wireType === START_GROUP) {
        throw new RangeError(`field ${tag >>> 3} has the unexpected wire type ${wireType}`)
      } else if (type === undefined) this.#text()
      else reader.skipType(wireType)
    }
    if (reader.pos > end) throw new RangeError('a field extends beyond its message')
  }

  #field(field: protobuf.Field, wireType: number): void {
    const reader = this.#reader
    const nested = field.resolvedType instanceof protobuf.Type ? field.resolvedType : undefined
    if (field.repeated && field.resolvedType instanceof protobuf.Enum && wireType === LENGTH_DELIMITED) {
      return this.#packedEnums()
    }
    const isNested = nested !== undefined || field.map
    if (wireType !== (isNested ? LENGTH_DELIMITED : (WIRE_TYPES[field.type] ?? 0))) {
      throw new RangeError(`${field.name} has the unexpected wire type ${wireType}`)
    }
    if (isNested) {
      if (!field.map && ++this.#messages > MESSAGES_MAX) {
        throw new RangeError(`the message has more than ${MESSAGES_MAX} nested messages`)
      }
      const length = reader.uint32()
      this.message(nested, reader.pos + length)
    } else if (field.type === 'string') this.#text()
    else if (wireType !== 0) reader.skipType(wireType)
    else if (field.type.endsWith('64')) reader.int64()
    else reader.uint32()
  }

  #count(): void {
    if (++this.#fields > FIELDS_MAX) throw new RangeError(`the message has more than ${FIELDS_MAX} fields`)
  }

  #packedEnums(): void {
    const reader = this.#reader
    const length = reader.uint32()
    for (const end = reader.pos + length; reader.pos < end; reader.uint32()) this.#count()
  }

  #text(): void {
    const length = this.#reader.uint32()
    this.#reader.skip(length)
    this.#textBytes += length
  }
}

function peek(type: protobuf.Type, bytes: Buffer, name: string): string | undefined {
  const id = type.fields[name]?.id
  if (id === undefined) return undefined
  const reader = protobuf.Reader.create(bytes)
  try {
    for (let count = 0; count < type.fieldsArray.length; count++) {
      const tag = reader.uint32()
      if (tag === ((id << 3) | LENGTH_DELIMITED)) return reader.string()
      if ((tag & 7) === START_GROUP) break
      reader.skipType(tag & 7)
    }
  } catch {
    // The message has ended.
  }
  return undefined
}

let definitions: readonly MethodDefinition[] | undefined

export function methodDefinitions(): readonly MethodDefinition[] {
  return (definitions ??= load())
}

function load(): MethodDefinition[] {
  // The build puts this module in dist/chunks, and the definitions in dist/proto.
  const copied = join(dirname(fileURLToPath(import.meta.url)), '../proto')
  const directory = existsSync(copied)
    ? copied
    : join(dirname(createRequire(import.meta.url).resolve('rocketmq-client-nodejs/package.json')), 'proto')
  const root = new protobuf.Root()
  root.resolvePath = (_origin, target) => join(directory, target)
  root.loadSync('apache/rocketmq/v2/service.proto').resolveAll()
  return root.lookupService(SERVICE).methodsArray.map((method) => ({
    name: method.name,
    path: `/${SERVICE}/${method.name}`,
    requestStream: method.requestStream === true,
    responseStream: method.responseStream === true,
    request: codecOf(present(method.resolvedRequestType ?? undefined, 'the request type is resolved')),
    response: codecOf(present(method.resolvedResponseType ?? undefined, 'the response type is resolved')),
  }))
}

function codecOf(type: protobuf.Type): Codec {
  return {
    measure(bytes) {
      const scan = new Scan(bytes)
      scan.message(type, bytes.length)
      return scan.bytes
    },
    decode: (bytes) => type.decode(bytes),
    peek: (bytes, name) => peek(type, bytes, name),
    encode: (message) => finish(type.encode(message)),
    frames(messages) {
      const writer = protobuf.Writer.create()
      const ends = messages.map((message) => type.encode(message, writer.bool(false).fixed32(0)).len)
      const bytes = finish(writer)
      let start = 0
      for (const end of ends) {
        bytes.writeUInt32BE(end - start - PREFIX_BYTES, start + 1)
        start = end
      }
      return bytes
    },
  }
}

function finish(writer: protobuf.Writer): Buffer {
  const bytes = writer.finish()
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes)
}
