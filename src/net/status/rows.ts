/** The kinds of rows in a node's runtime information, which is a flat table of strings. */
import { bodyOf, listOf, mapOf, type Shape } from '../shape.ts'

export type RuntimeTable = ReadonlyMap<string, string>

/** One row, or a group of rows whose keys begin with the same words. Readers get a `Value` if a node gave `Given`. */
export interface Row<Value, Given = Value> {
  /** Throws REMOTING_BODY_INVALID. */
  read(table: RuntimeTable, key: string): Value
  write(value: Given, key: string): (readonly [key: string, text: string])[]
}

export type ValueOf<R> = R extends Row<infer Value, never> ? Value : never
export type GivenOf<R> = R extends Row<unknown, infer Given> ? Given : never

/** A row that is absent or empty reads as `absent`. Null writes an empty one. */
function row<Value, Given>(
  absent: Value,
  parse: (text: string) => Value,
  format: (value: Given) => string,
): Row<Value, Given | null> {
  return {
    read(table, key) {
      const text = table.get(key) ?? ''
      return text === '' ? absent : parse(text)
    },
    write: (value, key) => [[key, value === null ? '' : format(value)]],
  }
}

function numberOr<Absent>(absent: Absent): Row<number | Absent, number | null> {
  const parse = (text: string): number | Absent => (Number.isFinite(Number(text)) ? Number(text) : absent)
  return row<number | Absent, number>(absent, parse, String)
}

export const textRow = row<string, string>('', String, String)
export const countRow = numberOr(0)
/** For a number whose absence means something other than 0. */
export const optionalNumberRow = numberOr(undefined)
/** Rounded to hundredths. */
export const millisecondsRow = row<number | undefined, number>(undefined, Number, (ms) => ms.toFixed(2))
export const idsRow = row<readonly string[], readonly string[]>([], (text) => text.split(','), String)
export const countsRow = row<readonly number[], ArrayLike<number>>(
  [],
  (text) => text.split(',').map(Number),
  (counts) => Array.from(counts).join(),
)

export const flagRow = (absent: boolean) => row<boolean, boolean>(absent, (text) => text === 'true', String)

function parserOf<Value>(shape: Shape<Value>): (json: string) => Value {
  const body = bodyOf(shape)
  return (json) => body.decode(Buffer.from(json))
}

/** The value is written as it is, so it may have more members than `shape` reads. */
export const jsonRow = <Value, Absent>(shape: Shape<Value>, absent: Absent) =>
  row<Value | Absent, Value>(absent, parserOf(shape), JSON.stringify)

export const listRow = <Item, Given = Item>(item: Shape<Item>): Row<readonly Item[], readonly Given[] | null> =>
  row<readonly Item[], readonly Given[]>([], parserOf(listOf(item)), JSON.stringify)

export function recordRow<Item>(item: Shape<Item>) {
  const record = reshaped(mapOf(item), (map): Readonly<Record<string, Item>> => Object.fromEntries(map))
  return jsonRow<Readonly<Record<string, Item>>, Readonly<Record<string, Item>>>(record, {})
}

/** A shape that is only read, and whose values readers get in another form. */
export function reshaped<Read, Value>(shape: Pick<Shape<Read>, 'read'>, convert: (read: Read) => Value): Shape<Value> {
  return { read: (value, path) => convert(shape.read(value, path)), write: (value) => value }
}

type Rows = Readonly<Record<string, Row<unknown, never>>>
type Values<Table extends Rows> = { readonly [Name in keyof Table]: ValueOf<Table[Name]> }
type Givens<Table extends Rows> = { readonly [Name in keyof Table]?: GivenOf<Table[Name]> | undefined }

const keyOf = (group: string, name: string): string => (group === '' ? name : `${group}.${name}`)

/** The key of each row is its name, after the key of the group and a dot. An undefined value writes no row. */
export function rowGroup<const Table extends Rows>(table: Table): Row<Values<Table>, Givens<Table>> {
  const rows: readonly (readonly [string, Row<unknown>])[] = Object.entries(table)
  return {
    read(runtime, key) {
      const values = rows.map(([name, one]) => [name, one.read(runtime, keyOf(key, name))] as const)
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- every row of the table was read
      return Object.fromEntries(values) as Values<Table>
    },
    write: (given, key) =>
      rows.flatMap(([name, one]) => (given[name] === undefined ? [] : one.write(given[name], keyOf(key, name)))),
  }
}
