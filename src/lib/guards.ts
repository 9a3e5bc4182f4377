/** Composable type guards for decoded input. They never coerce, copy or throw. */

export type Guard<T> = (value: unknown) => value is T

export const isString: Guard<string> = (value) => typeof value === 'string'
export const isBoolean: Guard<boolean> = (value) => typeof value === 'boolean'
export const isNumber: Guard<number> = (value): value is number => Number.isFinite(value)
export const isInteger: Guard<number> = (value): value is number => Number.isInteger(value)
/** A safe integer that is not negative. */
export const isCount: Guard<number> = between(0, Number.MAX_SAFE_INTEGER)

/** An integer from `min` to `max`, both included. */
export function between(min: number, max: number): Guard<number> {
  return (value): value is number => isInteger(value) && value >= min && value <= max
}

export function literal<const T>(...choices: readonly T[]): Guard<T> {
  return (value): value is T => choices.some((choice) => choice === value)
}

export function either<A, B>(a: Guard<A>, b: Guard<B>): Guard<A | B> {
  return (value): value is A | B => a(value) || b(value)
}

export function maybe<T>(guard: Guard<T>): Guard<T | undefined> {
  return (value): value is T | undefined => value === undefined || guard(value)
}

export function arrayOf<T>(item: Guard<T>, maxLength = Infinity): Guard<readonly T[]> {
  return (value): value is readonly T[] => Array.isArray(value) && value.length <= maxLength && value.every(item)
}

export function tupleOf<T extends readonly unknown[]>(...items: { [K in keyof T]: Guard<T[K]> }): Guard<Readonly<T>> {
  return (value): value is Readonly<T> =>
    Array.isArray(value) && value.length === items.length && items.every((item, at) => item(value[at]))
}

export function recordOf<T>(item: Guard<T>): Guard<Readonly<Record<string, T>>> {
  return (value): value is Readonly<Record<string, T>> => isObject(value) && Object.values(value).every(item)
}

/** Requires a guard for every field of `T`, so that a new field cannot go unchecked. Extra fields are ignored. */
export function struct<T>(fields: { readonly [K in keyof Required<T>]: Guard<T[K]> }): Guard<T> {
  const rows = Object.entries<Guard<unknown>>(fields)
  return (value): value is T => isObject(value) && rows.every(([name, guard]) => guard(value[name]))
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
  const rows = Object.entries(fields)
  const accepts = (value: unknown): value is ShapeOf<F> =>
    isObject(value) && rows.every(([name, guard]) => guard(value[name]))
  return Object.assign(accepts, { fields })
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value)
}
