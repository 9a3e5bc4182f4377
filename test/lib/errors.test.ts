import { expect, test } from 'vitest'
import { assert } from '../../src/lib/assert.ts'
import { errorCode, errorMessage, formatErrorForLog, withoutStack } from '../../src/lib/errors.ts'

function thrownBy(work: () => unknown): unknown {
  try {
    work()
  } catch (error) {
    return error
  }
  return undefined
}

test('logs a stack trace only for unexpected errors', () => {
  expect(formatErrorForLog(new TypeError('invalid length'))).toMatch(/^TypeError: invalid length\n +at /)
  expect(formatErrorForLog(thrownBy(() => assert(false, 'broken')))).toMatch(/^AssertionError: broken\n +at /)
  expect(formatErrorForLog(thrownBy(() => Buffer.alloc(-1)))).toMatch(/\n +at /)
  expect(formatErrorForLog(Object.assign(new Error('no space left'), { code: 'ENOSPC' }))).toBe('no space left')
  expect(formatErrorForLog('gone')).toBe('gone')
})

test('withoutStack omits the stack and restores the limit', () => {
  expect(withoutStack(() => new Error('busy')).stack).toBe('Error: busy')
  expect(new Error('other').stack).toContain('errors.test.ts')
})

test('reports the first failure if a disposal fails too', () => {
  const first = Object.assign(new Error('no space'), { code: 'ENOSPC' })
  const thrown = new SuppressedError(new Error('cannot close'), first)
  expect([errorCode(thrown), errorMessage(thrown)]).toEqual(['ENOSPC', 'no space'])
})
