/**
 * Composable type guards for decoded input. They never coerce, copy or throw. Each one describes what it accepts
 * (`describe`), so that bounds can be checked and test input generated from the same declaration.
 */

export type Guard<T> = (value: unknown) => value is T

/** `max` is a length in UTF-16 code units, bytes, items or entries. It is Infinity if there is no bound. */
export type Description =
  | { readonly kind: 'string'; readonly max: number; readonly pattern?: RegExp }
  | { readonly kind: 'bytes'; readonly max: number }
  /** Any value whose JSON text has at most `max` characters. */
  | { readonly kind: 'json'; readonly max: number }
  | { readonly kind: 'boolean' }
  | { readonly kind: 'number'; readonly min: number; readonly max: number; readonly isInteger: boolean }
  | { readonly kind: 'literal'; readonly choices: readonly unknown[] }
  | { readonly kind: 'optional'; readonly value: Description }
  | { readonly kind: 'either'; readonly choices: readonly Description[] }
  | { readonly kind: 'list'; readonly item: Description; readonly max: number }
  | { readonly kind: 'tuple'; readonly items: readonly Description[] }
  | { readonly kind: 'record'; readonly key: Description; readonly item: Description; readonly max: number }
  | { readonly kind: 'struct'; readonly fields: Readonly<Record<string, Description>> }
  /** A hand-written guard. */
  | { readonly kind: 'unknown' }

const descriptions = new WeakMap<Guard<unknown>, Description>()

export const describe = (guard: Guard<unknown>): Description => descriptions.get(guard) ?? { kind: 'unknown' }

function described<T>(description: Description, guard: Guard<T>): Guard<T> {
  descriptions.set(guard, description)
  return guard
}

const anyNumber = { kind: 'number', min: -Infinity, max: Infinity } as const

export const isString: Guard<string> = stringOf(Infinity)
export const isBoolean = described({ kind: 'boolean' }, (value) => typeof value === 'boolean')
export const isNumber = described({ ...anyNumber, isInteger: false }, (value): value is number =>
  Number.isFinite(value),
)
export const isInteger = described({ ...anyNumber, isInteger: true }, (value): value is number =>
  Number.isInteger(value),
)
/** A safe integer that is not negative. */
export const isCount: Guard<number> = between(0, Number.MAX_SAFE_INTEGER)

export function stringOf(max: number, pattern?: RegExp): Guard<string> {
  return described(
    { kind: 'string', max, ...(pattern && { pattern }) },
    (value): value is string => typeof value === 'string' && value.length <= max && (pattern?.test(value) ?? true),
  )
}

export function bytesOf(max: number): Guard<Buffer> {
  return described({ kind: 'bytes', max }, (value): value is Buffer => Buffer.isBuffer(value) && value.length <= max)
}

/** A value that is stored and returned without being interpreted. */
export function jsonOf(max: number): Guard<unknown> {
  return described({ kind: 'json', max }, (value): value is unknown => jsonLength(value) <= max)
}

export function jsonLength(value: unknown): number {
  return JSON.stringify(value ?? null, (_key, item: unknown) => (typeof item === 'bigint' ? String(item) : item)).length
}

/** An integer from `min` to `max`, both included. */
export function between(min: number, max: number): Guard<number> {
  return described(
    { kind: 'number', min, max, isInteger: true },
    (value): value is number => isInteger(value) && value >= min && value <= max,
  )
}

export function literal<const T>(...choices: readonly T[]): Guard<T> {
  return described({ kind: 'literal', choices }, (value): value is T => choices.some((choice) => choice === value))
}

export function either<A, B>(a: Guard<A>, b: Guard<B>): Guard<A | B> {
  const choices = [describe(a), describe(b)].flatMap((choice) => (choice.kind === 'either' ? choice.choices : [choice]))
  return described({ kind: 'either', choices }, (value): value is A | B => a(value) || b(value))
}

export function maybe<T>(guard: Guard<T>): Guard<T | undefined> {
  return described(
    { kind: 'optional', value: describe(guard) },
    (value): value is T | undefined => value === undefined || guard(value),
  )
}

export function arrayOf<T>(item: Guard<T>, max = Infinity): Guard<readonly T[]> {
  return described(
    { kind: 'list', item: describe(item), max },
    (value): value is readonly T[] => Array.isArray(value) && value.length <= max && value.every(item),
  )
}

export function tupleOf<T extends readonly unknown[]>(...items: { [K in keyof T]: Guard<T[K]> }): Guard<Readonly<T>> {
  return described(
    { kind: 'tuple', items: items.map(describe) },
    (value): value is Readonly<T> =>
      Array.isArray(value) && value.length === items.length && items.every((item, at) => item(value[at])),
  )
}

export function recordOf<T>(item: Guard<T>, max = Infinity, key = isString): Guard<Readonly<Record<string, T>>> {
  return described(
    { kind: 'record', key: describe(key), item: describe(item), max },
    (value): value is Readonly<Record<string, T>> => {
      if (!isObject(value)) return false
      const names = Object.keys(value)
      return names.length <= max && names.every((name) => key(name) && item(value[name]))
    },
  )
}

/** Requires a guard for every field of `T`, so that a new field cannot go unchecked. Extra fields are ignored. */
export function struct<T>(fields: { readonly [K in keyof Required<T>]: Guard<T[K]> }): Guard<T> {
  return objectOf(Object.entries<Guard<unknown>>(fields))
}

function objectOf<T>(rows: readonly (readonly [string, Guard<unknown>])[]): Guard<T> {
  return described(
    { kind: 'struct', fields: Object.fromEntries(rows.map(([name, guard]) => [name, describe(guard)])) },
    (value): value is T => isObject(value) && rows.every(([name, guard]) => guard(value[name])),
  )
}

/** The type that a guard accepts. */
export type Guarded<G> = G extends Guard<infer T> ? T : never

/** The object type that `shape` accepts. Fields whose guard accepts `undefined` are optional. */
export type ShapeOf<F> = { readonly [K in keyof F as undefined extends Guarded<F[K]> ? never : K]: Guarded<F[K]> } & {
  readonly [K in keyof F as undefined extends Guarded<F[K]> ? K : never]?: Guarded<F[K]>
}

/** Like `struct`, but the type is inferred from the guards. */
export function shape<F extends Readonly<Record<string, Guard<unknown>>>>(
  fields: F,
): Guard<ShapeOf<F>> & { readonly fields: F } {
  return Object.assign(objectOf<ShapeOf<F>>(Object.entries(fields)), { fields })
}

/** The first field of `value` that `guard` rejects, if `guard` is a `shape`. */
export function invalidField(
  guard: Guard<unknown> & { readonly fields?: Readonly<Record<string, Guard<unknown>>> },
  value: unknown,
): string | undefined {
  if (!isObject(value)) return undefined
  return Object.entries(guard.fields ?? {}).find(([name, accepts]) => !accepts(value[name]))?.[0]
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value)
}
