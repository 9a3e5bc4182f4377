/** Type assertions for snapshot rows and the results of changes. The broker wrote them, so a wrong shape is a bug. */
import { assert } from '../../../lib/assert.ts'

export function listOf(value: unknown): readonly unknown[] {
  assert(isList(value), 'expected a list')
  return value
}

export function numbersOf(value: unknown): readonly number[] {
  assert(isNumbers(value), 'expected a list of numbers')
  return value
}

function isList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value)
}

export function isNumbers(value: unknown): value is readonly number[] {
  return isList(value) && value.every((item) => typeof item === 'number')
}
