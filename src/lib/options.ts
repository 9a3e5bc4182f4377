/**
 * Declarative server options. A table defines each option's type, default and description; parsing, error messages, the
 * effective configuration and the reference documentation are derived from it.
 */
import * as z from 'zod/mini'
import { defineErrors } from './errors.ts'
import { locationOf, type Properties, type PropertyEntry } from './properties.ts'

export const optionErrors = defineErrors({
  OPTIONS_INVALID: {
    doc: 'The configuration contains an invalid value. The message gives the file, line, key and allowed values.',
    retriable: false,
  },
})

/** `group`: must be equal on all nodes of a group. `process`: set per node, and may change on restart. */
type OptionScope = 'group' | 'process'

export interface Option<T> {
  /** Describes the valid values; completes the sentence "it must be …". */
  readonly allowed: string
  /** Returns undefined for invalid input. Never throws. */
  parse(text: string): T | undefined
  format(value: T): string
  readonly default: T
  /** Replaces the default value in the documentation, for computed defaults. */
  readonly defaultDoc?: string
  readonly scope: OptionScope
  /** Can be changed at runtime and takes effect immediately. */
  readonly isLive?: boolean
  readonly doc: string
  /** Contains a password and is masked wherever the configuration is displayed. */
  readonly isSecret?: boolean | undefined
  /** The inclusive bounds of a numeric option. */
  readonly range?: { readonly min: number; readonly max: number }
}

export type OptionTable = Readonly<Record<string, Option<unknown>>>

export type OptionValues<Table> = {
  readonly [Key in keyof Table]: Table[Key] extends Option<infer T> ? T : never
}

/** Fields common to all option definitions. */
export interface OptionSpec<T> {
  readonly default: T
  readonly defaultDoc?: string
  readonly scope?: OptionScope
  readonly isLive?: true
  readonly doc: string
  readonly isSecret?: boolean
}

/** Adapts a schema to `Option.parse`. The schema is built on first use, because most options are never set. */
function parser<T>(build: () => z.ZodMiniType<T>): Option<T>['parse'] {
  let schema: z.ZodMiniType<T> | undefined
  return (text) => (schema ??= build()).safeParse(text).data
}

/** An integer from `min` to `max`, inclusive. */
export function integer(row: OptionSpec<number> & { readonly min?: number; readonly max?: number }): Option<number> {
  const { min = 0, max = Number.MAX_SAFE_INTEGER } = row
  return number({ ...row, min, max, pattern: /^[+-]?\d+$/, typeName: 'an integer' })
}

/** A decimal number from `min` to `max`, inclusive. */
export function decimal(row: OptionSpec<number> & { readonly min: number; readonly max: number }): Option<number> {
  return number({ ...row, pattern: /^[+-]?(\d+\.?\d*|\.\d+)$/, typeName: 'a number' })
}

type NumberSpec = OptionSpec<number> & {
  readonly min: number
  readonly max: number
  readonly pattern: RegExp
  readonly typeName: string
}

function number({ min, max, pattern, typeName, ...row }: NumberSpec): Option<number> {
  return option({
    ...row,
    range: { min, max },
    allowed: max === Number.MAX_SAFE_INTEGER ? `${typeName} from ${min} up` : `${typeName} from ${min} to ${max}`,
    // The pattern excludes forms that only JavaScript accepts, such as `0x5`.
    parse: parser(() =>
      z.pipe(z.string().check(z.regex(pattern)), z.coerce.number<string>().check(z.gte(min), z.lte(max))),
    ),
    format: String,
  })
}

export function boolean(row: OptionSpec<boolean>): Option<boolean> {
  return option({
    ...row,
    allowed: 'true or false',
    parse: parser(() => z.stringbool({ truthy: ['true'], falsy: ['false'] })),
    format: String,
  })
}

export function oneOf<const Choice extends string>(
  choices: readonly Choice[],
  row: OptionSpec<NoInfer<Choice>>,
): Option<Choice> {
  return option<Choice>({
    ...row,
    allowed: choices.length === 1 ? choices.join('') : `${choices.slice(0, -1).join(', ')} or ${choices.at(-1)}`,
    parse: parser(() => z.literal(choices)),
    format: String,
  })
}

/** A string that must match `pattern`, if one is given. */
export function string(
  row: OptionSpec<string> & { readonly pattern?: RegExp; readonly allowed?: string },
): Option<string> {
  const { pattern, allowed = 'a string', ...rest } = row
  return option({
    ...rest,
    allowed,
    parse: parser(() => (pattern === undefined ? z.string() : z.string().check(z.regex(pattern)))),
    format: String,
  })
}

/** An option with custom `parse` and `format` functions. */
export function option<T>(row: OptionSpec<T> & Pick<Option<T>, 'allowed' | 'parse' | 'format' | 'range'>): Option<T> {
  return { scope: 'process', ...row }
}

/** Wraps an option so that it is undefined when absent or empty. */
export function optional<T>(inner: Option<T>, unset = 'not set'): Option<T | undefined> {
  return {
    allowed: inner.allowed,
    parse: (text) => inner.parse(text),
    format: (value) => (value === undefined ? '' : inner.format(value)),
    default: undefined,
    defaultDoc: inner.defaultDoc ?? unset,
    scope: inner.scope,
    doc: inner.doc,
    isSecret: inner.isSecret,
  }
}

/**
 * Parses every option of `table` from `properties`. Absent and empty values select the default. Unknown keys are
 * ignored; the caller reports them.
 * @throws `OPTIONS_INVALID`, with one line per invalid value.
 */
export function readOptions<Table extends OptionTable>(table: Table, properties: Properties): OptionValues<Table> {
  const values: Record<string, unknown> = {}
  for (const [key, row] of Object.entries(table)) values[key] = row.default
  const problems: string[] = []
  for (const entry of properties.entries) {
    const { key, value } = entry
    const row = Object.hasOwn(table, key) ? table[key] : undefined
    if (row === undefined || value === '') continue
    const parsed: unknown = row.parse(value)
    if (parsed === undefined) problems.push(invalidValueMessage(entry, row, row.allowed))
    else values[key] = parsed
  }
  if (problems.length > 0) throw invalidOptions(problems)
  // The compiler cannot infer that each key now has a value of its option's type.
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion
  return values as OptionValues<Table>
}

function invalidValueMessage(entry: PropertyEntry, row: Option<unknown> | undefined, allowed: string): string {
  return `${locationOf(entry)}: ${entry.key} is ${JSON.stringify(masked(row, entry.value))}, it must be ${allowed}`
}

export function invalidOptions(problems: readonly string[], cause?: unknown): Error {
  return optionErrors.create('OPTIONS_INVALID', problems.join('\n'), cause)
}

/** A value that is valid by itself but conflicts with another option. */
export interface Problem<Key extends string = string> {
  readonly key: Key
  readonly allowed: string
}

export function must<Key extends string>(condition: boolean, key: Key, allowed: string): Problem<Key> | undefined {
  return condition ? undefined : { key, allowed }
}

/**
 * @throws `OPTIONS_INVALID` if there are problems, each located at its key's line, or at the file if the key is absent.
 */
export function throwIfProblems<Table extends OptionTable>(
  table: Table,
  { source, entries }: Properties,
  values: OptionValues<Table>,
  found: readonly (Problem | undefined)[],
): void {
  const problems = found.filter((problem) => problem !== undefined)
  if (problems.length === 0) return
  const effective = new Map(maskedOptions(table, values))
  throw invalidOptions(
    problems.map(({ key, allowed }) => {
      const value = effective.get(key) ?? ''
      const entry = entries.find((candidate) => candidate.key === key)
      if (entry !== undefined) return invalidValueMessage(entry, table[key], allowed)
      return `${source}: ${key} is ${value === '' ? 'not set' : value}, it must be ${allowed}`
    }),
  )
}

/** The effective values in `.properties` syntax, in table order. */
export function formatOptions<Table extends OptionTable>(
  table: Table,
  values: OptionValues<Table>,
): readonly (readonly [key: string, value: string])[] {
  const effective: Readonly<Record<string, unknown>> = values
  return Object.entries(table).map(([key, row]) => [key, row.format(effective[key])])
}

/** Like `formatOptions`, with secrets masked. */
export function maskedOptions<Table extends OptionTable>(
  table: Table,
  values: OptionValues<Table>,
): readonly (readonly [key: string, value: string])[] {
  return formatOptions(table, values).map(([key, value]) => [key, masked(table[key], value)])
}

function masked(row: Option<unknown> | undefined, value: string): string {
  return row?.isSecret === true && value !== '' ? MASK : value
}

const MASK = '******'
const SECRET_WORDS =
  /passw|passphrase|pwd|secret|credential|token|authenticationUser|exporterHeader|socksProxy|:\/\/[^/]*@/i

/** For keys that no table describes, misspelled ones included: masks the value if the key or the value suggests a secret. */
export function maskedIfSecret(key: string, value: string): string {
  return value !== '' && SECRET_WORDS.test(`${key}=${value}`) ? MASK : value
}

/** Renders the options as a Markdown table. */
export function documentOptions(table: OptionTable): string {
  const rows = Object.entries(table).map(([key, row]) => {
    const fallback = row.defaultDoc ?? code(row.format(row.default))
    const scope = row.isLive === true ? `${row.scope}, live` : row.scope
    return `| \`${key}\` | ${fallback} | ${escapeCell(row.allowed)} | ${scope} | ${escapeCell(row.doc)} |`
  })
  return ['| key | default | allowed | scope | description |', '| --- | --- | --- | --- | --- |', ...rows].join('\n')
}

const code = (text: string): string => (text === '' ? 'empty' : `\`${text}\``)
const escapeCell = (text: string): string => text.replaceAll('|', '\\|')
