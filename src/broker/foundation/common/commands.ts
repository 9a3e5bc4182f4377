/**
 * How a table declares its commands. One declaration gives the constructor that proposers call, the arguments that
 * `apply` and every other reader get, and the type of the result (docs/internals/adding-a-feature.md).
 *
 * A guard is an assertion: a committed command that fails one stops every replica. So a guard must accept everything
 * that any released build can have written, and requests are validated before their command is built. If one slips
 * through, the leader refuses the command instead of appending it (`ReplicatedState.formatError`).
 */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { assert, AssertionError } from '../../../lib/assert.ts'
import { describe, type Guard, type Guarded, type ShapeOf } from '../../../lib/guards.ts'
import { type Growth, NO_GROWTH, type TableBudget } from './budgets.ts'
import type { AppliedAt, Apply, Command, CommandFormat } from './ports.ts'

type List = readonly unknown[]

/** The guard of each argument by its name, in the order in which the log stores them. */
export type Fields = Readonly<Record<string, Guard<unknown>>>

/** How the arguments of a command map to the list that the log stores. */
interface Layout<Args> {
  readonly accepts: (list: List) => boolean
  readonly read: (list: List) => Args
  readonly write: (args: Args) => List
}

/** A command before it has a table. `Params` are what its constructor takes, and `Args` what its readers get. */
export interface CommandSpec<Params extends List, Args, Result> {
  readonly op?: string
  readonly featureLevel: number
  readonly layout: Layout<Args>
  readonly encode: (...params: Params) => List
  /** Never set: it only carries the type. */
  readonly result?: Result
  /** Declares what applying the command returns to its proposer. */
  returns<Other>(): CommandSpec<Params, Args, Other>
  /** Gives the constructor other parameters than the stored arguments. */
  from<Other extends List>(argsOf: (...params: Other) => Args): CommandSpec<Other, Args, Result>
  /** Sets the name in the log, which by default is the key in `defineCommands`. */
  storedAs(op: string): CommandSpec<Params, Args, Result>
  /** For a command that the previous release lacks, from `LEVEL_OF`: it is refused until the group has reached it. */
  since(featureLevel: number): CommandSpec<Params, Args, Result>
}

function specOf<Params extends List, Args, Result>(
  spec: Pick<CommandSpec<Params, Args, unknown>, 'op' | 'featureLevel' | 'layout' | 'encode'>,
): CommandSpec<Params, Args, Result> {
  return {
    ...spec,
    returns: () => specOf(spec),
    from: (argsOf) => specOf({ ...spec, encode: (...params) => spec.layout.write(argsOf(...params)) }),
    storedAs: (op) => specOf({ ...spec, op }),
    since: (featureLevel) => specOf({ ...spec, featureLevel }),
  }
}

/** Compiles a function of `from`. One loop over the names of all commands would be several times slower. */
// oxlint-disable-next-line no-new-func, typescript/no-implied-eval -- the code contains only the names of our own fields
const compile = (expression: string): never => trusted(new Function('from', `return ${expression}`))

function layoutOf<Args>(fields: Fields): Layout<Args> {
  const names = Object.keys(fields)
  const guards = Object.values(fields)
  // An object lists its numeric keys first, whatever the order of their declaration.
  for (const name of names) assert(/^[a-z]\w*$/i.test(name), 'the field % must be named by an identifier', name)
  const required = guards.findLastIndex((guard) => describe(guard).kind !== 'optional') + 1
  const writeAll: (args: Args) => unknown[] = compile(`[${names.map((name) => `from.${name}`).join()}]`)
  return {
    accepts(list) {
      for (let at = 0; at < guards.length; at++) if (guards[at]?.(list[at]) === false) return false
      return true
    },
    read: compile(`{${names.map((name, at) => `${name}: from[${at}]`).join()}}`),
    write(args) {
      const list = writeAll(args)
      while (list.length > required && list.at(-1) === undefined) list.pop()
      return list
    },
  }
}

type IsUnion<Key, All = Key> = Key extends unknown ? ([All] extends [Key] ? false : true) : never

type ParamsOf<Declared> = [keyof Declared] extends [never]
  ? []
  : IsUnion<keyof Declared> extends true
    ? [args: ShapeOf<Declared>]
    : [value: Guarded<Declared[keyof Declared]>]

/**
 * A command with named arguments: `command({ name: isString, text: isString })`. Its constructor takes an object with
 * those fields and ignores any others; for a command with one field, it takes that field's value.
 *
 * The log stores only the values, so the order of the fields is part of the format. Undefined `maybe` fields at the end
 * are left out, and readers ignore further values.
 */
export function command<Declared extends Fields>(
  fields: Declared,
): CommandSpec<ParamsOf<Declared>, ShapeOf<Declared>, void> {
  const layout = layoutOf(fields)
  const encode = Object.keys(fields).length === 1 ? (value: unknown) => [value] : layout.write
  return trusted(specOf({ featureLevel: MINIMUM_LEVEL, layout, encode }))
}

const same = (list: List): never => trusted(list)

/** A command with any number of arguments of one type. */
export function listCommand<Item>(isItem: Guard<Item>): CommandSpec<readonly Item[], readonly Item[], void> {
  return specOf<readonly Item[], readonly Item[], void>({
    featureLevel: MINIMUM_LEVEL,
    layout: { accepts: (list) => list.every(isItem), read: same, write: same },
    encode: (...items) => items,
  })
}

/** Unlike `isNumber`, it accepts Infinity and NaN. */
export const isAnyNumber = (value: unknown): value is number => typeof value === 'number'

/** Accepts everything, for an argument that only the broker builds and that is too costly to check on every replica. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- `unchecked<User>` declares the field's type
export const unchecked = <Value>(_value: unknown): _value is Value => true

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- for data that a broker wrote, under a checksum
export const trusted = (value: unknown): never => value as never

interface Decoder<Args = unknown, Result = unknown> extends CommandFormat {
  /** Asserts that `list` has the arguments of this command. */
  decode(list: List): Args
  /** Never set: it only carries the type. */
  readonly result?: Result
}

/** Calling it builds the command. */
export interface DeclaredCommand<Params extends List, Args, Result> extends Decoder<Args, Result> {
  (...params: Params): Command<Result>
  readonly table: string
  is(other: Command | undefined): boolean
  /** The arguments of `other` if it is this command. */
  argsOf(other: Command | undefined): Args | undefined
  /** Like `argsOf`, for a command that several tables declare (`queue-commands.ts`). */
  argsInAnyTable(other: Command | undefined): Args | undefined
}

/** An item of a command that batches the requests of many clients. */
export type Change = readonly [kind: string, ...args: List]

export const isChange = (value: unknown): value is Change => Array.isArray(value)

/** Calling it builds the change. */
export interface DeclaredChange<Params extends List, Args, Result> extends Decoder<Args, Result> {
  (...params: Params): Change
}

interface AnySpec {
  readonly op?: string
  readonly featureLevel: number
  readonly layout: Omit<Layout<unknown>, 'write'>
  readonly encode: (...params: never) => List
}

function decoderOf(op: string, { featureLevel, layout: { accepts, read } }: AnySpec): Decoder {
  return {
    op,
    featureLevel,
    accepts,
    decode(list) {
      if (!accepts(list)) throw new AssertionError(`invalid arguments for the command ${op}`)
      return read(list)
    },
  }
}

function mapSpecs(
  specs: Readonly<Record<string, AnySpec>>,
  declare: (decoder: Decoder, encode: (...params: List) => List) => Decoder,
): never {
  const declared = Object.entries(specs).map(([key, spec]) => [
    key,
    declare(decoderOf(spec.op ?? key, spec), trusted(spec.encode)),
  ])
  return trusted(Object.fromEntries(declared))
}

/** Declares the commands of `table`. Their names and arguments are part of the log format. */
export function defineCommands<Specs extends Readonly<Record<string, AnySpec>>>(
  table: string,
  specs: Specs,
): {
  readonly [Key in keyof Specs]: Specs[Key] extends CommandSpec<infer Params, infer Args, infer Result>
    ? DeclaredCommand<Params, Args, Result>
    : never
} {
  return mapSpecs(specs, (decoder, encode) => {
    const { op } = decoder
    const is = (other: Command | undefined): other is Command => other?.table === table && other.op === op
    const argsOf = (other: Command | undefined): unknown => (is(other) ? decoder.decode(other.args) : undefined)
    const argsInAnyTable = (other: Command | undefined): unknown =>
      other?.op === op ? decoder.decode(other.args) : undefined
    const build = (...params: List): Command => ({ table, op, args: encode(...params) })
    return Object.assign(build, decoder, { table, is, argsOf, argsInAnyTable })
  })
}

/**
 * Declares the kinds of `Change` that a command batches. `commandHandlers` and `commandGrowth` take them like commands.
 */
export function defineChanges<Specs extends Readonly<Record<string, AnySpec>>>(
  specs: Specs,
): {
  readonly [Key in keyof Specs]: Specs[Key] extends CommandSpec<infer Params, infer Args, infer Result>
    ? DeclaredChange<Params, Args, Result>
    : never
} {
  return mapSpecs(specs, (decoder, encode) =>
    Object.assign((...params: List): Change => [decoder.op, ...encode(...params)], decoder),
  )
}

type Decoders = Readonly<Record<string, Decoder>>

/** The arguments of a declared command or change. */
export type ArgsOf<Declared extends Decoder> = ReturnType<Declared['decode']>

/**
 * The return type of a command's handler. TypeScript lets a `void` function return anything, but the result of a
 * command is part of the format, so `void | undefined` is used to reject stray results.
 */
type ResultOf<Declared> =
  Declared extends Decoder<unknown, infer Result> ? ([Result] extends [void] ? void | undefined : Result) : never

function byOp(commands: Decoders, handlers: object) {
  const found = new Map<
    string,
    { readonly decoder: Decoder; readonly handle: (args: unknown, at?: AppliedAt) => never }
  >()
  for (const [key, decoder] of Object.entries(commands)) {
    assert(!found.has(decoder.op), 'two commands have the name %', decoder.op)
    if (key in handlers) found.set(decoder.op, { decoder, handle: trusted(Reflect.get(handlers, key)) })
  }
  return found
}

const NO_ENTRY: AppliedAt = {
  get timestampMs(): never {
    throw new AssertionError('this command must be applied with its entry')
  },
}

/** Builds `ReplicatedTable.apply` from a handler for each command. A returned error rejects the proposal. */
export function commandHandlers<Commands extends Decoders>(
  commands: Commands,
  handlers: NoInfer<{
    readonly [Key in keyof Commands]: (args: ArgsOf<Commands[Key]>, at: AppliedAt) => ResultOf<Commands[Key]> | Error
  }>,
): Apply {
  const found = byOp(commands, handlers)
  const apply = (op: string, args: List, at = NO_ENTRY): unknown => {
    const one = found.get(op)
    // An unknown command cannot come from a newer build: this node would have stopped at the earlier entry that raised
    // the feature level beyond its own. So this is a bug.
    if (one === undefined) {
      throw new AssertionError(`unknown operation ${op}; expected one of [${[...found.keys()].join(', ')}]`)
    }
    return one.handle(one.decoder.decode(args), at)
  }
  return Object.assign(apply, { commands: new Map(Object.values(commands).map((format) => [format.op, format])) })
}

/** The `apply` of a table that only the commands of other tables change. */
export const NO_COMMANDS = commandHandlers({}, {})

type Readers<Commands extends Decoders, Value> = {
  readonly [Key in keyof Commands]?: (args: ArgsOf<Commands[Key]>) => Value
}

/**
 * Builds a function of a table's commands, such as `featureLevelOf`. It returns `otherwise` for those without a reader.
 */
export function commandReader<Commands extends Decoders, Value>(
  commands: Commands,
  readers: NoInfer<Readers<Commands, Value>>,
  otherwise: Value,
): (op: string, args: List) => Value {
  const found = byOp(commands, readers)
  return (op, args) => {
    const one = found.get(op)
    return one === undefined ? otherwise : one.handle(one.decoder.decode(args))
  }
}

/** Builds `TableBudget.growth` from an estimate for each command that can add something. */
export const commandGrowth = <Commands extends Decoders>(
  commands: Commands,
  estimates: NoInfer<Readers<Commands, Growth>>,
): TableBudget['growth'] => commandReader(commands, estimates, NO_GROWTH)

/** Applies a command of `table` as a part of the entry that is being applied. */
export const applyTo = (table: { readonly apply: Apply }, { op, args }: Command, at: AppliedAt): void =>
  void table.apply(op, args, at)

/** At most how much `applyTo` would add. */
export const growthIn = (table: { readonly budget: TableBudget }, { op, args }: Command): Growth =>
  table.budget.growth(op, args)
