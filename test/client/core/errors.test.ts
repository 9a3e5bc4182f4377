import { expect, test } from 'vitest'
import { clientErrors, isClientError } from '../../../src/client/core/errors.ts'

test('isClientError recognizes only client errors', () => {
  const thrown: unknown = clientErrors.create('CLIENT_BUSY', 'the broker is busy')
  expect(isClientError(thrown) && thrown.retriable).toBe(true)
  const others = [
    Object.assign(new Error('no such file'), { code: 'ENOENT' }),
    new Error('none'),
    'text',
    null,
    undefined,
  ]
  expect(others.filter(isClientError)).toEqual([])
})
