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
import type { Guard } from '../../../lib/guards.ts'
import { type Growth, NO_GROWTH, type TableBudget } from './budgets.ts'
import type { AppliedAt, Apply, Command, CommandFormat } from './ports.ts'

type List = readonly unknown[]

/** A guard for each argument. That of an optional argument must accept `undefined`. */
export type Guards<Args extends List> = { [At in keyof Args]-?: Guard<Args[At]> }

/** A command before it has a table. `Params` are what its constructor takes, and `Args` what the log stores. */
export interface CommandSpec<Params extends List, Args extends List, Result> {
  readonly op?: string
  readonly featureLevel: number
  readonly accepts: (args: List) => args is Args
  readonly encode: (...params: Params) => Args
  /** Never set: it only carries the type. */
  readonly result?: Result
  /** Gives the constructor other parameters than the stored arguments. */
  from<Other extends List>(encode: (...params: Other) => Args): CommandSpec<Other, Args, Result>
  /** Sets the name in the log, which by default is the key in `defineCommands`. */
  storedAs(op: string): CommandSpec<Params, Args, Result>
  /** For a command that the previous release lacks, from `LEVEL_OF`: it is refused until the group has reached it. */
  since(featureLevel: number): CommandSpec<Params, Args, Result>
}

function specOf<Params extends List, Args extends List, Result>(
  fields: Pick<CommandSpec<Params, Args, Result>, 'op' | 'featureLevel' | 'accepts' | 'encode'>,
): CommandSpec<Params, Args, Result> {
  return {
    ...fields,
    from: (encode) => specOf({ ...fields, encode }),
    storedAs: (op) => specOf({ ...fields, op }),
    since: (featureLevel) => specOf({ ...fields, featureLevel }),
  }
}

/**
 * A command with positional arguments: `command<[name: string], boolean>(isString)`. Readers ignore further arguments.
 */
export function command<Args extends List = [], Result = void>(
  ...guards: Guards<Args>
): CommandSpec<Args, Args, Result> {
  const checks: readonly Guard<unknown>[] = guards
  return specOf({
    featureLevel: MINIMUM_LEVEL,
    accepts(args): args is Args {
      for (let at = 0; at < checks.length; at++) if (checks[at]?.(args[at]) === false) return false
      return true
    },
    // `array.map(constructor)` also passes the index and the array. Such extra arguments must not reach the log.
    encode: (...args) => (args.length > checks.length ? trusted(args.slice(0, checks.length)) : args),
  })
}

/** A command with any number of arguments of one type. */
export function listCommand<Item, Result = void>(
  isItem: Guard<Item>,
): CommandSpec<readonly Item[], readonly Item[], Result> {
  return specOf({
    featureLevel: MINIMUM_LEVEL,
    accepts: (args): args is readonly Item[] => args.every(isItem),
    encode: (...items) => items,
  })
}

/** Unlike `isNumber`, it accepts Infinity and NaN. */
export const isAnyNumber = (value: unknown): value is number => typeof value === 'number'

/** Accepts everything, for an argument that only the broker builds and that is too costly to check on every replica. */
export const unchecked = (_value: unknown): _value is never => true

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- for data that a broker wrote, under a checksum
export const trusted = (value: unknown): never => value as never

interface Decoder<Args extends List = List, Result = unknown> extends CommandFormat {
  /** Asserts that `args` are those of this command. */
  decode(args: List): Args
  /** Never set: it only carries the type. */
  readonly result?: Result
}

/** Calling it builds the command. */
export interface DeclaredCommand<Params extends List, Args extends List, Result> extends Decoder<Args, Result> {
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
export interface DeclaredChange<Params extends List, Args extends List, Result> extends Decoder<Args, Result> {
  (...params: Params): Change
}

interface AnySpec {
  readonly op?: string
  readonly featureLevel: number
  readonly accepts: (args: List) => boolean
  readonly encode: (...params: never) => List
}

function decoderOf(op: string, { featureLevel, accepts }: AnySpec): Decoder {
  return {
    op,
    featureLevel,
    accepts,
    decode(args) {
      if (!accepts(args)) throw new AssertionError(`invalid arguments for the command ${op}`)
      return args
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
    const argsOf = (other: Command | undefined): List | undefined =>
      is(other) ? decoder.decode(other.args) : undefined
    const argsInAnyTable = (other: Command | undefined): List | undefined =>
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

/** The stored arguments of a declared command or change. */
export type ArgsOf<Declared extends Decoder> = ReturnType<Declared['decode']>

/**
 * The return type of a command's handler. TypeScript lets a `void` function return anything, but the result of a
 * command is part of the format, so `void | undefined` is used to reject stray results.
 */
type ResultOf<Declared> =
  Declared extends Decoder<List, infer Result> ? ([Result] extends [void] ? void | undefined : Result) : never

function byOp(commands: Decoders, handlers: object) {
  const found = new Map<string, { readonly decoder: Decoder; readonly handle: (args: List, at?: AppliedAt) => never }>()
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
