/** Finds the part of a value that is longer than its guard allows. */
import { type Description, isObject, jsonLength } from './guards.ts'

export interface Excess {
  /** Such as `.queues[3].topic`; empty for the value itself. It never contains client input. */
  readonly path: string
  readonly length: number
  readonly max: number
  readonly unit: 'characters' | 'bytes' | 'items'
}

export type BoundsCheck = (value: unknown) => Excess | undefined

/**
 * Compiles a check that visits only the parts that have a length, and allocates nothing for most values within their
 * bounds. Types are not checked. Undefined if nothing in the description has a length.
 */
export function boundsCheck(description: Description): BoundsCheck | undefined {
  switch (description.kind) {
    case 'string': {
      const { max } = description
      return (value) => (typeof value === 'string' ? excess(value.length, max, 'characters') : undefined)
    }
    case 'bytes': {
      const { max } = description
      return (value) => (value instanceof Uint8Array ? excess(value.length, max, 'bytes') : undefined)
    }
    case 'json':
      return (value) => excess(jsonLength(value), description.max, 'characters')
    case 'optional':
      return boundsCheck(description.value)
    case 'either': {
      const checks = description.choices.flatMap((choice) => boundsCheck(choice) ?? [])
      return (value) => first(checks, (check) => check(value))
    }
    case 'list': {
      const item = boundsCheck(description.item)
      return (value) => {
        if (!Array.isArray(value)) return undefined
        return excess(value.length, description.max, 'items') ?? (item && first(value, item, true))
      }
    }
    case 'tuple': {
      const checks = description.items.map(boundsCheck)
      return (value) => (Array.isArray(value) ? first(checks, (check, at) => check?.(value[at]), true) : undefined)
    }
    case 'record': {
      const { key, item, max } = description
      const entries = boundsCheck({ kind: 'list', max, item: { kind: 'struct', fields: { name: key, value: item } } })
      return (record) =>
        isObject(record) ? entries?.(Object.entries(record).map(([name, value]) => ({ name, value }))) : undefined
    }
    case 'struct':
      return fieldsCheck(description.fields)
    case 'boolean':
    case 'literal':
    case 'number':
    case 'unknown':
      break
  }
  return undefined
}

function fieldsCheck(fields: Readonly<Record<string, Description>>): BoundsCheck | undefined {
  const rows = Object.entries(fields).flatMap(([name, field]) => {
    const check = boundsCheck(field)
    return check === undefined ? [] : [{ name, check }]
  })
  if (rows.length === 0) return undefined
  return (value) => {
    if (!isObject(value)) return undefined
    for (const { name, check } of rows) {
      const field = value[name]
      const found = field === undefined ? undefined : check(field)
      if (found !== undefined) return { ...found, path: `.${name}${found.path}` }
    }
    return undefined
  }
}

const excess = (length: number, max: number, unit: Excess['unit']): Excess | undefined =>
  length > max ? { path: '', length, max, unit } : undefined

function first<T>(
  items: readonly T[],
  check: (item: T, at: number) => Excess | undefined,
  isIndexed = false,
): Excess | undefined {
  let at = 0
  for (const item of items) {
    const found = check(item, at)
    if (found !== undefined) return isIndexed ? { ...found, path: `[${at}]${found.path}` } : found
    at++
  }
  return undefined
}
