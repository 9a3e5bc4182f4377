/**
 * Writes command headers in JSON form, in fastjson's order. Mostly one is like the one before it, but for a few values:
 * then it is a copy of that, its *model*, with those written over (docs/internals/decisions/0026).
 *
 *   {"code":0,"extFields":{"queueId":"3","queueOffset":"1207","TRACE_ON":"true"},"flag":1,…,"opaque":5113,…}
 *                                    ^^^               ^^^^^^                                        ^^^^
 */
import type { HeaderRecord } from './fields.ts'
import { NUMBER_BYTES_MAX, writeBytes, writeQuoted, writeValue } from './frame-text.ts'
import { languageName } from '../lib/client-versions.ts'

/** What every header says. */
export interface HeaderNumbers {
  readonly code: number
  readonly language: number
  readonly version: number
  readonly opaque: number
  readonly flag: number
}

/** Where a value stands, counted from the header's beginning. */
interface Place {
  readonly start: number
  readonly end: number
}

interface ModelField extends Place {
  readonly name: string
  /** Undefined once another was written there: comparing such ones costs as much as writing them. */
  value: HeaderRecord[string]
}

interface Model extends Omit<HeaderNumbers, 'opaque'> {
  readonly fields: readonly ModelField[]
  readonly opaque: Place
  readonly length: number
}

/** Bounds what stands in a header beside its fields and remark. */
const FIXED_BYTES = 256
const MODEL_BYTES_MAX = 1024
/** What stands before each value. */
const before = {
  code: Buffer.from('{"code":'),
  fields: Buffer.from(',"extFields":{'),
  flag: Buffer.from('},"flag":'),
  language: Buffer.from(',"language":'),
  opaque: Buffer.from(',"opaque":'),
  remark: Buffer.from(',"remark":'),
  version: Buffer.from(',"serializeTypeCurrentRPC":"JSON","version":'),
} as const
const COMMA = 0x2c
const COLON = 0x3a
const CLOSE = 0x7d

/** The most bytes that such a header takes. */
export function jsonHeaderBound(header: HeaderRecord, remark: string | undefined): number {
  let bound = FIXED_BYTES + (remark === undefined ? 0 : quotedBound(remark))
  for (const name in header) {
    const value = header[name]
    if (value !== undefined) bound += quotedBound(name) + quotedBound(value) + 2
  }
  return bound
}

export class JsonHeaderWriter {
  readonly #modelBytes = Buffer.alloc(MODEL_BYTES_MAX)
  #model: Model | undefined

  /**
   * Returns where the header ends. `block` has `jsonHeaderBound` bytes or more from `start` on. Behind the header, up to the block's
   * end, bytes of the model may be left: nothing there may be in use, or be sent.
   */
  write(block: Buffer, start: number, numbers: HeaderNumbers, header: HeaderRecord, remark?: string): number {
    const model = this.#model
    if (model !== undefined && remark === undefined && areAlike(model, numbers)) {
      const end = this.#writeLike(model, block, start, numbers.opaque, header)
      if (end >= 0) return end
    }
    const written = writeWhole(block, start, numbers, header, remark)
    const end = start + written.length
    if (remark === undefined && written.length <= MODEL_BYTES_MAX) {
      block.copy(this.#modelBytes, 0, start, end)
      this.#model = written
    }
    return end
  }

  /** -1: it has other fields than the model. Up to the first of those all stands where `writeWhole` puts it, within the bound. */
  #writeLike(model: Model, block: Buffer, start: number, opaque: number, header: HeaderRecord): number {
    this.#modelBytes.copy(block, start, 0, model.length)
    // What the model's places count from. A value of another length moves all that is behind it.
    let origin = start
    let count = 0
    for (const name in header) {
      const value = header[name]
      if (value === undefined) continue
      const field = model.fields[count++]
      if (field?.name !== name) return -1
      if (field.value !== undefined && field.value === value) continue
      field.value = undefined
      const end = writeQuoted(block, origin + field.start, value)
      if (end !== origin + field.end) this.#modelBytes.copy(block, end, field.end, model.length)
      origin = end - field.end
    }
    if (count !== model.fields.length) return -1
    const end = writeValue(block, origin + model.opaque.start, opaque)
    if (end !== origin + model.opaque.end) this.#modelBytes.copy(block, end, model.opaque.end, model.length)
    return end + model.length - model.opaque.end
  }
}

function areAlike(a: Model, b: HeaderNumbers): boolean {
  return a.code === b.code && a.flag === b.flag && a.language === b.language && a.version === b.version
}

function writeWhole(
  block: Buffer,
  start: number,
  numbers: HeaderNumbers,
  header: HeaderRecord,
  remark?: string,
): Model {
  const fields: ModelField[] = []
  let at = writeBytes(block, start, before.code)
  at = writeBytes(block, writeValue(block, at, numbers.code), before.fields)
  for (const name in header) {
    const value = header[name]
    if (value === undefined) continue
    if (fields.length > 0) block[at++] = COMMA
    const nameEnd = writeQuoted(block, at, name)
    block[nameEnd] = COLON
    at = writeQuoted(block, nameEnd + 1, value)
    fields.push({ name, value, start: nameEnd + 1 - start, end: at - start })
  }
  at = writeValue(block, writeBytes(block, at, before.flag), numbers.flag)
  at = writeQuoted(block, writeBytes(block, at, before.language), languageName(numbers.language))
  const opaqueAt = writeBytes(block, at, before.opaque)
  at = writeValue(block, opaqueAt, numbers.opaque)
  const opaque = { start: opaqueAt - start, end: at - start }
  if (remark !== undefined) at = writeQuoted(block, writeBytes(block, at, before.remark), remark)
  at = writeValue(block, writeBytes(block, at, before.version), numbers.version)
  block[at] = CLOSE
  const { code, flag, language, version } = numbers
  return { code, flag, language, version, fields, opaque, length: at + 1 - start }
}

/** `\\u001f`: six bytes for one. */
function quotedBound(value: string | number | boolean): number {
  return 2 + (typeof value === 'string' ? value.length * 6 : NUMBER_BYTES_MAX)
}
