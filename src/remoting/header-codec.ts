/**
 * A header's field table as fast code: numbers are read from the bytes as they lie, and the objects are made by
 * constructors written for the table, so that every header of one kind has one shape.
 */
import { assert, present } from '../lib/assert.ts'
import {
  type FieldKind,
  type FieldValue,
  INT_MAX,
  missing,
  parseField,
  readBoolean,
  readDigits,
} from './field-value.ts'
import { type BinaryPairs, type Fields, type HeaderRecord, readLength } from './fields.ts'
import { isText, type JsonPair, jsonText } from './json-header.ts'
import { LastText } from './text-cache.ts'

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
/** Rows seen are bits of a small integer. */
const ROWS_MAX = 30
/** Places in a header of which the last row is remembered. */
const PLACES_MAX = 32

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

/** A row as the reader of bytes wants it. */
interface Slot {
  readonly index: number
  readonly row: Row
  readonly nameBytes: Uint8Array
  readonly reading: number
  /** Used when the row's texts come again and again. */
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
  /** Of the decoding in progress, which never nests. */
  readonly #values: Values
  readonly #texts: (string | undefined)[]

  constructor(rows: readonly Row[]) {
    for (const { wireName } of rows) assert(!(wireName in Object.prototype), 'a field cannot be called %', wireName)
    assert(rows.length <= ROWS_MAX, 'a header of % fields', rows.length)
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
    for (let place = 0; at < end; place++) {
      const nameStart = at + 2
      const nameEnd = nameStart + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0))
      const valueStart = nameEnd + 4
      at = valueStart + readLength(bytes, nameEnd)
      const slot = finder.find(place, bytes, nameStart, nameEnd)
      if (slot === undefined || at === valueStart) continue
      values[slot.index] = readValue(slot, bytes, valueStart, at)
      seen |= 1 << slot.index
    }
    this.#fillIn(seen)
  }

  #readJson(bytes: Buffer, pairs: readonly JsonPair[]): void {
    let seen = 0
    let place = 0
    for (const { nameStart, nameEnd, valueStart, valueEnd, isPlain } of pairs) {
      const slot = this.#finder.find(place++, bytes, nameStart, nameEnd)
      if (slot === undefined) continue
      this.#values[slot.index] =
        isPlain && valueStart < valueEnd
          ? readValue(slot, bytes, valueStart, valueEnd)
          : parseField(slot.row.wireName, slot.row.kind, jsonText(bytes, valueStart, valueEnd))
      seen |= 1 << slot.index
    }
    this.#fillIn(seen)
  }

  /** What was not there of the rows: those whose bit is not in `seen`. */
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

/** Finds a name's slot among a fixed set by a hash without collisions: one probe, then a comparison. */
class SlotFinder {
  /** Place in a header → slot that stood there last: one sender writes its fields in one order. */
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

  /** Undefined: none of the names. */
  find(place: number, bytes: Buffer, start: number, end: number): Slot | undefined {
    const last = this.#lastSlots[place]
    if (last !== undefined && isText(last.nameBytes, bytes, start, end)) return last
    const slot = this.#table[this.#hash(bytes, start, end, this.#seed)]
    if (slot === undefined || !isText(slot.nameBytes, bytes, start, end)) return undefined
    if (place < PLACES_MAX) this.#lastSlots[place] = slot
    return slot
  }

  #seedWithoutCollisions(): number {
    for (let seed = 1; seed < HASH_SEEDS_MAX; seed += 2) if (this.#fill(seed)) return seed
    throw new Error(`no hash tells these names apart: ${this.#slots.map(({ row }) => row.wireName).join(', ')}`)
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

// Measured: objects of one shape made this way decode four times faster than ones filled by a loop.
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller knows what it wrote
function compile<F>(parameters: readonly string[], code: string): F {
  // oxlint-disable-next-line no-new-func, typescript/no-implied-eval, typescript/no-unsafe-type-assertion -- made of our own field names only
  return new Function(...parameters, `'use strict'\n${code}`) as F
}

function quote(name: string): string {
  return JSON.stringify(name)
}
