import { expect, test } from 'vitest'
import {
  type SentMessage,
  storedFault,
  type StoredFault,
  type StoredOnceDeps,
} from '../../../src/tools/load/stored-once.ts'

const sent = new Map<string, SentMessage>([
  ['a', { isLasting: true, mayBeDuplicate: false }],
  ['b', { isLasting: true, mayBeDuplicate: true }],
  ['c', { isLasting: false, mayBeDuplicate: true }],
])

function fault(times: Readonly<Record<string, number>>, but: Partial<StoredOnceDeps> = {}): StoredFault | undefined {
  const found = new Map(Object.entries(times))
  return storedFault({ times: found, sent, isWanted: () => true, isOptional: () => false, ...but })
}

test('an acknowledged message must be stored, and only once unless a response was lost', () => {
  expect(fault({ a: 1, b: 2 })).toBeUndefined()
  expect(fault({ a: 1, b: 1, c: 2 })).toBeUndefined()
  expect(fault({ b: 1 })).toEqual({ rule: 'loss', text: 'no a' })
  expect(fault({ a: 2, b: 1 })).toEqual({ rule: 'twice', text: 'a 2 times' })
})

test('an unexpected message must be absent, and an optional one may be missing', () => {
  expect(fault({ a: 1, b: 1 }, { isWanted: (id) => id !== 'b' })).toEqual({ rule: 'unwanted', text: 'b' })
  expect(fault({ b: 1 }, { isWanted: (id) => id !== 'a' })).toBeUndefined()
  expect(fault({ b: 1 }, { isOptional: (id) => id === 'a' })).toBeUndefined()
})
