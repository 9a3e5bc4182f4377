import { expect, test, vi } from 'vitest'
import { rememberLast } from '../../src/lib/remember-last.ts'

test('computes again only if an argument differs from that of the last call', () => {
  const join = vi.fn((a: string, b: string, c: number) => `${a}${b}${c}`)
  const remembered = rememberLast(join)
  const results = [
    remembered('a', 'b', 0),
    remembered('a', 'b', 0),
    remembered('a', 'b', 1),
    remembered('a', 'x', 1),
    remembered('y', 'x', 1),
  ]
  expect(results).toEqual(['ab0', 'ab0', 'ab1', 'ax1', 'yx1'])
  expect(join).toHaveBeenCalledTimes(4)
})
