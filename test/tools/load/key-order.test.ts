import { expect, test } from 'vitest'
import { KeyOrder } from '../../../src/tools/load/key-order.ts'

test('finds a required predecessor with the same key that was not received', () => {
  const order = new KeyOrder()
  for (const id of ['a1', 'a2', 'a3']) order.sent('a', id)
  order.sent('b', 'b1')
  order.had('a1')
  expect(order.passedOver('a2', () => true)).toBeUndefined()
  expect(order.passedOver('b1', () => true)).toBeUndefined()
  expect(order.passedOver('a3', () => true)).toBe('a2')
  expect(order.passedOver('a3', (id) => id !== 'a2')).toBeUndefined()
  order.had('a2')
  expect(order.passedOver('a3', () => true)).toBeUndefined()
})
