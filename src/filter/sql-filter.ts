/**
 * A compiled SQL92 filter (RocketMQ SqlFilter, ExpressionMessageFilter). It scans a record's properties in place, in
 * one pass, and decodes only those that the expression references.
 */
import { eachProperty, sameBytes } from '../message/properties.ts'
import { recordPropertiesStart } from '../message/record.ts'
import { evaluate, type Lookup } from './evaluate.ts'
import { parseFilter, type ParsedFilter } from './parser.ts'
import { forgetParsed, Incomparable } from './value.ts'

/** With more names, decoding a name to look it up costs less than comparing it with each. */
const COMPARED_NAMES_MAX = 8

export class SqlFilter {
  readonly #parsed: ParsedFilter
  readonly #names: readonly Buffer[]
  readonly #slots: ReadonlyMap<string, number> | undefined
  readonly #decoded: readonly DecodedValue[]
  readonly #values: (string | null)[]
  readonly #lookup: Lookup

  private constructor(parsed: ParsedFilter) {
    this.#parsed = parsed
    const isMany = parsed.names.length > COMPARED_NAMES_MAX
    this.#names = isMany ? [] : parsed.names.map((name) => Buffer.from(name))
    this.#slots = isMany ? new Map(parsed.names.map((name, slot) => [name, slot])) : undefined
    this.#decoded = parsed.names.map(() => new DecodedValue())
    this.#values = parsed.names.map(() => null)
    this.#lookup = (slot) => this.#values[slot] ?? null
  }

  /** Throws FILTER_SYNTAX. */
  static compile(text: string): SqlFilter {
    return new SqlFilter(parseFilter(text))
  }

  /** Whether a complete stored record matches. */
  readonly accepts = (record: Buffer): boolean => {
    return this.matches(record, recordPropertiesStart(record, 0), record.length)
  }

  /** The most work that `accepts` takes for a record with this many bytes of properties (`pacing.ts`). */
  readonly units = (propertiesBytes: number): number =>
    propertiesBytes / (this.#slots === undefined ? 64 : 16) + evaluationUnits(this.#parsed, propertiesBytes)

  /** Whether the encoded properties in `bytes[start, end)` match. */
  matches(bytes: Buffer, start: number, end: number): boolean {
    const values = this.#values.fill(null)
    eachProperty(bytes, start, end, (name, nameEnd, valueEnd) => {
      const slot = this.#slotAt(bytes, name, nameEnd)
      if (slot >= 0) values[slot] = this.#decoded[slot]?.of(bytes, nameEnd + 1, valueEnd) ?? null
    })
    return isMatch(this.#parsed, this.#lookup)
  }

  #slotAt(bytes: Buffer, start: number, end: number): number {
    // Names are ASCII.
    if (this.#slots !== undefined) return this.#slots.get(bytes.toString('latin1', start, end)) ?? -1
    for (let slot = 0; slot < this.#names.length; slot++) {
      const name = this.#names[slot]
      if (name !== undefined && sameBytes(bytes, start, end, name)) return slot
    }
    return -1
  }
}

/** Whether the filter is true for the values that `lookup` returns for its `names`. */
export function isMatch({ root }: ParsedFilter, lookup: Lookup): boolean {
  try {
    return evaluate(root, lookup) === true
  } catch (error) {
    if (error instanceof Incomparable) return false
    throw error
  } finally {
    forgetParsed()
  }
}

/** The most work that `isMatch` takes for values of this total length (`pacing.ts`). */
export const evaluationUnits = ({ operators, searches }: ParsedFilter, length: number): number =>
  1 + operators * (1 / 4 + length / 4_096) + (searches.length * length) / 128

const CACHED_BYTES_MAX = 32

/**
 * Caches a property's last value. Consecutive messages often share it, and comparing bytes is cheaper than decoding.
 */
class DecodedValue {
  readonly #bytes = new Uint8Array(CACHED_BYTES_MAX)
  #length = 0
  #text = ''

  of(bytes: Buffer, start: number, end: number): string {
    const length = end - start
    if (length > CACHED_BYTES_MAX) return bytes.toString('utf8', start, end)
    let isSame = length === this.#length
    for (let at = 0; at < length; at++) {
      const byte = bytes[start + at] ?? 0
      if (isSame && this.#bytes[at] === byte) continue
      isSame = false
      this.#bytes[at] = byte
    }
    if (!isSame) this.#text = bytes.toString('utf8', start, end)
    this.#length = length
    return this.#text
  }
}
