import { expect, test } from 'vitest'
import { formatNumber, markdownTable, spreadText } from '../../../src/tools/report/text.ts'

test.each([
  [81_234.4, '81,234'],
  [0.6157, '0.62'],
  [12.34, '12.3'],
  [123.4, '123'],
  [20, '20'],
  [0, '0'],
])('formats %d as %s', (value, text) => {
  expect(formatNumber(value)).toBe(text)
})

test('shows a range only for multiple samples', () => {
  expect(spreadText({ values: [80_000, 70_000, 90_000], unit: '/s' })).toBe('80,000 (70,000–90,000) /s')
  expect(spreadText({ values: [3], unit: '' })).toBe('3')
})

test('escapes pipes in Markdown table cells', () => {
  expect(
    markdownTable([
      ['a', 'b'],
      ['x|y', '1'],
    ]),
  ).toBe('| a | b |\n| - | - |\n| x\\|y | 1 |')
})
