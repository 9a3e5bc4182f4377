/**
 * The logical queues that have messages, by name. A million objects would take most of a node's heap and slow down
 * every garbage collection, so the table consists of typed arrays, indexed by row. A row keeps its number until it is
 * removed.
 */
import { randomInt } from 'node:crypto'
import { present } from '../../lib/assert.ts'
import { isLiteQueue, liteQueueName } from '../../message/logical-queues.ts'
import { type GapEnd, Numbering } from '../consumequeue/numbering.ts'
import type { ByteReader, ByteWriter } from '../indexes/checkpoint-bytes.ts'

export const Field = {
  /** The key of the queue's entries. Never reused, and 0 in a free row. */
  id: 0,
  min: 1,
  next: 2,
  /** The CommitLog offsets of the first and the last message. */
  minOffset: 3,
  lastOffset: 4,
  lastStoredMs: 5,
} as const
type Field = (typeof Field)[keyof typeof Field]
const FIELDS = 6

const Flag = {
  /** The text of the row omits `Parent.litePrefix`. */
  lite: 1,
  /** The queue has had messages of other topics than its parent. */
  mixed: 2,
  changed: 4,
  /** Only in an encoded row: its gaps follow. */
  gaps: 8,
} as const

/** The memory of a row without its text. */
const ROW_BYTES = 80
const ROWS_MIN = 64
const NONE = -1

/** A topic, and the queues that its messages have created. */
export interface Parent {
  readonly topic: string
  readonly litePrefix: string
  count: number
  bytes: number
}

/** The memory that a new queue of `topic` takes. */
export const bytesOfName = (topic: string, name: string): number =>
  ROW_BYTES + name.length - (isLiteQueue(name) ? liteQueueName(topic, '').length : 0)

export class NameTable {
  readonly parents = new Map<string, Parent>()
  /** Secret, so that clients cannot choose names that share a bucket. It affects nothing but the time of a lookup. */
  readonly #seed = randomInt(2 ** 32) | 0
  #fields = new Float64Array(ROWS_MIN * FIELDS)
  #flags = new Uint8Array(ROWS_MIN)
  #hashes = new Int32Array(ROWS_MIN)
  /** The first row of each bucket. */
  #buckets = new Int32Array(ROWS_MIN).fill(NONE)
  /** The next row of the same bucket, or the next free row. */
  #links = new Int32Array(ROWS_MIN)
  /** Where the row's text is in `#text`: its length in one byte, then its ASCII characters. */
  #textAt = new Uint32Array(ROWS_MIN)
  #text = Buffer.alloc(0)
  #textEnd = 0
  readonly #parentOf: (Parent | undefined)[] = []
  /** Of the few rows that have gaps. */
  readonly #numberings = new Map<number, Numbering>()
  #free = NONE
  #count = 0
  #bytes = 0
  #changed: number[] = []

  get count(): number {
    return this.#count
  }

  get bytes(): number {
    return this.#bytes
  }

  /** All rows, including free ones, are below this number. */
  get end(): number {
    return this.#parentOf.length
  }

  get changedCount(): number {
    return this.#changed.length
  }

  find(name: string): number | undefined {
    const hash = this.#hash(name)
    let row = this.#buckets[hash & (this.#buckets.length - 1)] ?? NONE
    while (row !== NONE && (this.#hashes[row] !== hash || !this.#hasName(row, name))) row = this.#links[row] ?? NONE
    return row === NONE ? undefined : row
  }

  get(row: number, field: Field): number {
    return this.#fields[row * FIELDS + field] ?? 0
  }

  set(row: number, field: Field, value: number): void {
    this.#fields[row * FIELDS + field] = value
    this.#markChanged(row)
  }

  /** Undefined for a free row. */
  parentOf(row: number): Parent | undefined {
    return this.#parentOf[row]
  }

  nameOf(row: number): string {
    const at = this.#textAt[row] ?? 0
    return this.#prefixOf(row) + this.#text.toString('latin1', at + 1, at + 1 + (this.#text[at] ?? 0))
  }

  isLite(row: number): boolean {
    return ((this.#flags[row] ?? 0) & Flag.lite) !== 0
  }

  isMixed(row: number): boolean {
    return ((this.#flags[row] ?? 0) & Flag.mixed) !== 0
  }

  markMixed(row: number): void {
    this.#flags[row] = (this.#flags[row] ?? 0) | Flag.mixed
    this.#markChanged(row)
  }

  numberingOf(row: number | undefined): Numbering {
    return this.#numberings.get(row ?? NONE) ?? Numbering.PLAIN
  }

  /** Leaves a gap from the end of the queue to `queueOffset`. */
  skipTo(row: number, queueOffset: number): void {
    const numbering = this.numberingOf(row)
    this.#numberings.set(row, numbering.withGap([numbering.ordinalOf(this.get(row, Field.next)), queueOffset]))
    this.set(row, Field.next, queueOffset)
  }

  /** Adds a name for which `isNameOf` holds. The caller must set all fields. */
  add(topic: string, name: string): number {
    const row = this.#free === NONE ? this.end : this.#free
    if (row === this.#free) this.#free = this.#links[row] ?? NONE
    const isLite = isLiteQueue(name)
    const parent = this.#parent(topic)
    this.#place(row, parent, isLite ? name.slice(parent.litePrefix.length) : name, isLite ? Flag.lite : 0)
    return row
  }

  remove(row: number): void {
    this.#clear(row)
    this.#links[row] = this.#free
    this.#free = row
    this.#markChanged(row)
  }

  /** The rows that have changed since the last call. */
  takeChanged(): number[] {
    const changed = this.#changed
    this.#changed = []
    for (const row of changed) this.#flags[row] = (this.#flags[row] ?? 0) & ~Flag.changed
    return changed
  }

  /**
   * Encodes a row: its number (4) and id (8), and unless it is free, its other fields (8 each), flags (1), topic and
   * text. With `Flag.gaps`, the count of its gaps (4) and their ends (16 each) follow.
   */
  encode(row: number, writer: ByteWriter): void {
    const parent = this.#parentOf[row]
    writer.u32(row)
    for (let field = 0; field < (parent === undefined ? 1 : FIELDS); field++) {
      writer.i64(this.#fields[row * FIELDS + field] ?? 0)
    }
    if (parent === undefined) return
    const at = this.#textAt[row] ?? 0
    const { gapEnds } = this.numberingOf(row)
    writer.u8(((this.#flags[row] ?? 0) & ~Flag.changed) | (gapEnds.length > 0 ? Flag.gaps : 0))
    writer.text(parent.topic)
    for (let i = at; i <= at + (this.#text[at] ?? 0); i++) writer.u8(this.#text[i] ?? 0)
    if (gapEnds.length > 0) writer.u32(gapEnds.length)
    for (const value of gapEnds.flat()) writer.i64(value)
  }

  /** Replaces a row with an encoded one. `loaded` must follow the last call. */
  decode(reader: ByteReader): void {
    const row = reader.u32()
    const id = reader.i64()
    this.#reserve(row)
    const isKnown = this.get(row, Field.id) === id
    if (!isKnown && this.#parentOf[row] !== undefined) this.#clear(row)
    if (id === 0) return
    this.#fields[row * FIELDS] = id
    for (let field = 1; field < FIELDS; field++) this.#fields[row * FIELDS + field] = reader.i64()
    const encodedFlags = reader.u8()
    const flags = encodedFlags & ~Flag.gaps
    const topic = reader.text()
    const text = reader.bytes(reader.u8())
    if (isKnown) this.#flags[row] = flags
    else this.#place(row, this.#parent(topic), text.toString('latin1'), flags)
    if (flags === encodedFlags) return
    const gapEnds = Array.from({ length: reader.u32() }, (): GapEnd => [reader.i64(), reader.i64()])
    this.#numberings.set(row, new Numbering(gapEnds))
  }

  loaded(): void {
    for (let row = this.end - 1; row >= 0; row--) {
      if (this.#parentOf[row] !== undefined) continue
      this.#links[row] = this.#free
      this.#free = row
    }
  }

  #parent(topic: string): Parent {
    return this.parents.getOrInsertComputed(topic, () => ({
      topic,
      litePrefix: liteQueueName(topic, ''),
      count: 0,
      bytes: 0,
    }))
  }

  #place(row: number, parent: Parent, text: string, flags: number): void {
    this.#reserve(row)
    if (this.#textEnd + 1 + text.length > this.#text.length) this.#compactText()
    this.#textAt[row] = this.#textEnd
    this.#text[this.#textEnd++] = text.length
    for (let at = 0; at < text.length; at++) this.#text[this.#textEnd++] = text.charCodeAt(at)
    this.#parentOf[row] = parent
    this.#flags[row] = ((this.#flags[row] ?? 0) & Flag.changed) | flags
    this.#hashes[row] = this.#hash(text, this.#hash(this.#prefixOf(row)))
    this.#link(row)
    this.#account(parent, 1, text.length)
  }

  #clear(row: number): void {
    const bucket = (this.#hashes[row] ?? 0) & (this.#buckets.length - 1)
    let before = this.#buckets[bucket] ?? NONE
    if (before === row) this.#buckets[bucket] = this.#links[row] ?? NONE
    else {
      while (this.#links[before] !== row) before = present(this.#links[before], 'a row must be in its bucket')
      this.#links[before] = this.#links[row] ?? NONE
    }
    this.#account(present(this.#parentOf[row], 'the parent of a row'), -1, this.#text[this.#textAt[row] ?? 0] ?? 0)
    this.#parentOf[row] = undefined
    this.#numberings.delete(row)
    this.#fields[row * FIELDS] = 0
  }

  #account(parent: Parent, sign: 1 | -1, textBytes: number): void {
    parent.count += sign
    parent.bytes += sign * (ROW_BYTES + textBytes)
    this.#count += sign
    this.#bytes += sign * (ROW_BYTES + textBytes)
    if (parent.count === 0) this.parents.delete(parent.topic)
  }

  #link(row: number): void {
    const bucket = (this.#hashes[row] ?? 0) & (this.#buckets.length - 1)
    this.#links[row] = this.#buckets[bucket] ?? NONE
    this.#buckets[bucket] = row
  }

  #reserve(row: number): void {
    while (this.#parentOf.length <= row) this.#parentOf.push(undefined)
    if (row < this.#flags.length) return
    const rows = 2 ** Math.ceil(Math.log2(row + 1))
    this.#fields = copied(this.#fields, new Float64Array(rows * FIELDS))
    this.#flags = copied(this.#flags, new Uint8Array(rows))
    this.#hashes = copied(this.#hashes, new Int32Array(rows))
    this.#links = copied(this.#links, new Int32Array(rows))
    this.#textAt = copied(this.#textAt, new Uint32Array(rows))
    this.#buckets = new Int32Array(rows).fill(NONE)
    for (let at = 0; at < this.end; at++) if (this.#parentOf[at] !== undefined) this.#link(at)
  }

  /** Drops the text of removed rows, and leaves as much room as is in use. */
  #compactText(): void {
    const old = this.#text
    this.#text = Buffer.alloc(2 * (this.#bytes - (ROW_BYTES - 1) * this.#count) + this.end + 4_096)
    this.#textEnd = 0
    for (let row = 0; row < this.end; row++) {
      if (this.#parentOf[row] === undefined) continue
      const from = this.#textAt[row] ?? 0
      this.#textAt[row] = this.#textEnd
      for (let at = from; at <= from + (old[from] ?? 0); at++) this.#text[this.#textEnd++] = old[at] ?? 0
    }
  }

  #markChanged(row: number): void {
    const flags = this.#flags[row] ?? 0
    if ((flags & Flag.changed) !== 0) return
    this.#flags[row] = flags | Flag.changed
    this.#changed.push(row)
  }

  #prefixOf(row: number): string {
    return this.isLite(row) ? (this.#parentOf[row]?.litePrefix ?? '') : ''
  }

  #hasName(row: number, name: string): boolean {
    const prefix = this.#prefixOf(row)
    const at = this.#textAt[row] ?? 0
    if (name.length !== prefix.length + (this.#text[at] ?? 0) || !name.startsWith(prefix)) return false
    for (let i = prefix.length; i < name.length; i++) {
      if (name.charCodeAt(i) !== this.#text[at + 1 + i - prefix.length]) return false
    }
    return true
  }

  /** `hash` is that of the characters before `text`. */
  #hash(text: string, hash = this.#seed): number {
    for (let at = 0; at < text.length; at++) {
      hash = Math.imul(hash ^ text.charCodeAt(at), 0x85ebca6b)
      hash ^= hash >>> 15
    }
    return hash
  }
}

function copied<Values extends { set(values: Values): void }>(from: Values, to: Values): Values {
  to.set(from)
  return to
}
