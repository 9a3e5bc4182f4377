/**
 * The AMQP 1.0 type system, on rhea's reader and writer. The reader trusts every size, count and nesting depth, so a
 * subclass bounds them. Fields are type-checked when they are accessed.
 */
import rhea from 'rhea'
import { AmqpError } from './errors.ts'

/** rhea's `Typed`. The reader adds the range of its encoding. */
export interface Value {
  readonly type: { readonly typecode: number; readonly name: string }
  readonly value: unknown
  descriptor?: Value
  start: number
  end: number
}

interface Width {
  readonly width: number
}

interface Reader {
  readonly buffer: Buffer
  position: number
  remaining(): number
  read(): Value
  read_uint(width: number): number
  read_bytes(count: number): Buffer
  read_value(type: Width): Value
  read_size_count(width: number): { readonly size: number; readonly count: number }
}

type Wrapped = 'ubyte' | 'ushort' | 'uint' | 'ulong' | 'byte' | 'short' | 'int' | 'float' | 'double' | 'timestamp'

/** The part of `rhea.types` in use. Its own declarations use `any` and omit the constructors. */
type Types = Readonly<Record<`wrap_${Wrapped}`, (value: number) => Value>> & {
  readonly Reader: new (buffer: Buffer) => Reader
  readonly Writer: new (buffer: Buffer) => { write(value: Value): void; toBuffer(): Buffer }
  wrap(value: string | boolean | Buffer | undefined): Value
  wrap_long(value: Buffer): Value
  wrap_symbol(value: string): Value
  wrap_array(items: readonly string[], typecode: number): Value
  List32(items: readonly Value[]): Value
  Map32(items: readonly Value[]): Value
  described(descriptor: Value, value: Value): Value
}

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- see `Types`
export const types = rhea.types as unknown as Types

const DEPTH_MAX = 32

/**
 * Limits on the number of decoded values. A value may take no space on the wire, but takes about 100 bytes in memory.
 */
export const ValuesMax = { handshake: 512, performative: 4_096, message: 50_000 } as const
const SYMBOL_32 = 0xb3
const DESCRIBED = { typecode: 0, name: 'described' }

const malformed = (detail: string): AmqpError => new AmqpError('decode-error', detail)

class BoundedReader extends types.Reader {
  #depth = 0
  /** The elements of an array may take no space, so their number is limited separately. */
  #valuesLeft: number

  constructor(bytes: Buffer, valuesMax: number) {
    super(bytes)
    this.#valuesLeft = Math.min(valuesMax, bytes.length + 1_024)
  }

  override read(): Value {
    const start = this.position
    if (++this.#depth > DEPTH_MAX) throw malformed(`values are nested more than ${DEPTH_MAX} deep`)
    const value = this.buffer[start] === 0 ? this.#readDescribed() : super.read()
    this.#depth--
    value.start = start
    value.end = this.position
    return value
  }

  /**
   * Reads a described value. rhea would keep only the first of several descriptors, but a message body may itself be a
   * described value, and needs both.
   */
  #readDescribed(): Value {
    this.position++
    const descriptor = this.read()
    const inner = this.read()
    const value = inner.descriptor === undefined ? inner : { ...inner, type: DESCRIBED, value: inner }
    value.descriptor = descriptor
    return value
  }

  /** For the elements of an array. Replaces rhea's, which recurses for every further descriptor. */
  read_constructor(): { readonly typecode: number; readonly descriptor?: Value } {
    const typecode = this.read_uint(1)
    if (typecode !== 0) return { typecode }
    const descriptor = this.read()
    return { descriptor, typecode: this.read_uint(1) }
  }

  read_array_items(count: number, type: Width): Value[] {
    if (++this.#depth > DEPTH_MAX) throw malformed(`arrays are nested more than ${DEPTH_MAX} deep`)
    const items = Array.from({ length: count }, () => this.read_value(type))
    this.#depth--
    return items
  }

  override read_value(type: Width): Value {
    const start = this.position
    if (--this.#valuesLeft < 0 || type.width > this.remaining()) throw malformed('too many values, or a truncated one')
    const value = super.read_value(type)
    if (!Array.isArray(value.value) || type.width === 0) return value
    // Other decoders skip by the size, so it must agree with the content.
    const end = this.position
    this.position = start
    if (this.read_uint(type.width) !== end - this.position) throw malformed('a size does not match its content')
    if (kindOf(value) === 'map' && value.value.length % 2 !== 0) throw malformed('a map has a key without a value')
    this.position = end
    return value
  }

  override read_size_count(width: number): { readonly size: number; readonly count: number } {
    const header = super.read_size_count(width)
    if (header.count > this.#valuesLeft) throw malformed(`too many values: ${header.count}`)
    return header
  }

  override read_bytes(count: number): Buffer {
    if (count > this.remaining()) throw malformed('a value is truncated')
    return super.read_bytes(count)
  }
}

/** Decodes up to `maxCount` consecutive values, with `valuesMax` at any depth. Throws `decode-error`. */
export function decode(bytes: Buffer, maxCount = Infinity, valuesMax: number = ValuesMax.message): Value[] {
  const reader = new BoundedReader(bytes, valuesMax)
  const values: Value[] = []
  try {
    while (values.length < maxCount && reader.remaining() > 0) values.push(reader.read())
  } catch (error) {
    throw error instanceof AmqpError ? error : malformed('a value is truncated or has an unknown type code')
  }
  return values
}

export function encode(...values: readonly Value[]): Buffer {
  const writer = new types.Writer(Buffer.allocUnsafe(256))
  for (const value of values) writer.write(value)
  return writer.toBuffer()
}

const KINDS = new Map<Value['type'], string>()
const ALIASES: Readonly<Record<string, string>> = {
  true: 'boolean',
  false: 'boolean',
  str: 'string',
  sym: 'symbol',
  vbin: 'binary',
}

/** The AMQP type whatever its encoding, such as `uint`, `string` or `list`. */
export function kindOf({ type }: Value): string {
  let kind = KINDS.get(type)
  if (kind === undefined) {
    const name = type.name.toLowerCase().replace(/^small|\d+$/g, '')
    kind = ALIASES[name] ?? name
    KINDS.set(type, kind)
  }
  return kind
}

/** Descriptor codes, by the middle part of their symbolic names. */
const CODES = {
  open: 0x10,
  begin: 0x11,
  attach: 0x12,
  flow: 0x13,
  transfer: 0x14,
  disposition: 0x15,
  detach: 0x16,
  end: 0x17,
  close: 0x18,
  error: 0x1d,
  received: 0x23,
  accepted: 0x24,
  rejected: 0x25,
  released: 0x26,
  modified: 0x27,
  source: 0x28,
  target: 0x29,
  coordinator: 0x30,
  declare: 0x31,
  discharge: 0x32,
  declared: 0x33,
  'transactional-state': 0x34,
  'sasl-mechanisms': 0x40,
  'sasl-init': 0x41,
  'sasl-challenge': 0x42,
  'sasl-response': 0x43,
  'sasl-outcome': 0x44,
  header: 0x70,
  'delivery-annotations': 0x71,
  'message-annotations': 0x72,
  properties: 0x73,
  'application-properties': 0x74,
  data: 0x75,
  'amqp-sequence': 0x76,
  'amqp-value': 0x77,
  footer: 0x78,
} as const

export type Name = keyof typeof CODES

const isName = (name: string): name is Name => Object.hasOwn(CODES, name)
const NAMES = new Map<unknown, Name>(Object.keys(CODES).flatMap((name) => (isName(name) ? [[CODES[name], name]] : [])))

/** The name of a described value, if it is a standard one. */
export function nameOf({ descriptor }: Value): Name | undefined {
  if (typeof descriptor?.value !== 'string') return NAMES.get(descriptor?.value)
  const name = /^amqp:([a-z-]+):/.exec(descriptor.value)?.[1] ?? ''
  return isName(name) ? name : undefined
}

/** The described value inside a described value. */
export function innerOf(value: Value): Value | undefined {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- see `#readDescribed`
  return value.type === DESCRIBED ? (value.value as Value) : undefined
}

function itemsOf(value: Value | undefined): readonly Value[] {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the reader fills lists, maps and arrays with values
  return Array.isArray(value?.value) ? (value.value as Value[]) : []
}

/** The entries of a map whose keys are strings or symbols. Others are skipped. */
export function entriesOf(map: Value | undefined): Map<string, Value> {
  const entries = new Map<string, Value>()
  if (map === undefined || map.value === null) return entries
  if (kindOf(map) !== 'map') throw malformed(`expected a map, got a ${kindOf(map)}`)
  const items = itemsOf(map)
  for (let at = 0; at < items.length; at += 2) {
    const key = items[at]?.value
    const value = items[at + 1]
    if (typeof key === 'string' && value !== undefined) entries.set(key, value)
  }
  return entries
}

/** A number or timestamp as a number. Undefined for anything else, or if it is not a safe integer. */
export function integerOf(value: Value | undefined): number | undefined {
  const number = value?.value instanceof Date ? value.value.getTime() : value?.value
  return typeof number === 'number' && Number.isSafeInteger(number) ? number : undefined
}

/** A described list. Accessors take a field's position, return undefined for null, and throw `decode-error`. */
export class Composite {
  readonly name: Name
  readonly #items: readonly Value[]

  constructor(value: Value) {
    const name = nameOf(value)
    if (name === undefined || kindOf(value) !== 'list') throw malformed('expected a standard composite type')
    this.name = name
    this.#items = itemsOf(value)
  }

  value(at: number): Value | undefined {
    const item = this.#items[at]
    return item?.value === null ? undefined : item
  }

  composite(at: number): Composite | undefined {
    const item = this.value(at)
    return item && new Composite(item)
  }

  uint(at: number): number | undefined {
    const value = this.value(at)?.value
    if (value === undefined || (typeof value === 'number' && value >>> 0 === value)) return value
    throw this.#wrong(at, 'an unsigned integer')
  }

  requiredUint(at: number): number {
    const value = this.uint(at)
    if (value === undefined) throw this.#wrong(at, 'present')
    return value
  }

  flag(at: number): boolean {
    const item = this.value(at)
    if (item === undefined || kindOf(item) === 'boolean') return Boolean(item?.value)
    throw this.#wrong(at, 'a boolean')
  }

  text(at: number): string | undefined {
    const value = this.value(at)?.value
    if (value === undefined || typeof value === 'string') return value
    throw this.#wrong(at, 'a string or a symbol')
  }

  bytes(at: number): Buffer | undefined {
    const value = this.value(at)?.value
    if (value === undefined || Buffer.isBuffer(value)) return value
    throw this.#wrong(at, 'binary')
  }

  /** A field with `multiple="true"`. */
  symbols(at: number): string[] {
    const item = this.value(at)
    const items = item === undefined || Array.isArray(item.value) ? itemsOf(item) : [item]
    return items.flatMap(({ value }) => (typeof value === 'string' ? value : []))
  }

  #wrong(at: number, expected: string): AmqpError {
    return malformed(`field ${at} of ${this.name} must be ${expected}`)
  }
}

/** A number is encoded as a uint. */
export type Field = Value | string | number | boolean | Buffer | undefined

function wrap(field: Field): Value {
  if (typeof field === 'number') return types.wrap_uint(field)
  return typeof field === 'object' && !Buffer.isBuffer(field) ? field : types.wrap(field)
}

export const described = (name: Name, field: Field): Value =>
  types.described(types.wrap_ulong(CODES[name]), wrap(field))
export const composite = (name: Name, ...fields: readonly Field[]): Value =>
  described(name, types.List32(fields.map(wrap)))
export const symbol = (name: string): Value => types.wrap_symbol(name)
export const symbols = (...names: readonly string[]): Value => types.wrap_array(names, SYMBOL_32)
export const symbolMap = (entries: Iterable<readonly [string, Field]>): Value =>
  types.Map32([...entries].flatMap(([key, field]) => [symbol(key), wrap(field)]))

export function errorValue(error: AmqpError | undefined): Value | undefined {
  if (error === undefined) return undefined
  const info = error.field === undefined ? undefined : symbolMap([['invalid-field', symbol(error.field)]])
  return composite('error', symbol(`amqp:${error.condition}`), error.message.slice(0, 400), info)
}
