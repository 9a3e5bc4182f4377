/**
 * A contract declares the name, request and result of a public operation. The broker adds its policy and permissions
 * (`broker/foundation/api/operation.ts`), clients pass it to `call`, and the HTTP API derives schemas from it.
 */
import { arrayOf, between, type Guard, type Guarded, isString, shape, tupleOf } from '../../lib/guards.ts'
import * as field from './fields.ts'

export interface Signature<Request = unknown, Result = unknown> {
  /** Every string, list, record and byte field needs a bound (`fields.ts`), which the broker enforces. */
  readonly request: Guard<Request> & { readonly fields?: Readonly<Record<string, Guard<unknown>>> }
  readonly result: Guard<Result>
}

export interface Contract<Request = unknown, Result = unknown> extends Signature<Request, Result> {
  /** Unique among all features. It identifies the operation to nodes and clients. */
  readonly name: string
}

export type RequestOf<Of extends Signature> = Guarded<Of['request']>
export type ResultOf<Of extends Signature> = Guarded<Of['result']>

/** Names each contract after its key. An operation that spreads one into its declaration is public. */
export function defineContracts<Table extends Readonly<Record<string, Signature>>>(
  table: Table,
): { readonly [Name in keyof Table]: Table[Name] & { readonly name: string; readonly isPublic: true } }
export function defineContracts(table: Readonly<Record<string, Signature>>): Readonly<Record<string, Contract>> {
  return Object.fromEntries(Object.entries(table).map(([name, one]) => [name, { name, isPublic: true, ...one }]))
}

export const int32 = between(-(2 ** 31), 2 ** 31 - 1)
export const none: Guard<void> = (value) => value === undefined
export const strings = arrayOf(isString)
/** A map, as a list of `[key, value]`. */
export const pairs = <K, V>(key: Guard<K>, value: Guard<V>): Guard<readonly (readonly [K, V])[]> =>
  arrayOf(tupleOf<[K, V]>(key, value))

export const noFields = shape({})
export const ofTopic = shape({ topic: field.name })
export const ofGroup = shape({ group: field.name })
