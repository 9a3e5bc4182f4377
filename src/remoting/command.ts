/**
 * One remoting command, read from a frame (RocketMQ RemotingCommand, RemotingSerializable, RocketMQSerializable).
 *
 *   [1 serialise type][3 header length H][H bytes header][body]
 *
 *   JSON       {"code":…,"flag":…,"language":"JAVA","opaque":…,"version":…,"remark":…,"extFields":{…}}
 *   ROCKETMQ   [2 code][1 language][2 version][4 opaque][4 flag][4 remark length][remark][4 length][fields]
 *
 * All integers are big-endian. Bodies and ROCKETMQ fields are views of the frame.
 */
import { errorMessage } from '../lib/errors.ts'
import { isObject } from '../lib/guards.ts'
import { SerializeType } from './codes.ts'
import { remotingErrors } from '../net/errors.ts'
import { Fields, noFields, readLength } from './fields.ts'
import { scanJsonHead } from './json-header.ts'
import { checkJsonLimits, JsonValuesMax } from '../net/json-limits.ts'
import { languageCode } from '../domain/client-versions.ts'

const HEADER_WORD_BYTES = 4
export const BINARY_FIXED_BYTES = 21
/** The longest legitimate field is a message's properties: 32 KiB, or six times that if every byte is escaped. */
const HEADER_BYTES_MAX = 1_048_576

const RESPONSE_FLAG = 1
const ONEWAY_FLAG = 2

export const Flag = { RESPONSE: RESPONSE_FLAG, ONEWAY: ONEWAY_FLAG } as const

const noBody = Buffer.alloc(0)

export class RemotingCommand {
  /** The header encoding, which the response also uses. */
  readonly form: SerializeType
  readonly code: number
  /** A LanguageCode. */
  readonly language: number
  /** Ordinal of RocketMQ MQVersion. */
  readonly version: number
  readonly opaque: number
  readonly flag: number
  readonly remark: string | undefined
  readonly fields: Fields
  /** A view of the frame; empty when there is none. */
  readonly body: Buffer

  constructor(parts: Omit<RemotingCommand, 'isResponse' | 'isOneway'>) {
    this.form = parts.form
    this.code = parts.code
    this.language = parts.language
    this.version = parts.version
    this.opaque = parts.opaque
    this.flag = parts.flag
    this.remark = parts.remark
    this.fields = parts.fields
    this.body = parts.body
  }

  get isResponse(): boolean {
    return (this.flag & RESPONSE_FLAG) !== 0
  }

  /** One-way requests receive no response. */
  get isOneway(): boolean {
    return (this.flag & ONEWAY_FLAG) !== 0
  }
}

/** Decodes the frame in `bytes[start, end)`, which excludes the length prefix. Throws REMOTING_FRAME_MALFORMED. */
export function decodeCommand(bytes: Buffer, start = 0, end: number = bytes.length): RemotingCommand {
  if (end - start < HEADER_WORD_BYTES) throw malformed(`a frame of ${end - start} bytes has no header word`)
  const word = readLength(bytes, start)
  const bodyStart = start + HEADER_WORD_BYTES + (word & 0xffffff)
  if (bodyStart > end) {
    throw malformed(`header length ${word & 0xffffff} exceeds the frame length ${end - start}`)
  }
  if ((word & 0xffffff) > HEADER_BYTES_MAX) {
    throw malformed(`a header of ${word & 0xffffff} bytes exceeds the limit of ${HEADER_BYTES_MAX}`)
  }
  const body = bodyStart === end ? noBody : bytes.subarray(bodyStart, end)
  const type = word >>> 24
  if (type === SerializeType.ROCKETMQ) return decodeBinary(bytes, start + HEADER_WORD_BYTES, bodyStart, body)
  if (type === SerializeType.JSON) return decodeJson(bytes, start + HEADER_WORD_BYTES, bodyStart, body)
  throw malformed(`serialise type ${type} is unknown`)
}

function decodeBinary(bytes: Buffer, start: number, end: number, body: Buffer): RemotingCommand {
  if (end - start < BINARY_FIXED_BYTES) throw malformed('the header is truncated')
  const remarkAt = start + 17
  const remarkBytes = readLength(bytes, start + 13)
  const fieldsAt = remarkAt + remarkBytes
  if (remarkBytes < 0 || fieldsAt + 4 > end) throw malformed(`invalid remark length ${remarkBytes}`)
  const fieldBytes = readLength(bytes, fieldsAt)
  const fieldsEnd = fieldsAt + 4 + fieldBytes
  if (fieldBytes < 0 || fieldsEnd > end) throw malformed(`invalid extension fields length ${fieldBytes}`)
  return new RemotingCommand({
    form: SerializeType.ROCKETMQ,
    code: readShort(bytes, start),
    language: bytes[start + 2] ?? 0,
    version: readShort(bytes, start + 3),
    opaque: readLength(bytes, start + 5),
    flag: readLength(bytes, start + 9),
    remark: remarkBytes === 0 ? undefined : bytes.toString('utf8', remarkAt, fieldsAt),
    fields: fieldBytes === 0 ? noFields : Fields.ofBytes(bytes, fieldsAt + 4, fieldsEnd),
    body,
  })
}

function readShort(bytes: Buffer, at: number): number {
  return (((bytes[at] ?? 0) << 24) >> 16) | (bytes[at + 1] ?? 0)
}

function decodeJson(bytes: Buffer, start: number, end: number, body: Buffer): RemotingCommand {
  const head = scanJsonHead(bytes, start, end)
  if (head === undefined) return decodeJsonSlow(bytes, start, end, body)
  const { code, language, version, opaque, flag, remark, pairs } = head
  return new RemotingCommand({
    form: SerializeType.JSON,
    code,
    language,
    version,
    opaque,
    flag,
    remark,
    fields: pairs.length === 0 ? noFields : Fields.ofJson(bytes, pairs),
    body,
  })
}

/** Slow path for JSON headers that the scanner does not handle. */
function decodeJsonSlow(bytes: Buffer, start: number, end: number, body: Buffer): RemotingCommand {
  const header = parseJson(bytes.toString('utf8', start, end))
  const language = header['language']
  const remark = header['remark']
  return new RemotingCommand({
    form: SerializeType.JSON,
    code: integerOf(header, 'code'),
    language: languageCode(typeof language === 'string' ? language : 'OTHER'),
    version: integerOf(header, 'version'),
    opaque: integerOf(header, 'opaque'),
    flag: integerOf(header, 'flag'),
    remark: typeof remark === 'string' ? remark : undefined,
    fields: fieldsOf(header['extFields']),
    body,
  })
}

function parseJson(text: string): Readonly<Record<string, unknown>> {
  let header: unknown
  try {
    checkJsonLimits(text, JsonValuesMax.header)
    header = JSON.parse(text)
  } catch (error) {
    throw malformed(`the JSON header cannot be parsed: ${errorMessage(error)}`, error)
  }
  if (!isObject(header)) throw malformed('the JSON header is not an object')
  return header
}

/** Absent numbers default to 0, as in fastjson. */
function integerOf(header: Readonly<Record<string, unknown>>, name: string): number {
  const value = header[name]
  if (value === undefined || value === null) return 0
  if (typeof value !== 'number' || (value | 0) !== value) {
    throw malformed(`${name} of the header is not a 32-bit integer`)
  }
  return value
}

/** Non-string values are converted to strings, as in fastjson. */
function fieldsOf(value: unknown): Fields {
  if (value === undefined || value === null) return noFields
  if (!isObject(value)) throw malformed('extFields of the header is not an object')
  return Fields.ofRecord(isStringRecord(value) ? value : toStringRecord(value))
}

function isStringRecord(value: Readonly<Record<string, unknown>>): value is Readonly<Record<string, string>> {
  for (const name in value) if (typeof value[name] !== 'string') return false
  return true
}

function toStringRecord(value: Readonly<Record<string, unknown>>): Record<string, string> {
  const entries: [string, string][] = []
  for (const [name, item] of Object.entries(value)) {
    if (item === null || item === undefined) continue
    entries.push([name, typeof item === 'string' ? item : JSON.stringify(item)])
  }
  return Object.fromEntries(entries)
}

function malformed(message: string, cause?: unknown): Error {
  return remotingErrors.create('REMOTING_FRAME_MALFORMED', message, cause)
}
