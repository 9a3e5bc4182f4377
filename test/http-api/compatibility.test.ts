/**
 * The stable routes of the HTTP API stay compatible with the committed baseline
 * (docs/operations/support.md#interfaces).
 */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { sections } from '../../src/http-api/api/routes.ts'
import { jsonSchemaOf, openApiDocument } from '../../src/http-api/http/openapi.ts'
import { parseJson } from '../../testkit/json.ts'
import { compareSchemas, type Document, incompatibilities, type Schema } from './incompatibilities.ts'

const BASELINE = 'openapi.json.golden'
/** The routes of preview features, and those of the chaos panel. The support policy lists them too. */
const NOT_FROZEN = new Set(['listLiteTopics', ...Object.keys(sections.chaos)])

/** A field of the API can be named `summary` too, but its schema is not a string. */
const withoutProse = (key: string, value: unknown): unknown =>
  (key === 'description' || key === 'summary') && typeof value === 'string' ? undefined : value

function frozenDocument(): Document {
  const document = parseJson<Document>(JSON.stringify(openApiDocument('baseline'), withoutProse))
  const paths = Object.entries(document.paths).flatMap(([path, operations]) => {
    const frozen = Object.entries(operations).filter(([, { operationId }]) => !NOT_FROZEN.has(operationId))
    return frozen.length === 0 ? [] : [[path, Object.fromEntries(frozen)] as const]
  })
  return { ...document, paths: Object.fromEntries(paths) }
}

/** One line for each path keeps the file short, and a diff still names what has changed. */
function textOf({ paths, ...rest }: Document): string {
  const lines = Object.entries(paths).map(([path, operations]) => `"${path}":${JSON.stringify(operations)}`)
  return `${JSON.stringify(rest).slice(0, -1)},"paths":{\n${lines.join(',\n')}\n}}\n`
}

test('the API is compatible with its baseline, to which `npm test -- test/http-api -u` adds what is new', async () => {
  const baseline = parseJson<Document>(readFileSync(new URL(BASELINE, import.meta.url), 'utf8'))
  const current = frozenDocument()
  // This comes first, so that `-u` cannot accept an incompatible change.
  expect(incompatibilities(baseline, current)).toEqual([])
  await expect(textOf(current)).toMatchFileSnapshot(BASELINE)
})

test('reports a removed route', () => {
  const before = frozenDocument()
  const { '/api/v1/topics/{topic}/ack': _, ...paths } = before.paths
  expect(incompatibilities(before, { ...before, paths })).toEqual(['POST /api/v1/topics/{topic}/ack was removed'])
})

const text = z.string()
const none = undefined

test.each([
  ['request', 'a removed field', text.optional(), none, '.a was removed'],
  ['request', 'a new required field', none, text, '.a is now required'],
  ['request', 'a field that became required', text.optional(), text, '.a is now required'],
  ['request', 'a removed enum value', z.enum(['x', 'y']), z.enum(['x']), '.a no longer accepts y'],
  ['request', 'a string that became an enum', text, z.enum(['x']), '.a no longer accepts every value'],
  ['request', 'a changed type', z.array(text), z.array(z.int()), '.a[] no longer accepts string'],
  ['request', 'a lower limit', text.max(9), text.max(8), '.a has a stricter maxLength'],
  ['request', 'a changed default', z.int().default(1), z.int().default(2), '.a has another default'],
  ['request', 'a new optional field', none, text.optional(), none],
  ['request', 'a new alternative', z.int(), z.union([z.literal('x'), z.number()]), none],
  ['response', 'a removed field', z.object({ b: text }).nullable(), z.object({}).nullable(), '.a.b was removed'],
  ['response', 'a field that became optional', text, text.optional(), '.a is now optional'],
  ['response', 'a field that became nullable', text, text.nullable(), '.a can now be null'],
  ['response', 'a changed type', z.record(text, text), z.record(text, z.number()), '.a[] can now be number'],
  ['response', 'a new field', none, text, none],
  ['response', 'a new enum value', z.enum(['x']), z.enum(['x', 'y']), none],
] as const)('in a %s, judges %s', (side, _, before, after, problem) => {
  const schemaWith = (field: z.ZodType | undefined) => {
    const schema = jsonSchemaOf(
      z.object(field === undefined ? {} : { a: field }),
      side === 'request' ? 'input' : 'output',
    )
    return parseJson<Schema>(JSON.stringify(schema))
  }
  expect(compareSchemas(schemaWith(before), schemaWith(after), side, '')).toEqual(
    problem === undefined ? [] : [problem],
  )
})
