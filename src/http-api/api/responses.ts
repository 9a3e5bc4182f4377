/** Derives the schemas of responses from the guards of contracts, and fits a handler's result to its schema. */
import * as z from 'zod'
import { describe, type Description, type Guard, isObject, isString } from '../../lib/guards.ts'

/** A value as a response has it, with `null` for what is absent. */
type Json<T> = T extends undefined ? null : T extends object ? { -readonly [K in keyof T]-?: Json<T[K]> } : T

/** What a handler may return for the response `T`: read-only lists, further fields, and nothing in place of `null`. */
export type Source<T> = T extends readonly (infer Item)[]
  ? readonly Source<Item>[]
  : T extends object
    ? { readonly [K in keyof T as null extends T[K] ? never : K]: Source<T[K]> } & {
        readonly [K in keyof T as null extends T[K] ? K : never]?: Source<T[K]> | undefined
      }
    : T

type Notes<T> = { readonly [K in keyof T]?: string | z.ZodType }
type Fields<T, Own> = {
  -readonly [K in keyof T]-?: Own extends Record<K, infer Schema extends z.ZodType> ? Schema : z.ZodType<Json<T[K]>>
}

/** The schema of an object that `guard` accepts. `notes` gives a field its description, or a schema of its own. */
export function objectOf<T, Own extends Notes<T>>(
  guard: Guard<T>,
  notes?: Own & Record<Exclude<keyof Own, keyof T>, never>,
): z.ZodObject<Fields<T, Own>>
export function objectOf(guard: Guard<unknown>, notes: Notes<Record<string, unknown>> = {}): z.ZodType {
  return schemaOf(describe(guard), notes)
}

/** Leaves out the bounds, so that a later release may exceed them. */
function schemaOf(description: Description, notes: Notes<Record<string, unknown>> = {}): z.ZodType {
  if (description.kind === 'string') return z.string()
  if (description.kind === 'number') return z.number()
  if (description.kind === 'boolean') return z.boolean()
  if (description.kind === 'optional') return schemaOf(description.value).nullable()
  if (description.kind === 'list') return z.array(schemaOf(description.item))
  if (description.kind === 'literal' && description.choices.every(isString)) {
    return description.choices.length === 1 ? z.literal(description.choices) : z.enum(description.choices)
  }
  if (description.kind !== 'struct') throw new Error(`a field of the kind ${description.kind} needs its own schema`)
  const fields = Object.entries(description.fields).map(([name, field]) => {
    const note = notes[name]
    return [name, typeof note === 'string' ? schemaOf(field).describe(note) : (note ?? schemaOf(field))]
  })
  return z.object(Object.fromEntries(fields))
}

/** Keeps only the fields that `schema` documents, and writes `null` for those that are nullable and absent. */
export function responseOf(schema: z.core.$ZodType, value: unknown): unknown {
  if (schema instanceof z.ZodNullable) return responseOf(schema.unwrap(), value) ?? null
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodReadonly) return responseOf(schema.unwrap(), value)
  if (schema instanceof z.ZodArray && Array.isArray(value)) return value.map((item) => responseOf(schema.element, item))
  if (!(schema instanceof z.ZodObject) || !isObject(value)) return value
  const fields = Object.entries<z.ZodType>(schema.shape)
  return Object.fromEntries(fields.map(([name, field]) => [name, responseOf(field, value[name])]))
}
