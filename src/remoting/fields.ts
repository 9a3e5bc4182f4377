/**
 * The extension fields of a command, decoded lazily from the frame.
 *
 *   ROCKETMQ   repeated `[2 key length][key][4 value length][value]` (RocketMQ RocketMQSerializable)
 *   JSON       `"key":"value",…` as located by `json-header.ts`, or a record parsed by JSON.parse
 */
import { remotingErrors } from '../net/errors.ts'
import { type JsonPair, jsonText } from './json-header.ts'
import { JsonValuesMax } from '../net/json-limits.ts'

/** Field values by name; `undefined` fields are not sent. */
export type HeaderRecord = Readonly<Record<string, string | number | boolean | undefined>>

const FIELDS_MAX = JsonValuesMax.header
const noBytes = Buffer.alloc(0)
const RECENT_LENGTH_MAX = 64
const NOT_ASCII = /[^ -~]/

/** The validated byte range of the pairs in a frame. */
export interface BinaryPairs {
  readonly start: number
  readonly end: number
}

/** The fields of a frame that another thread has decoded. */
export interface DecodedFields {
  /** The `HeaderSchema.decode` of which `header` is the result. */
  readonly decode: object | undefined
  readonly header: unknown
  /** Some fields, and their values in the same order. */
  readonly names: readonly string[]
  readonly values: readonly (string | undefined)[]
  /** Decodes the frame again, for any other question. */
  readonly all: () => Fields
}

export class Fields {
  readonly bytes: Buffer
  /** `binary` or `json` locates the pairs in `bytes`. Both are undefined for fields created from a record. */
  readonly binary: BinaryPairs | undefined
  readonly json: readonly JsonPair[] | undefined
  readonly decoded: DecodedFields | undefined
  #record: Readonly<Record<string, string>> | undefined
  #located: Fields | undefined

  private constructor(bytes: Buffer, binary?: BinaryPairs, json?: readonly JsonPair[], decoded?: DecodedFields) {
    this.bytes = bytes
    this.binary = binary
    this.json = json
    this.decoded = decoded
  }

  static ofRecord(record: Readonly<Record<string, string>>): Fields {
    const fields = new Fields(noBytes)
    fields.#record = record
    return fields
  }

  /** Wraps the binary pairs in `bytes[start, end)`. Throws REMOTING_FRAME_MALFORMED if they are truncated. */
  static ofBytes(bytes: Buffer, start: number, end: number): Fields {
    checkPairs(bytes, start, end)
    return new Fields(bytes, { start, end })
  }

  /** Wraps the pairs found by `scanJsonHead`. */
  static ofJson(bytes: Buffer, pairs: readonly JsonPair[]): Fields {
    return new Fields(bytes, undefined, pairs)
  }

  static ofDecoded(bytes: Buffer, decoded: DecodedFields): Fields {
    return new Fields(bytes, undefined, undefined, decoded)
  }

  /** The same fields, with `binary` or `json` if they are in a frame. */
  get located(): Fields {
    return this.decoded === undefined ? this : (this.#located ??= this.decoded.all())
  }

  get(name: string): string | undefined {
    if (this.decoded !== undefined) {
      const at = this.decoded.names.indexOf(name)
      return at < 0 ? this.located.get(name) : this.decoded.values[at]
    }
    // Sends are asked for a field or two, and decoding all of them costs more than the header's schema.
    if (this.#record === undefined && !NOT_ASCII.test(name)) return this.#find(name)
    const record = this.toRecord()
    return Object.hasOwn(record, name) ? record[name] : undefined
  }

  /** All fields by name. Names are untrusted, so look them up with `Object.hasOwn`. */
  toRecord(): Readonly<Record<string, string>> {
    if (this.decoded !== undefined) return this.located.toRecord()
    const { bytes, binary, json } = this
    this.#record ??= binary === undefined ? readTexts(bytes, json ?? []) : readPairs(bytes, binary)
    return this.#record
  }

  entries(): [name: string, value: string][] {
    return Object.entries(this.toRecord())
  }

  /** The value that `toRecord` would have for an ASCII name. */
  #find(name: string): string | undefined {
    const { bytes, binary, json = [] } = this
    let value: string | undefined
    for (const { nameStart, nameEnd, valueStart, valueEnd } of json) {
      if (isName(bytes, nameStart, nameEnd, name)) value = jsonText(bytes, valueStart, valueEnd)
    }
    for (let at = binary?.start ?? 0, end = binary?.end ?? 0; at < end;) {
      const nameEnd = at + 2 + bytes.readUInt16BE(at)
      const valueEnd = nameEnd + 4 + readLength(bytes, nameEnd)
      if (valueEnd > nameEnd + 4 && isName(bytes, at + 2, nameEnd, name)) {
        value = bytes.toString('utf8', nameEnd + 4, valueEnd)
      }
      at = valueEnd
    }
    return value
  }
}

function isName(bytes: Buffer, start: number, end: number, name: string): boolean {
  if (end - start !== name.length) return false
  for (let at = start; at < end; at++) if (bytes[at] !== name.charCodeAt(at - start)) return false
  return true
}

export const noFields: Fields = Fields.ofRecord({})

function checkPairs(bytes: Buffer, start: number, end: number): void {
  for (let at = start, count = 1; at < end; count++) {
    if (count > FIELDS_MAX) {
      throw remotingErrors.create('REMOTING_FRAME_MALFORMED', `the header has more than ${FIELDS_MAX} fields`)
    }
    if (end - at < 2) throw truncated()
    at += 2 + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0))
    if (end - at < 4) throw truncated()
    const valueBytes = readLength(bytes, at)
    if (valueBytes < 0) throw truncated()
    at += 4 + valueBytes
    if (at > end) throw truncated()
  }
}

/** A signed 32-bit length. */
export function readLength(bytes: Buffer, at: number): number {
  return ((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0)
}

/** An empty value means null, as in RocketMQ, and the field is omitted. */
function readPairs(bytes: Buffer, { start, end }: BinaryPairs): Record<string, string> {
  const record: Record<string, string> = {}
  let at = start
  for (let place = 0; at < end; place += 2) {
    const keyBytes = bytes.readUInt16BE(at)
    const name = plainText(place, bytes, at + 2, at + 2 + keyBytes)
    at += 2 + keyBytes
    const valueBytes = readLength(bytes, at)
    if (valueBytes > 0) setOwn(record, name, plainText(place + 1, bytes, at + 4, at + 4 + valueBytes))
    at += 4 + valueBytes
  }
  return record
}

function readTexts(bytes: Buffer, pairs: readonly JsonPair[]): Record<string, string> {
  const record: Record<string, string> = {}
  let place = 0
  for (const { nameStart, nameEnd, valueStart, valueEnd, isPlain } of pairs) {
    const value = isPlain ? plainText(place + 1, bytes, valueStart, valueEnd) : jsonText(bytes, valueStart, valueEnd)
    setOwn(record, plainText(place, bytes, nameStart, nameEnd), value)
    place += 2
  }
  return record
}

/** The last short ASCII name or value at each place of a header. */
const recentTexts = Array.from({ length: 64 }, () => '')

/** Every signed request is decoded whole, and mostly repeats the last one. Comparing costs a tenth of decoding. */
function plainText(place: number, bytes: Buffer, start: number, end: number): string {
  const recent = recentTexts[place]
  if (recent !== undefined && isName(bytes, start, end, recent)) return recent
  const text = bytes.toString('utf8', start, end)
  if (recent !== undefined && text.length <= RECENT_LENGTH_MAX && !NOT_ASCII.test(text)) recentTexts[place] = text
  return text
}

/** Assignment would lose a field called `__proto__`. */
function setOwn(record: Record<string, string>, name: string, value: string): void {
  if (name === '__proto__') {
    Object.defineProperty(record, name, { value, enumerable: true, writable: true, configurable: true })
  } else record[name] = value
}

function truncated(): Error {
  return remotingErrors.create('REMOTING_FRAME_MALFORMED', 'the extension fields of the header are truncated')
}
