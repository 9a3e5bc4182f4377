import { expect, test } from 'vitest'
import { knownKeys, nearestName, shapeError } from '../../src/lib/known-keys.ts'

const known = knownKeys<{ topic: string; tag?: string; sendTimeoutMs?: number; retries?: number }>({
  topic: true,
  tag: true,
  sendTimeoutMs: true,
  retries: true,
})

test('accepts an object with only known keys', () => {
  expect(shapeError({ topic: 'T', tag: undefined }, 'a thing', known)).toBeUndefined()
  expect(shapeError({}, 'a thing', known)).toBeUndefined()
})

test.each([
  [{ sendTimeout: 1 }, 'a thing has no sendTimeout; did you mean sendTimeoutMs?'],
  [{ tags: 'a' }, 'a thing has no tags; did you mean tag?'],
  [{ Topic: 'T' }, 'a thing has no Topic; did you mean topic?'],
  [{ foo: 1 }, 'a thing has no foo'],
  [undefined, 'a thing takes an object, not undefined'],
  ['T', 'a thing takes an object, not T'],
])('reports %j', (input, fault) => {
  expect(shapeError(input, 'a thing', known)).toBe(fault)
})

test.each([
  ['delayTimeLevel', 'delayLevel'],
  ['delay', 'delayMs'],
  ['namesrvAddr', 'namesrv'],
  ['groupName', 'group'],
  ['retires', 'retries'],
  ['x', undefined],
  ['x'.repeat(10_000), undefined],
])('for %s suggests %s', (input, suggestion) => {
  expect(nearestName(input, ['delayLevel', 'delayMs', 'namesrv', 'group', 'retries'])).toBe(suggestion)
})
