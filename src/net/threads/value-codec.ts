/**
 * Encodes the arguments of notices. Most of a request repeats the one before it: its field names, its topic, its user.
 * Both sides therefore remember the last record or short array at each place, and only the fields that differ cross.
 * That costs a fraction of MessagePack, which carries only the rare values here, such as maps. A repeated string also
 * arrives as the same string, whose hash V8 has already computed.
 *
 *     value    = tag [word] [bytes]
 *     changes  = (index value)* END
 */
import { Buffer } from 'node:buffer'
import { pack, Unpackr } from 'msgpackr'
import { present } from '../../lib/assert.ts'

const UNDEFINED = 0
const FALSE = 1
const TRUE = 2
const INT32 = 3
const FLOAT64 = 4
const TEXT = 5
/** The number of a template, and changes. */
const CHANGED = 6
/** The same, with the template's field names, or the length of its array, after the number. */
const NEW_TEMPLATE = 7
/** A length, and that many values. */
const LIST = 8
const PACKED = 9
const END = 255

/** An index, a tag, a number and `END`. */
const VALUE_BYTES_MAX = 11
const UTF8_BYTES_MAX = 3
/** Longer strings are written with `Buffer.write`, whose call costs as much as this many characters. */
const SHORT_TEXT = 32
const START_BYTES = 16_384
/** These bound what both sides remember. */
const REMEMBERED = { templates: 2_048, fields: 64, textLength: 256 }
/** Differs from every value. */
const FORGOTTEN = Symbol('forgotten')

const isRemembered = (value: unknown): boolean =>
  typeof value === 'string' ? value.length <= REMEMBERED.textLength : typeof value !== 'object'

const isRecord = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype

const viewOf = (bytes: Buffer): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length)

/** The field names of a record, or the length of an array. */
type Layout = readonly string[] | number

function isSameLayout(first: Layout, second: Layout): boolean {
  if (typeof first === 'number' || typeof second === 'number') return first === second
  if (first.length !== second.length) return false
  for (let index = 0; index < first.length; index++) if (first[index] !== second[index]) return false
  return true
}

/** The last values of one layout at one place. */
interface Template {
  readonly number: number
  readonly layout: Layout
  readonly values: unknown[]
  readonly places: (Place | undefined)[]
}

/** The arguments of a kind of notice, or a field of a template. Places form a tree, so no template contains itself. */
class Place {
  last: Template | undefined
  readonly templates = new Map<string, Template>()
}

export class ValueWriter {
  /** The output is `bytes` up to `length`. */
  bytes = Buffer.allocUnsafeSlow(START_BYTES)
  length = 0
  #view = viewOf(this.bytes)
  #roots: Place[] = []
  #templates = 0

  /**
   * Writes `value` after `gapBytes` for the caller's words, and returns their position. Values of one `kind`, a small
   * number, are alike. If this throws, nothing was written.
   */
  write(kind: number, value: unknown, gapBytes: number): number {
    const start = this.length
    if (this.#templates >= REMEMBERED.templates) this.#forget()
    this.#reserve(gapBytes + VALUE_BYTES_MAX)
    this.length += gapBytes
    try {
      this.#value(value, this.#roots, kind)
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

  /** The reader need not know: a new template replaces the one that had its number. */
  #forget(): void {
    this.#roots = []
    this.#templates = 0
  }

  /** Its place is `places[index]`. The caller has reserved `VALUE_BYTES_MAX`. */
  #value(value: unknown, places: (Place | undefined)[], index: number): void {
    if (typeof value === 'number') this.#number(value)
    else if (typeof value === 'string') this.#text(value)
    else if (value === undefined) this.bytes[this.length++] = UNDEFINED
    else if (typeof value === 'boolean') this.bytes[this.length++] = value ? TRUE : FALSE
    else this.#object(value, (places[index] ??= new Place()))
  }

  #object(value: unknown, place: Place): void {
    if (Array.isArray(value)) {
      if (value.length <= REMEMBERED.fields) return this.#changes(value, this.#template(value.length, place))
      this.#tagged(LIST, value.length)
      const places = [place]
      for (const element of value) {
        this.#reserve(VALUE_BYTES_MAX)
        this.#value(element, places, 0)
      }
      return
    }
    if (isRecord(value)) {
      const names = Object.keys(value)
      if (names.length <= REMEMBERED.fields) return this.#changes(Object.values(value), this.#template(names, place))
    }
    const packed = pack(value)
    this.#tagged(PACKED, packed.length)
    this.#reserve(packed.length)
    this.length += packed.copy(this.bytes, this.length)
  }

  /** Writes which template the changes that follow apply to. */
  #template(layout: Layout, place: Place): Template {
    const { last, templates } = place
    const key = last !== undefined && isSameLayout(last.layout, layout) ? undefined : JSON.stringify(layout)
    const known = key === undefined ? last : templates.get(key)
    if (known !== undefined) {
      this.#tagged(CHANGED, known.number)
      place.last = known
      return known
    }
    const length = typeof layout === 'number' ? layout : layout.length
    const values = Array.from({ length }, (): unknown => FORGOTTEN)
    const text = present(key, 'the key of a new template')
    place.last = { number: this.#templates++, layout, values, places: Array.from({ length }) }
    templates.set(text, place.last)
    this.#tagged(NEW_TEMPLATE, place.last.number)
    this.#text(text)
    return place.last
  }

  #changes(current: readonly unknown[], { values, places }: Template): void {
    for (let index = 0; index < current.length; index++) {
      const value = current[index]
      if (Object.is(value, values[index])) continue
      values[index] = isRemembered(value) ? value : FORGOTTEN
      this.#reserve(VALUE_BYTES_MAX)
      this.bytes[this.length++] = index
      this.#value(value, places, index)
    }
    this.#reserve(1)
    this.bytes[this.length++] = END
  }

  #number(value: number): void {
    if ((value | 0) === value) return this.#tagged(INT32, value)
    this.bytes[this.length] = FLOAT64
    this.#view.setFloat64(this.length + 1, value, true)
    this.length += 9
  }

  #text(text: string): void {
    const { length } = text
    this.#reserve(VALUE_BYTES_MAX + length * UTF8_BYTES_MAX)
    const { bytes } = this
    const start = this.length + 5
    let copied = 0
    for (const end = length <= SHORT_TEXT ? length : 0; copied < end; copied++) {
      // A method call would be megamorphic across V8's representations of strings.
      const unit = String.prototype.charCodeAt.call(text, copied)
      if (unit > 0x7f) break
      bytes[start + copied] = unit
    }
    const written = copied === length ? length : bytes.write(text, start)
    this.#tagged(TEXT, written)
    this.length += written
  }

  #tagged(tag: number, word: number): void {
    this.bytes[this.length] = tag
    this.#view.setInt32(this.length + 1, word, true)
    this.length += 5
  }

  #reserve(bytes: number): void {
    if (this.length + bytes <= this.bytes.length) return
    const earlier = this.bytes
    this.#use(Buffer.allocUnsafeSlow(2 * this.length + bytes + VALUE_BYTES_MAX))
    earlier.copy(this.bytes, 0, 0, this.length)
  }

  #use(bytes: Buffer<ArrayBuffer>): void {
    this.bytes = bytes
    this.#view = viewOf(bytes)
  }
}

interface ReceivedTemplate {
  readonly values: unknown[]
  /** Undefined for an array. */
  readonly make: ((values: readonly unknown[]) => object) | undefined
}

export class ValueReader {
  readonly #templates: ReceivedTemplate[] = []
  readonly #unpackr = new Unpackr({ copyBuffers: true, mapsAsObjects: false })
  #bytes: Buffer = Buffer.alloc(0)
  #view = viewOf(this.#bytes)
  #at = 0

  /** The result refers to none of `bytes`. */
  read(bytes: Buffer, at: number): unknown {
    if (bytes !== this.#bytes) this.#view = viewOf(bytes)
    this.#bytes = bytes
    this.#at = at
    return this.#value()
  }

  #value(): unknown {
    const start = this.#at + 1
    const tag = this.#view.getUint8(this.#at++)
    if (tag <= TRUE) return tag === UNDEFINED ? undefined : tag === TRUE
    this.#at = start + (tag === FLOAT64 ? 8 : 4)
    if (tag === FLOAT64) return this.#view.getFloat64(start, true)
    const word = this.#view.getInt32(start, true)
    if (tag === INT32) return word
    if (tag === NEW_TEMPLATE) this.#templates[word] = receivedTemplate(JSON.parse(String(this.#value())))
    if (tag === CHANGED || tag === NEW_TEMPLATE) return this.#changed(present(this.#templates[word], 'a template'))
    if (tag === LIST) return this.#list(word)
    this.#at += word
    if (tag === TEXT) return this.#bytes.toString(undefined, start + 4, this.#at)
    return this.#unpackr.unpack(this.#bytes.subarray(start + 4, this.#at))
  }

  #list(length: number): unknown[] {
    return Array.from({ length }, () => this.#value())
  }

  #changed({ values, make }: ReceivedTemplate): unknown {
    const current = values.slice()
    for (let index = this.#view.getUint8(this.#at++); index !== END; index = this.#view.getUint8(this.#at++)) {
      const value = this.#value()
      current[index] = value
      if (isRemembered(value)) values[index] = value
    }
    return make === undefined ? current : make(current)
  }
}

/** Without brackets, that one name would set the prototype. */
const keyOf = (name: string): string => (name === '__proto__' ? '["__proto__"]' : JSON.stringify(name))

function receivedTemplate(layout: Layout): ReceivedTemplate {
  if (typeof layout === 'number') return { values: Array.from({ length: layout }), make: undefined }
  const fields = layout.map((name, index) => `${keyOf(name)}: values[${index}]`)
  // An object literal is several times faster than an object that is filled in a loop.
  // oxlint-disable-next-line no-new-func, typescript/no-implied-eval, typescript/no-unsafe-type-assertion -- the names are quoted
  const make = new Function('values', `return { ${fields.join()} }`) as ReceivedTemplate['make']
  return { values: Array.from(layout, () => undefined), make }
}
