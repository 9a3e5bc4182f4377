/**
 * Compiles a header's field table into a codec. Numbers are parsed directly from the frame, and generated constructors
 * give all headers of one type the same V8 hidden class.
 */
import { assert, present } from '../lib/assert.ts'
import type { FieldKind } from '../net/shape.ts'
import { type FieldValue, INT_MAX, missing, parseField, readBoolean, readDigits } from './field-value.ts'
import { type BinaryPairs, type Fields, type HeaderRecord, readLength } from './fields.ts'
import { isText, type JsonPair, jsonText } from './json-header.ts'

export interface Row {
  readonly name: string
  readonly wireName: string
  readonly kind: FieldKind
  readonly required: boolean
}

type Values = (FieldValue | undefined)[]
type Make = (values: Values) => HeaderRecord
type Rename = (header: HeaderRecord) => HeaderRecord
type Pick = (record: Readonly<Record<string, string>>, texts: (string | undefined)[]) => void

const HASH_SEEDS_MAX = 100_000
/** Decoded rows are tracked in a small-integer bit mask. */
const ROWS_MAX = 30
/** Number of field positions for which the last matching slot is cached. */
const POSITIONS_MAX = 32

const READ_TEXT = 0
const READ_CACHED = 1
const READ_INT = 2
const READ_LONG = 3
const READ_BOOLEAN = 4
const readings: Readonly<Record<FieldKind, number>> = {
  string: READ_CACHED,
  text: READ_TEXT,
  int: READ_INT,
  long: READ_LONG,
  boolean: READ_BOOLEAN,
  double: READ_TEXT,
}

/** A row with its precomputed decoding state. */
interface Slot {
  readonly index: number
  readonly row: Row
  readonly nameBytes: Uint8Array
  readonly reading: number
  /** Cache for recurring string values. */
  readonly lastText: LastText
}

export class HeaderCodec {
  readonly #rows: readonly Row[]
  /** One bit for every row. */
  readonly #allRows: number
  readonly #finder: SlotFinder
  readonly #make: Make
  readonly #rename: Rename
  readonly #pick: Pick
  /** Scratch space; decoding is not reentrant. */
  readonly #values: Values
  readonly #texts: (string | undefined)[]

  constructor(rows: readonly Row[]) {
    for (const { wireName } of rows) assert(!(wireName in Object.prototype), '% is a reserved field name', wireName)
    assert(rows.length <= ROWS_MAX, 'too many header fields: %', rows.length)
    this.#rows = rows
    this.#allRows = 2 ** rows.length - 1
    this.#finder = new SlotFinder(rows.map(slotOf))
    this.#values = rows.map(() => undefined)
    this.#texts = rows.map(() => undefined)
    this.#make = compile(['v'], `return {${rows.map((row, i) => `${quote(row.name)}: v[${i}]`).join(', ')}}`)
    this.#rename = compile(
      ['h'],
      `return {${rows.map((row) => `${quote(row.wireName)}: h[${quote(row.name)}]`).join(', ')}}`,
    )
    this.#pick = compile(['r', 't'], rows.map((row, i) => `t[${i}] = r[${quote(row.wireName)}]`).join('\n'))
  }

  /** Throws REMOTING_HEADER_INVALID. */
  decode(fields: Fields): HeaderRecord {
    const { bytes, binary, json } = fields
    if (binary !== undefined) this.#readBinary(bytes, binary)
    else if (json === undefined) this.#readRecord(fields.toRecord())
    else this.#readJson(bytes, json)
    return this.#make(this.#values)
  }

  encode(header: HeaderRecord): HeaderRecord {
    return this.#rename(header)
  }

  #readRecord(record: Readonly<Record<string, string>>): void {
    const texts = this.#texts
    this.#pick(record, texts)
    for (let i = 0; i < texts.length; i++) {
      const text = texts[i]
      if (text === undefined) this.#values[i] = this.#absent(i)
      else {
        const { wireName, kind } = present(this.#rows[i], 'the row of a field')
        this.#values[i] = parseField(wireName, kind, text)
      }
    }
  }

  #readBinary(bytes: Buffer, { start, end }: BinaryPairs): void {
    const values = this.#values
    const finder = this.#finder
    let seen = 0
    let at = start
    for (let position = 0; at < end; position++) {
      const nameStart = at + 2
      const nameEnd = nameStart + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0))
      const valueStart = nameEnd + 4
      at = valueStart + readLength(bytes, nameEnd)
      const slot = finder.find(position, bytes, nameStart, nameEnd)
      if (slot === undefined || at === valueStart) continue
      values[slot.index] = readValue(slot, bytes, valueStart, at)
      seen |= 1 << slot.index
    }
    this.#fillIn(seen)
  }

  #readJson(bytes: Buffer, pairs: readonly JsonPair[]): void {
    let seen = 0
    let position = 0
    for (const { nameStart, nameEnd, valueStart, valueEnd, isPlain } of pairs) {
      const slot = this.#finder.find(position++, bytes, nameStart, nameEnd)
      if (slot === undefined) continue
      this.#values[slot.index] =
        isPlain && valueStart < valueEnd
          ? readValue(slot, bytes, valueStart, valueEnd)
          : parseField(slot.row.wireName, slot.row.kind, jsonText(bytes, valueStart, valueEnd))
      seen |= 1 << slot.index
    }
    this.#fillIn(seen)
  }

  /** Clears the rows that are not in `seen`. Throws if one of them is required. */
  #fillIn(seen: number): void {
    if (seen === this.#allRows) return
    const values = this.#values
    for (let i = 0; i < values.length; i++) if ((seen & (1 << i)) === 0) values[i] = this.#absent(i)
  }

  #absent(i: number): undefined {
    const row = present(this.#rows[i], 'the row of a field')
    if (row.required) throw missing(row.wireName)
    return undefined
  }
}

function slotOf(row: Row, index: number): Slot {
  const nameBytes = new Uint8Array(Buffer.from(row.wireName))
  return { index, row, nameBytes, reading: readings[row.kind], lastText: new LastText() }
}

function readValue(slot: Slot, bytes: Buffer, start: number, end: number): FieldValue {
  const { reading } = slot
  if (reading === READ_INT || reading === READ_LONG) {
    const value = readDigits(bytes, start, end)
    if (value >= 0 && (value <= INT_MAX || reading === READ_LONG)) return value
  } else if (reading === READ_CACHED) return slot.lastText.read(bytes, start, end)
  else if (reading === READ_BOOLEAN) return readBoolean(bytes, start, end)
  return parseField(slot.row.wireName, slot.row.kind, bytes.toString('utf8', start, end))
}

/** Finds the slot of a field name with a perfect hash: one probe and one comparison. */
class SlotFinder {
  /** The last slot seen at each position. A sender always writes its fields in the same order. */
  readonly #lastSlots: (Slot | undefined)[] = []
  readonly #slots: readonly Slot[]
  readonly #table: (Slot | undefined)[]
  readonly #seed: number

  constructor(slots: readonly Slot[]) {
    this.#slots = slots
    let size = 2
    while (size < slots.length * 4) size *= 2
    this.#table = Array.from({ length: size })
    this.#seed = this.#seedWithoutCollisions()
  }

  /** Returns undefined for an unknown name. */
  find(position: number, bytes: Buffer, start: number, end: number): Slot | undefined {
    const last = this.#lastSlots[position]
    if (last !== undefined && isText(last.nameBytes, bytes, start, end)) return last
    const slot = this.#table[this.#hash(bytes, start, end, this.#seed)]
    if (slot === undefined || !isText(slot.nameBytes, bytes, start, end)) return undefined
    if (position < POSITIONS_MAX) this.#lastSlots[position] = slot
    return slot
  }

  #seedWithoutCollisions(): number {
    for (let seed = 1; seed < HASH_SEEDS_MAX; seed += 2) if (this.#fill(seed)) return seed
    throw new Error(`no perfect hash found for: ${this.#slots.map(({ row }) => row.wireName).join(', ')}`)
  }

  #fill(seed: number): boolean {
    this.#table.fill(undefined)
    return this.#slots.every((slot) => {
      const at = this.#hash(slot.nameBytes, 0, slot.nameBytes.length, seed)
      if (this.#table[at] !== undefined) return false
      this.#table[at] = slot
      return true
    })
  }

  #hash(bytes: Uint8Array, start: number, end: number, seed: number): number {
    let hash = seed
    for (let i = start; i < end; i++) hash = (Math.imul(hash, 31) + (bytes[i] ?? 0)) | 0
    hash = Math.imul(hash, seed)
    return ((hash >>> 16) ^ hash) & (this.#table.length - 1)
  }
}

// Generated object literals decode four times faster than objects filled in a loop.
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller specifies the generated signature
function compile<F>(parameters: readonly string[], code: string): F {
  // oxlint-disable-next-line no-new-func, typescript/no-implied-eval, typescript/no-unsafe-type-assertion -- built only from declared field names
  return new Function(...parameters, `'use strict'\n${code}`) as F
}

function quote(name: string): string {
  return JSON.stringify(name)
}

interface Entry {
  readonly bytes: Uint8Array
  readonly text: string
}

const SLOTS = 1024
const CACHED_BYTES_MAX = 64

/**
 * A direct-mapped cache of short, recurring strings (topics, groups, broker names), which avoids decoding them
 * repeatedly.
 */
const slots: (Entry | undefined)[] = Array.from({ length: SLOTS })

function cachedEntry(bytes: Buffer, start: number, end: number): Entry {
  const length = end - start
  let hash = length
  for (let i = start; i < end; i++) hash = (Math.imul(hash, 31) + (bytes[i] ?? 0)) | 0
  const slot = (hash ^ (hash >>> 10)) & (SLOTS - 1)
  const entry = slots[slot]
  if (entry !== undefined && isSame(entry.bytes, bytes, start, length)) return entry
  const created = {
    bytes: Uint8Array.prototype.slice.call(bytes, start, end),
    text: bytes.toString('utf8', start, end),
  }
  slots[slot] = created
  return created
}

function isSame(cached: Uint8Array, bytes: Buffer, start: number, length: number): boolean {
  if (cached.length !== length) return false
  for (let i = 0; i < length; i++) if (cached[i] !== bytes[start + i]) return false
  return true
}

/** A one-entry cache for a single field, in front of the shared cache. */
class LastText {
  #entry: Entry = { bytes: new Uint8Array(0), text: '' }

  /** Decodes `bytes[start, end)` as UTF-8. */
  read(bytes: Buffer, start: number, end: number): string {
    if (end - start > CACHED_BYTES_MAX) return bytes.toString('utf8', start, end)
    if (isSame(this.#entry.bytes, bytes, start, end - start)) return this.#entry.text
    this.#entry = cachedEntry(bytes, start, end)
    return this.#entry.text
  }
}
