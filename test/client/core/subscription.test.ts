import { expect, test } from 'vitest'
import { subscriptionOf, tag } from '../../../src/client/core/subscription.ts'

test.each([['a | b'], ['*'], [' '], [['a', 'b']]])('rejects tag(%j)', (input) => {
  expect(() => Reflect.apply(tag, undefined, [input])).toThrow(`invalid tag ${JSON.stringify(input)}`)
})

test('rejects a single | and suggests ||', () => {
  expect(() => subscriptionOf('T', 'created|paid', 0)).toThrow('separate tags with ||')
  expect(subscriptionOf('T', 'created||paid', 0).tagsSet).toEqual(['created', 'paid'])
})
