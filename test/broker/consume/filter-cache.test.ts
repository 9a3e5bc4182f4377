import { describe, expect, test } from 'vitest'
import { FilterCache } from '../../../src/broker/consume/filter-cache.ts'

describe('the filters that requests carry', () => {
  test('one that comes again is not read again', () => {
    const { compile } = new FilterCache()
    const first = compile('SQL92', 'a > 1')
    expect(compile('SQL92', 'a > 2')).not.toBe(first)
    expect(compile('SQL92', 'a > 1')).toBe(first)
  })

  test('what cannot be read is refused each time, and so is a known expression of another type', () => {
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
    ['many short ones', 2_048, ''],
    ['a few long ones', 33, 'x'.repeat(16_000)],
  ])('%s make it forget, and it goes on keeping what comes then', (_, count, filling) => {
    const { compile } = new FilterCache()
    const first = compile('SQL92', 'a > 1')
    for (let n = 0; n < count; n++) compile('SQL92', `b = '${filling}${n}'`)
    const again = compile('SQL92', 'a > 1')
    expect(again).not.toBe(first)
    compile('SQL92', 'a > 2')
    expect(compile('SQL92', 'a > 1')).toBe(again)
  })
})
