import { expect, test } from 'vitest'
import { isOperationName, operations } from '../../../../testkit/operations.ts'
import { type Description, describe } from '../../../../src/lib/guards.ts'
import { createHarness } from '../../../gateway/remoting/bindings/harness.ts'

/** A part of a request that has a length. `build` makes a request that holds only this part. */
interface Sized {
  readonly path: string
  readonly max: number
  readonly build: (length: number) => unknown
}

function sizedParts(description: Description): Sized[] {
  const within = (step: string, inner: Description, wrap: (value: unknown) => unknown): Sized[] =>
    sizedParts(inner).map(({ path, max, build }) => ({ path: step + path, max, build: (n) => wrap(build(n)) }))
  const own = (max: number, build: Sized['build']): Sized => ({ path: '', max, build })
  switch (description.kind) {
    case 'string':
      return [own(description.max, (n) => 'x'.repeat(n))]
    case 'json':
      return [own(description.max, (n) => 'x'.repeat(n - 2))]
    case 'bytes':
      return [own(description.max, (n) => Buffer.allocUnsafe(n))]
    case 'unknown':
      return [own(Infinity, () => undefined)]
    case 'optional':
      return sizedParts(description.value)
    case 'either':
      return description.choices.flatMap(sizedParts)
    case 'list':
      return [
        own(description.max, (n) => Array.from({ length: n })),
        ...within('[0]', description.item, (item) => [item]),
      ]
    case 'tuple':
      return description.items.flatMap((item, at) =>
        within(`[${at}]`, item, (value) => description.items.map((_, n) => (n === at ? value : undefined))),
      )
    case 'record':
      return [
        own(description.max, (n) => Object.fromEntries(Array.from({ length: n }, (_, at) => [at, '']))),
        ...within('[0].name', description.key, (key) => ({ [String(key)]: '' })),
        ...within('[0].value', description.item, (value) => ({ key: value })),
      ]
    case 'struct':
      return Object.entries(description.fields).flatMap(([name, field]) =>
        within(`.${name}`, field, (value) => ({ [name]: value })),
      )
    case 'boolean':
    case 'literal':
    case 'number':
      break
  }
  return []
}

const parts = Object.keys(operations)
  .filter(isOperationName)
  .flatMap((name) => sizedParts(describe(operations[name].request)).map((part) => ({ name, ...part })))

test('every string, list, record and byte field of every request has a bound', () => {
  expect(parts.length).toBeGreaterThan(200)
  expect(parts.filter(({ max }) => max === Infinity).map(({ name, path }) => name + path)).toEqual([])
})

test('a field at its bound is accepted, and a longer one is named with its length and the maximum', () => {
  for (const { name, path, max, build } of parts) {
    expect(operations[name].boundsError(build(max)), name + path).toBeUndefined()
    expect(operations[name].boundsError(build(max + 1))?.message.replace(/ (characters|bytes|items);/, ';')).toBe(
      `${path.slice(1)} has ${max + 1}; the maximum is ${max}`,
    )
  }
})

test('rejects LOCK_BATCH_MQ with a 1 MB client id', async () => {
  const mqSet = [{ brokerName: 'b', topic: 'TBW102', queueId: 0 }]
  const body = JSON.stringify({ consumerGroup: 'G', clientId: 'x'.repeat(1_000_000), mqSet })
  expect(await createHarness().sendRequest(41, {}, body)).toMatchObject({
    code: 29,
    remark: 'clientId has 1000000 characters; the maximum is 1024',
  })
})
