import { expect, test } from 'vitest'
import { formatTable } from '../../src/cli/support/client-io.ts'

test('aligns columns by display width and right-aligns numbers', () => {
  const rows = [
    ['订单', 7, 'a'],
    ['orders', 1234, 'b'],
  ]
  expect(formatTable(['key', 'lag', 'tag'], rows)).toBe('key      lag  tag\n订单       7  a\norders  1234  b\n')
})

test('formats more rows than fit in an argument list', () => {
  const rows = Array.from({ length: 200_000 }, (_, index) => [index])
  expect(formatTable(['n'], rows).split('\n')).toHaveLength(200_002)
})
