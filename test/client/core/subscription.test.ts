import { expect, test } from 'vitest'
import { subscriptionOf, tag } from '../../../src/client/core/subscription.ts'

test.each([['a | b'], ['*'], [' '], [['a', 'b']]])('tag(%j) names no tag, and says so', (given) => {
  expect(() => Reflect.apply(tag, undefined, [given])).toThrow(`${JSON.stringify(given)} is no tag`)
})

test('a filter with a single bar names no tag, and says how several are joined', () => {
  expect(() => subscriptionOf('T', 'created|paid', 0)).toThrow('several are joined by ||')
  expect(subscriptionOf('T', 'created||paid', 0).tagsSet).toEqual(['created', 'paid'])
})
