/**
 * Header schemas: a table of scalar members of `net/shape.ts`, compiled into a codec that reads them from the frame.
 * Undeclared fields are ignored, as in RocketMQ.
 */
import type { Member, Of } from '../net/shape.ts'
import type { FieldValue } from './field-value.ts'
import type { Fields, HeaderRecord } from './fields.ts'
import { HeaderCodec, type Row } from './header-codec.ts'

/** A `required` or `optional` scalar. */
interface Field extends Member<FieldValue | undefined> {
  readonly required: boolean
  readonly short?: string
}

export type FieldTable = Readonly<Record<string, Field>>

type Flat<T> = { readonly [Key in keyof T]: T[Key] }

/** The decoded type of a field table. */
export type HeaderOf<Table extends FieldTable> = Flat<
  { [Key in keyof Table as Table[Key]['required'] extends true ? Key : never]: Of<Table[Key]> } & {
    [Key in keyof Table as Table[Key]['required'] extends true ? never : Key]?: Of<Table[Key]>
  }
>

/** Gives a field its name in the V2 form (RocketMQ SendMessageRequestHeaderV2). */
export function shortened<F extends Field>(short: string, field: F): F & { readonly short: string } {
  return { ...field, short }
}

export interface HeaderSchema<Header> {
  /** Throws REMOTING_HEADER_INVALID, naming the field. */
  decode(this: void, fields: Fields): Header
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
  const decode = (fields: Fields): unknown =>
    fields.decoded?.decode === decode ? fields.decoded.header : codec().decode(fields.located)
  return {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the populated record matches Header
    decode: decode as HeaderSchema<Header>['decode'],
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Header is the type of a table of such values
    encode: (header) => codec().encode(header as HeaderRecord),
  }
}
