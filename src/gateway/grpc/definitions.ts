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
  /** Throws if the message is malformed or has too many fields. Byte fields are views of `bytes`. */
  decode(bytes: Buffer): object
  encode(message: object): Buffer
}

export interface MethodDefinition {
  readonly name: string
  readonly path: string
  readonly requestStream: boolean
  readonly responseStream: boolean
  readonly request: Codec
  readonly response: Codec
}

const SERVICE = 'apache.rocketmq.v2.MessagingService'
/** A field takes two bytes on the wire and far more in memory. Tags and lengths count as one varint each. */
const VARINTS_MAX = 262_144

class BoundedReader extends protobuf.BufferReader {
  #varints = 0

  override uint32(): number {
    if (++this.#varints > VARINTS_MAX) throw new RangeError('the message has too many fields')
    return super.uint32()
  }
}

let definitions: readonly MethodDefinition[] | undefined

export function methodDefinitions(): readonly MethodDefinition[] {
  return (definitions ??= load())
}

function load(): MethodDefinition[] {
  const copied = join(dirname(fileURLToPath(import.meta.url)), 'proto')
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
    decode: (bytes) => type.decode(bytes.length > VARINTS_MAX ? new BoundedReader(bytes) : bytes),
    encode(message) {
      const bytes = type.encode(message).finish()
      return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes)
    },
  }
}
