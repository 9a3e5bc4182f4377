import { expect, test } from 'vitest'
import { assert } from '../../src/lib/assert.ts'

test('interpolates values into the failure message', () => {
  expect(() => assert(false, 'entry % follows %', 7, 5)).toThrow('entry 7 follows 5')
})
