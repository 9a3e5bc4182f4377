import { expect, test } from 'vitest'
import * as z from 'zod'
import { objectOf, responseOf } from '../../src/http-api/api/responses.ts'
import { jsonSchemaOf } from '../../src/http-api/http/openapi.ts'
import { arrayOf, between, bytesOf, literal, maybe, shape, stringOf } from '../../src/lib/guards.ts'

test('derives a schema from a guard, with null for what is absent and without bounds', () => {
  const guard = shape({ name: stringOf(5), sizes: arrayOf(between(1, 9), 3), kind: maybe(literal('a', 'b')) })
  const written = z.object({
    name: z.string().describe('Unique.'),
    sizes: z.array(z.number()),
    kind: z.enum(['a', 'b']).nullable(),
  })
  expect(jsonSchemaOf(objectOf(guard, { name: 'Unique.' }), 'output')).toEqual(jsonSchemaOf(written, 'output'))
})

test('refuses to guess the schema of a field that JSON cannot hold', () => {
  const guard = shape({ body: bytesOf(10) })
  expect(() => objectOf(guard)).toThrow('needs its own schema')
  expect(objectOf(guard, { body: z.base64() }).shape.body.parse('YQ==')).toBe('YQ==')
})

test('a response has only the documented fields, and null for the nullable ones that are absent', () => {
  const item = z.object({ name: z.string(), owner: z.object({ id: z.number() }).nullable() })
  const schema = z.object({ items: z.array(item).readonly(), stale: z.array(z.string()).optional() })
  const items = [
    { name: 'a', password: 'secret' },
    { name: 'b', owner: { id: 0, password: 'secret' } },
  ]
  expect(JSON.stringify(responseOf(schema, { items, pending: ['broker-b'] }))).toBe(
    '{"items":[{"name":"a","owner":null},{"name":"b","owner":{"id":0}}]}',
  )
})
