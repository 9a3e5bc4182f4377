/** Finds the changes between two OpenAPI documents that can break a client which was written for the first. */

/** The keywords of JSON Schema that the route table produces. */
export interface Schema {
  readonly type?: string | readonly string[]
  readonly anyOf?: readonly Schema[]
  readonly enum?: readonly unknown[]
  readonly const?: unknown
  readonly default?: unknown
  readonly pattern?: string
  readonly minimum?: number
  readonly maximum?: number
  readonly minLength?: number
  readonly maxLength?: number
  readonly minItems?: number
  readonly maxItems?: number
  readonly items?: Schema
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  readonly propertyNames?: Schema
  readonly additionalProperties?: Schema | boolean
}

interface Body {
  readonly content: { readonly 'application/json': { readonly schema: Schema } }
}

export interface Operation {
  readonly operationId: string
  readonly parameters: readonly { readonly name: string; readonly required: boolean; readonly schema: Schema }[]
  readonly requestBody?: Body
  readonly responses: { readonly 200: Body }
}

export interface Document {
  /** By path, and then by method. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>
  readonly components: { readonly schemas: { readonly Error: Schema } }
}

type Side = 'request' | 'response'

/** Returns one line for each incompatible change. */
export function incompatibilities(before: Document, after: Document): string[] {
  const found = compareSchemas(before.components.schemas.Error, after.components.schemas.Error, 'response', 'errors')
  for (const [path, operations] of Object.entries(before.paths)) {
    for (const [method, operation] of Object.entries(operations)) {
      const route = `${method.toUpperCase()} ${path}`
      const successor = after.paths[path]?.[method]
      found.push(
        ...(successor === undefined ? [`${route} was removed`] : compareOperations(operation, successor, route)),
      )
    }
  }
  return found
}

function compareOperations(before: Operation, after: Operation, route: string): string[] {
  return [
    // Generated clients name their methods after it.
    ...(before.operationId === after.operationId ? [] : [`${route} has another operationId`]),
    ...compareSchemas(parametersOf(before), parametersOf(after), 'request', `${route} parameters`),
    ...compareSchemas(schemaOf(before.requestBody), schemaOf(after.requestBody), 'request', `${route} body`),
    ...compareSchemas(schemaOf(before.responses[200]), schemaOf(after.responses[200]), 'response', `${route} response`),
  ]
}

const schemaOf = (body: Body | undefined): Schema => body?.content['application/json'].schema ?? {}

const parametersOf = ({ parameters }: Operation): Schema => ({
  type: 'object',
  properties: Object.fromEntries(parameters.map(({ name, schema }) => [name, schema])),
  required: parameters.filter(({ required }) => required).map(({ name }) => name),
})

/** Every request that was valid must still be valid, and every new response must have the shape that was promised. */
export function compareSchemas(before: Schema, after: Schema, side: Side, where: string): string[] {
  const isRequest = side === 'request'
  const isDefaultChanged =
    isRequest && 'default' in before && JSON.stringify(before.default) !== JSON.stringify(after.default)
  const found = isDefaultChanged ? [`${where} has another default`] : []
  for (const sent of alternativesOf(isRequest ? before : after)) {
    const outcomes = alternativesOf(isRequest ? after : before)
      .filter(({ type }) => type === sent.type || (type === 'number' && sent.type === 'integer'))
      .map((expected) =>
        isRequest
          ? [...compareLimits(sent, expected, where), ...compareParts(sent, expected, side, where)]
          : compareParts(expected, sent, side, where),
      )
    if (outcomes.some((problems) => problems.length === 0)) continue
    found.push(...(outcomes[0] ?? [`${where} ${isRequest ? 'no longer accepts' : 'can now be'} ${String(sent.type)}`]))
  }
  return found
}

/** Splits a union, such as a nullable field, into schemas of one type each. */
function alternativesOf(schema: Schema): readonly Schema[] {
  if (schema.anyOf !== undefined) return schema.anyOf.flatMap(alternativesOf)
  return typeof schema.type === 'object' ? schema.type.map((type) => ({ ...schema, type })) : [schema]
}

const valuesOf = (schema: Schema): readonly unknown[] | undefined => ('const' in schema ? [schema.const] : schema.enum)

/** Only requests are compared in this way, because a response may gain values. */
function compareLimits(before: Schema, after: Schema, where: string): string[] {
  const accepted = valuesOf(after)
  const refused = (valuesOf(before) ?? ['every value']).filter((value) => accepted?.includes(value) === false)
  const tightened = [
    ...(['minimum', 'minLength', 'minItems'] as const).filter(
      (key) => (after[key] ?? -Infinity) > (before[key] ?? -Infinity),
    ),
    ...(['maximum', 'maxLength', 'maxItems'] as const).filter(
      (key) => (after[key] ?? Infinity) < (before[key] ?? Infinity),
    ),
    ...(after.pattern === undefined || after.pattern === before.pattern ? [] : ['pattern']),
  ]
  return [
    ...refused.map((value) => `${where} no longer accepts ${String(value)}`),
    ...tightened.map((key) => `${where} has a stricter ${key}`),
  ]
}

/** Compares the fields of an object, the items of an array, or the keys and values of a record. */
function compareParts(before: Schema, after: Schema, side: Side, where: string): string[] {
  const found: string[] = []
  for (const [name, schema] of Object.entries(before.properties ?? {})) {
    const field = `${where}.${name}`
    const successor = after.properties?.[name]
    if (successor === undefined) found.push(`${field} was removed`)
    else if (side === 'response' && isRequired(before, name) && !isRequired(after, name)) {
      found.push(`${field} is now optional`)
    } else found.push(...compareSchemas(schema, successor, side, field))
  }
  if (side === 'request') {
    for (const name of after.required ?? []) {
      if (!isRequired(before, name)) found.push(`${where}.${name} is now required`)
    }
  }
  for (const key of ['items', 'propertyNames', 'additionalProperties'] as const) {
    const part = before[key]
    const successor = after[key]
    if (typeof part === 'object' && typeof successor === 'object') {
      found.push(...compareSchemas(part, successor, side, `${where}[]`))
    }
  }
  return found
}

const isRequired = ({ required = [] }: Schema, name: string): boolean => required.includes(name)
