import { describe, expect, test } from 'vitest'
import { FilterCache } from '../../../../src/broker/messaging/consume/filter-cache.ts'

describe('FilterCache', () => {
  test('compiles a repeated expression only once', () => {
    const { compile } = new FilterCache()
    const first = compile('SQL92', 'a > 1')
    expect(compile('SQL92', 'a > 2')).not.toBe(first)
    expect(compile('SQL92', 'a > 1')).toBe(first)
  })

  test('always rejects an invalid expression, and a cached expression with an unsupported type', () => {
    const { compile } = new FilterCache()
    compile('SQL92', 'a > 1')
    for (let time = 0; time < 2; time++) {
      expect(() => compile('SQL92', 'a >')).toThrow(expect.objectContaining({ code: 'FILTER_SYNTAX' }))
      expect(() => compile('XPATH', 'a > 1')).toThrow(
        expect.objectContaining({ code: 'BROKER_SUBSCRIPTION_UNREADABLE' }),
      )
    }
  })

  test.each([
    ['many short filters', 2_048, ''],
    ['a few long filters', 33, 'x'.repeat(16_000)],
  ])('is cleared by %s and keeps caching afterwards', (_, count, filling) => {
    const { compile } = new FilterCache()
    const first = compile('SQL92', 'a > 1')
    for (let n = 0; n < count; n++) compile('SQL92', `b = '${filling}${n}'`)
    const again = compile('SQL92', 'a > 1')
    expect(again).not.toBe(first)
    compile('SQL92', 'a > 2')
    expect(compile('SQL92', 'a > 1')).toBe(again)
  })
})
