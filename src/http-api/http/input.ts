/** Assembles and validates the input of a route from the path, the query string and the body. */
import type { IncomingMessage } from 'node:http'
import { errorMessage } from '../../lib/errors.ts'
import { checkJsonLimits } from '../../net/json-limits.ts'
import { hasBody, IN_QUERY, type Route } from '../api/routes.ts'
import { consoleError } from '../core/errors.ts'
import { chargeBody } from './listener.ts'
import { jsonSchemaOf } from './openapi.ts'

const ISSUES_MAX = 5
/**
 * The limit on JSON values in a body, and the memory charged for each. A value can take as little as two bytes in the
 * body, but far more once it is parsed.
 */
const VALUES_MAX = 10_000
const VALUE_BYTES = 64
const types = new WeakMap<Route, ReadonlyMap<string, unknown>>()

export async function readBody(incoming: IncomingMessage, maxBytes: number): Promise<object> {
  // A form cannot send this type, and a script of another origin needs a preflight, which is never granted.
  if (!/^application\/json\s*(;|$)/i.test(incoming.headers['content-type'] ?? '')) {
    throw consoleError('CONSOLE_NOT_JSON', 'send a JSON body with the header "Content-Type: application/json"')
  }
  const tooLarge = (): Error => consoleError('CONSOLE_TOO_LARGE', `the request body exceeds ${maxBytes} bytes`)
  if (Number(incoming.headers['content-length']) > maxBytes) throw tooLarge()
  const chunks: Buffer[] = []
  let bytes = 0
  let body: unknown
  try {
    for await (const chunk of incoming.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      bytes += chunk.length
      if (bytes > maxBytes) break
      chunks.push(chunk)
      chargeBody(incoming, bytes)
    }
    if (bytes <= maxBytes) {
      const text = new TextDecoder('utf8', { fatal: true }).decode(Buffer.concat(chunks))
      chargeBody(incoming, bytes + VALUE_BYTES * checkJsonLimits(text, VALUES_MAX))
      body = bytes === 0 ? {} : JSON.parse(text)
    }
  } catch (error) {
    throw consoleError('CONSOLE_BAD_REQUEST', `the request body is not valid JSON: ${errorMessage(error)}`)
  }
  if (bytes > maxBytes) throw tooLarge()
  if (typeof body === 'object' && body !== null && !Array.isArray(body)) return body
  throw consoleError('CONSOLE_BAD_REQUEST', 'the request body must be a JSON object')
}

type Texts = Readonly<Record<string, string | undefined>>

export function parseInput(route: Route, parts: { path: Texts; query: Texts; body: object }): Record<string, unknown> {
  const inPath = Object.fromEntries(
    Object.entries(parts.path).filter(([name, text]) => text !== IN_QUERY || !Object.hasOwn(parts.query, name)),
  )
  const [misplaced] = hasBody(route)
    ? Object.keys(parts.query).filter((name) => !Object.hasOwn(parts.path, name) || Object.hasOwn(inPath, name))
    : []
  if (misplaced !== undefined) {
    throw consoleError('CONSOLE_BAD_REQUEST', `${misplaced}: ${route.method} takes its fields in the JSON body`)
  }
  const texts = Object.entries({ ...parts.query, ...inPath })
  const fields = Object.fromEntries(texts.map(([name, text]) => [name, fromText(typesOf(route).get(name), text)]))
  const { data, error } = route.input.safeParse({ ...parts.body, ...fields })
  if (error === undefined) return data
  const issues = error.issues
    .slice(0, ISSUES_MAX)
    .map(({ path, message }) => (path.length === 0 ? message : `${path.join('.')}: ${message}`).slice(0, 300))
  throw consoleError('CONSOLE_BAD_REQUEST', issues.join('; '))
}

/** Leaves invalid text unchanged, for the schema to reject. */
function fromText(type: unknown, text: string | undefined): unknown {
  if (type === 'integer' && /^-?\d+$/.test(text ?? '')) return Number(text)
  return type === 'boolean' && (text === 'true' || text === 'false') ? text === 'true' : text
}

function typesOf(route: Route): ReadonlyMap<string, unknown> {
  return types.getOrInsertComputed(route, () => {
    const fields = Object.entries(jsonSchemaOf(route.input, 'input').properties ?? {})
    return new Map(fields.map(([name, schema]) => [name, typeof schema === 'object' ? schema.type : undefined]))
  })
}
