/**
 * Declarative header schemas. One field table provides the type, the codec, validation and the one-letter form used by
 * SEND_MESSAGE_V2. Undeclared fields are ignored, as in RocketMQ.
 */
import type { FieldKind } from './field-value.ts'
import type { Fields, HeaderRecord } from './fields.ts'
import { HeaderCodec, type Row } from './header-codec.ts'

export interface FieldSpec<Value extends string | number | boolean, Required extends boolean> {
  readonly kind: FieldKind
  readonly required: Required
  /** The field's name in the V2 form (RocketMQ SendMessageRequestHeaderV2), if any. */
  readonly short: string | undefined
  /** Phantom field that carries the value type. */
  readonly value?: Value
}

export type FieldTable = Readonly<Record<string, FieldSpec<string | number | boolean, boolean>>>

type ValueOf<Spec> = Spec extends FieldSpec<infer Value, boolean> ? Value : never
type Flat<T> = { readonly [Key in keyof T]: T[Key] }

/** The decoded type of a field table. */
export type HeaderOf<Table extends FieldTable> = Flat<
  { [Key in keyof Table as Table[Key]['required'] extends true ? Key : never]: ValueOf<Table[Key]> } & {
    [Key in keyof Table as Table[Key]['required'] extends true ? never : Key]?: ValueOf<Table[Key]> | undefined
  }
>

interface Kind<Value extends string | number | boolean> {
  required(short?: string): FieldSpec<Value, true>
  optional(short?: string): FieldSpec<Value, false>
}

function kindOf<Value extends string | number | boolean>(kind: FieldKind): Kind<Value> {
  return {
    required: (short) => ({ kind, required: true, short }),
    optional: (short) => ({ kind, required: false, short }),
  }
}

/** A recurring string such as a name, decoded through a cache. */
export const string: Kind<string> = kindOf('string')
/** A string that differs from request to request. */
export const text: Kind<string> = kindOf('text')
/** A signed 32-bit integer. */
export const int: Kind<number> = kindOf('int')
/** A signed 64-bit integer. Saturates at ±(2^53 − 1), because Java clients send Long.MAX_VALUE. */
export const long: Kind<number> = kindOf('long')
/** Case-insensitive `true`; anything else is false (Java Boolean.parseBoolean). */
export const boolean: Kind<boolean> = kindOf('boolean')
export const double: Kind<number> = kindOf('double')

export interface HeaderSchema<Header> {
  /** Throws REMOTING_HEADER_INVALID, naming the field. */
  decode(fields: Fields): Header
  /** Maps a header to its wire fields. Undefined values are omitted from the frame. */
  encode(header: Header): HeaderRecord
}

export interface DefinedHeader<Table extends FieldTable> extends HeaderSchema<HeaderOf<Table>> {
  readonly fields: Table
  /** The same header under one-letter names. */
  readonly short: HeaderSchema<HeaderOf<Table>>
}

/** Declares a header. Field order is the order on the wire. */
export function defineHeader<const Table extends FieldTable>(fields: Table): DefinedHeader<Table> {
  return {
    fields,
    ...schemaOf<HeaderOf<Table>>(rowsOf(fields, (name) => name)),
    short: schemaOf(rowsOf(fields, (name, short) => short ?? name)),
  }
}

/** For requests without fields. */
export const EmptyHeader = defineHeader({})

function rowsOf(fields: FieldTable, nameOf: (name: string, short: string | undefined) => string): Row[] {
  return Object.entries(fields).map(([name, { kind, required, short }]) => {
    return { name, wireName: nameOf(name, short), kind, required }
  })
}

/** The codec is built on first use, since most processes need only a few headers. */
function schemaOf<Header>(rows: readonly Row[]): HeaderSchema<Header> {
  let built: HeaderCodec | undefined
  const codec = (): HeaderCodec => (built ??= new HeaderCodec(rows))
  return {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the populated record matches Header
    decode: (fields) => codec().decode(fields) as Header,
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Header is the type of a table of such values
    encode: (header) => codec().encode(header as HeaderRecord),
  }
}
