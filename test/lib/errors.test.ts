import { expect, test } from 'vitest'
import { assert } from '../../src/lib/assert.ts'
import { faultText, withoutStack } from '../../src/lib/errors.ts'

function thrownBy(work: () => unknown): unknown {
  try {
    work()
  } catch (error) {
    return error
  }
  return undefined
}

test('a fault that nobody foresaw is told with where it came from, any other as it says itself', () => {
  expect(faultText(new TypeError('it has no length'))).toMatch(/^TypeError: it has no length\n +at /)
  expect(faultText(thrownBy(() => assert(false, 'broken')))).toMatch(/^AssertionError: broken\n +at /)
  expect(faultText(thrownBy(() => Buffer.alloc(-1)))).toMatch(/\n +at /)
  expect(faultText(Object.assign(new Error('no room'), { code: 'ENOSPC' }))).toBe('no room')
  expect(faultText('gone')).toBe('gone')
})

test('an error without a stack names no call, and the next one does again', () => {
  expect(withoutStack(() => new Error('busy')).stack).toBe('Error: busy')
  expect(new Error('other').stack).toContain('errors.test.ts')
})
