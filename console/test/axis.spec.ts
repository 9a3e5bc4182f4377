import { expect, test } from '@playwright/test'
import { valueAxis } from '../src/components/axis.ts'

test('an axis covers its values with distinct ticks in one unit', () => {
  const { ticks, label } = valueAxis('duration', 190_000)
  expect(ticks.map(label)).toEqual(['0 min', '1 min', '2 min', '3 min', '4 min'])
  for (const quantity of ['count', 'bytes', 'duration', 'ratio'] as const) {
    for (let max = 1; max < 1e11; max *= 1.37) {
      const axis = valueAxis(quantity, max)
      const labels = axis.ticks.map(axis.label)
      expect(new Set(labels).size, labels.join()).toBe(labels.length)
      expect(new Set(labels.slice(1).map((one) => one.replace(/\d+/, ''))).size).toBe(1)
      expect(axis.ticks.at(-1)).toBeGreaterThanOrEqual(max)
    }
  }
})
