import { expect, test } from 'vitest'
import { renderChart, type Chart } from '../../../src/tools/report/chart.ts'

const axis = { label: 'x', unit: '' }
const lines: Chart = {
  title: 'Rate "<b>',
  kind: 'lines',
  x: { ...axis, isLog: true },
  y: { label: 'rate', unit: '/s' },
  series: [
    {
      name: 'a & <b>',
      points: [
        [1, 10],
        [1_000, 90],
      ],
    },
  ],
  bar: { value: 95, text: 'target' },
}
const bars: Chart = {
  title: 'Modes',
  kind: 'bars',
  categories: ['sync', 'async'],
  x: axis,
  y: axis,
  series: [
    {
      name: '',
      points: [
        [0, 50],
        [1, 20_000],
      ],
      ranges: [[0, 40, 90]],
    },
  ],
}

test('a line chart shows units, series names and the reference line, and escapes text', () => {
  const svg = renderChart(lines)
  for (const text of ['rate (/s)', 'Rate &quot;', 'a &amp; &lt;b&gt;: 90 /s', 'target']) expect(svg).toContain(text)
  expect(svg).not.toContain('NaN')
})

test.each([false, true])('a bar chart has labeled bars and an error bar per range (log scale: %s)', (isLog) => {
  const svg = renderChart({ ...bars, y: { ...axis, isLog } })
  expect(svg.match(/<rect/g)).toHaveLength(2)
  expect(/aria-label="rule".*?<\/g>/.exec(svg)?.[0].match(/<line/g)).toHaveLength(1)
  expect(svg).toContain('>50<')
  expect(svg).toContain('<title>async: 20,000</title>')
  expect(svg).not.toContain('NaN')
})

test('an integer axis has no fractional tick labels', () => {
  const svg = renderChart({ ...bars, y: { ...axis, isInteger: true }, series: [{ name: '', points: [[0, 2]] }] })
  expect(svg).toContain('>1<')
  expect(svg).not.toMatch(/>\d\.\d</)
})

test('a chart without data renders as an empty string', () => {
  expect(renderChart({ ...lines, series: [] })).toBe('')
})
