/**
 * Encodes the arguments of notices. Each stream of values remembers its last ones, because most of a request repeats the
 * one before it: the names of its fields, its topic, its user. A repeated string costs one byte, and arrives as the same
 * string again, whose hash V8 has already computed. That makes a send's round trip several times cheaper for the main
 * thread than MessagePack, which only carries the rare values here, such as maps.
 */
import { Buffer } from 'node:buffer'
import { pack, Unpackr } from 'msgpackr'
import { present } from '../../lib/assert.ts'

const UNDEFINED = 0
const FALSE = 1
const TRUE = 2
/** The string that was last at this place. */
const SAME = 3
const INT32 = 4
const FLOAT64 = 5
const TEXT = 6
const ARRAY = 7
/** Followed by the number of a shape, and the value of each of its fields. */
const RECORD = 8
/** The same, with the field names after the number. */
const NEW_RECORD = 9
const PACKED = 10

/** A tag, and a length or a number. */
const VALUE_BYTES_MAX = 9
const UTF8_BYTES_MAX = 3
const START_BYTES = 16_384
/** These bound what both sides remember. */
const REMEMBERED = { shapes: 1_024, fields: 64, textLength: 256, elements: 32 }

/** What was last at a place: a field of a shape, an element of an array there, or the root. */
class Place {
  text = ''
  #elements: Place[] | undefined

  /** The elements of a long array share their last place. */
  element(index: number): Place {
    const elements = (this.#elements ??= [])
    return (elements[Math.min(index, REMEMBERED.elements)] ??= new Place())
  }
}

/** A node in the tree of field names. The path to it names the fields of a record. */
class Shape {
  number = -1
  places: readonly Place[] = []
  readonly fields: number
  #lastName: string | undefined
  #last: Shape | undefined
  #children: Map<string, Shape> | undefined

  constructor(fields: number) {
    this.fields = fields
  }

  with(name: string): Shape {
    if (name === this.#lastName && this.#last !== undefined) return this.#last
    this.#lastName = name
    this.#last = (this.#children ??= new Map()).getOrInsertComputed(name, () => new Shape(this.fields + 1))
    return this.#last
  }
}

const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype

const viewOf = (bytes: Buffer): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length)

export class ValueWriter {
  /** The output is `bytes` up to `length`. */
  bytes = Buffer.allocUnsafeSlow(START_BYTES)
  length = 0
  #view = viewOf(this.bytes)
  #roots: Place[] = []
  #shapes = new Shape(0)
  #shapeCount = 0

  /**
   * Writes `value` after `gapBytes` for the caller's words, and returns their position. `stream` is a small number. If
   * this throws, nothing was written.
   */
  write(stream: number, value: unknown, gapBytes = 0): number {
    const start = this.length
    if (this.#shapeCount >= REMEMBERED.shapes) this.#forget()
    this.#reserve(gapBytes)
    this.length += gapBytes
    try {
      this.#value(value, (this.#roots[stream] ??= new Place()))
    } catch (error) {
      this.length = start
      this.#forget()
      throw error
    }
    return start
  }

  setWord(at: number, word: number): void {
    this.#view.setUint32(at, word)
  }

  /** Starts the output again, and frees the memory of a large one. */
  clear(): void {
    this.length = 0
    if (this.bytes.length > 16 * START_BYTES) this.#use(Buffer.allocUnsafeSlow(START_BYTES))
  }

  /** The reader need not know: every later string and shape is written out, and replaces what it has. */
  #forget(): void {
    this.#roots = []
    this.#shapes = new Shape(0)
    this.#shapeCount = 0
  }

  #value(value: unknown, place: Place): void {
    this.#reserve(VALUE_BYTES_MAX)
    if (value === undefined) this.bytes[this.length++] = UNDEFINED
    else if (typeof value === 'string') this.#text(value, place)
    else if (typeof value === 'number') this.#number(value)
    else if (typeof value === 'boolean') this.bytes[this.length++] = value ? TRUE : FALSE
    else if (Array.isArray(value)) {
      this.#tagged(ARRAY, value.length)
      for (let index = 0; index < value.length; index++) this.#value(value[index], place.element(index))
    } else if (!isRecord(value) || !this.#record(value)) {
      const packed = pack(value)
      this.#tagged(PACKED, packed.length)
      this.#reserve(packed.length)
      this.length += packed.copy(this.bytes, this.length)
    }
  }

  #number(value: number): void {
    if ((value | 0) === value) return this.#tagged(INT32, value)
    this.bytes[this.length] = FLOAT64
    this.#view.setFloat64(this.length + 1, value, true)
    this.length += 9
  }

  #text(text: string, place: Place): void {
    if (text === place.text && text !== '') return void (this.bytes[this.length++] = SAME)
    place.text = text.length <= REMEMBERED.textLength ? text : ''
    this.#reserve(VALUE_BYTES_MAX + text.length * UTF8_BYTES_MAX)
    const length = this.bytes.write(text, this.length + 5)
    this.#tagged(TEXT, length)
    this.length += length
  }

  /** Returns false, and writes nothing, if the record has too many fields. */
  #record(record: Readonly<Record<string, unknown>>): boolean {
    let shape = this.#shapes
    for (const name in record) {
      if (shape.fields === REMEMBERED.fields) return (this.#shapeCount++, false)
      shape = shape.with(name)
    }
    if (shape.number >= 0) this.#tagged(RECORD, shape.number)
    else {
      shape.number = this.#shapeCount++
      shape.places = Array.from({ length: shape.fields }, () => new Place())
      this.#tagged(NEW_RECORD, shape.number)
      this.#value(Object.keys(record), new Place())
    }
    let index = 0
    for (const name in record) this.#value(record[name], present(shape.places[index++], 'the place of a field'))
    return true
  }

  #tagged(tag: number, word: number): void {
    this.bytes[this.length] = tag
    this.#view.setInt32(this.length + 1, word, true)
    this.length += 5
  }

  #reserve(bytes: number): void {
    if (this.length + bytes <= this.bytes.length) return
    const earlier = this.bytes
    this.#use(Buffer.allocUnsafeSlow(2 * this.length + bytes))
    earlier.copy(this.bytes, 0, 0, this.length)
  }

  #use(bytes: Buffer<ArrayBuffer>): void {
    this.bytes = bytes
    this.#view = viewOf(bytes)
  }
}

type ReadValue = (place: Place) => unknown

export class ValueReader {
  readonly #roots: Place[] = []
  readonly #records: (() => object)[] = []
  readonly #unpackr = new Unpackr({ copyBuffers: true, mapsAsObjects: false })
  #bytes: Buffer = Buffer.alloc(0)
  #view = viewOf(this.#bytes)
  #at = 0

  /** The result refers to none of `bytes`. */
  read(stream: number, bytes: Buffer, at: number): unknown {
    if (bytes !== this.#bytes) this.#view = viewOf(bytes)
    this.#bytes = bytes
    this.#at = at
    return this.#value((this.#roots[stream] ??= new Place()))
  }

  readonly #value: ReadValue = (place) => {
    const tag = this.#bytes[this.#at++]
    if (tag === UNDEFINED) return undefined
    if (tag === SAME) return place.text
    if (tag === FALSE || tag === TRUE) return tag === TRUE
    const start = this.#at
    if (tag === FLOAT64) {
      this.#at += 8
      return this.#view.getFloat64(start, true)
    }
    const word = this.#view.getInt32(start, true)
    this.#at += 4
    return tag === INT32 ? word : this.#composite(tag, word, place)
  }

  #composite(tag: number | undefined, word: number, place: Place): unknown {
    if (tag === ARRAY) {
      const array: unknown[] = []
      for (let index = 0; index < word; index++) array.push(this.#value(place.element(index)))
      return array
    }
    if (tag === NEW_RECORD) this.#records[word] = recordReader(this.#value)
    if (tag === RECORD || tag === NEW_RECORD) return present(this.#records[word], 'the shape of a record')()
    const start = this.#at
    this.#at += word
    if (tag === PACKED) return this.#unpackr.unpack(this.#bytes.subarray(start, this.#at))
    const text = this.#bytes.toString('utf8', start, this.#at)
    if (text.length <= REMEMBERED.textLength) place.text = text
    return text
  }
}

/** Reads the field names of a shape. An object literal is several times faster than an object that is filled in a loop. */
function recordReader(read: ReadValue): () => object {
  const names = read(new Place())
  const quoted = [names].flat().map((name) => JSON.stringify(name))
  // Without brackets, this one name would set the prototype.
  const fields = quoted.map((name, index) => `${name === '"__proto__"' ? `[${name}]` : name}: read(places[${index}])`)
  // oxlint-disable-next-line no-new-func, typescript/no-implied-eval -- the names are quoted
  const bind = new Function('read', 'places', `return () => ({ ${fields.join()} })`)
  return bind(
    read,
    quoted.map(() => new Place()),
  )
}
