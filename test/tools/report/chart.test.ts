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
  expect(svg.match(/<polyline/g)).toHaveLength(1)
  expect(svg).toContain('>50<')
  expect(svg).toContain('<title>async: 20,000</title>')
  expect(svg).not.toContain('NaN')
})

test('an integer axis has no fractional tick labels', () => {
  const svg = renderChart({ ...bars, y: { ...axis, isInteger: true }, series: [{ name: '', points: [[0, 2]] }] })
  expect(svg).toContain('>1<')
  expect(svg).not.toMatch(/>\d\.\d</)
})

test.each([
  ['a single point at zero', false, [0]],
  ['a single point on a log scale', true, [8]],
  ['negative values', false, [-0.5, 3]],
  ['tiny values', false, [0.0001, 0.0007]],
  ['many decades', true, [0.01, 1e12]],
  ['values that a log scale cannot show', true, [-1, 0, 5, 50]],
  ['values that are not finite', false, [Number.NaN, 1, Number.POSITIVE_INFINITY]],
])('a line chart keeps its points inside the plotting area: %s', (_, isLog, values) => {
  const series = [{ name: '', points: values.map((value) => [value, value] as const) }]
  const svg = renderChart({ title: '', kind: 'lines', x: { ...axis, isLog }, y: { ...axis, isLog }, series })
  const dots = [...svg.matchAll(/cx="(.+?)" cy="(.+?)"/g)].map(([, x, y]) => [Number(x), Number(y)] as const)
  expect(dots).toHaveLength(values.filter((value) => Number.isFinite(value) && (!isLog || value > 0)).length)
  expect(dots.filter(([x, y]) => !(x >= 60 && x <= 500 && y >= 20 && y <= 256))).toEqual([])
  expect(svg).not.toMatch(/NaN|Infinity/)
})

test('the heights of bars are proportional to their values', () => {
  const [small, large] = [...renderChart(bars).matchAll(/<rect[^>]* height="(.+?)"/g)].map(([, height]) => height)
  expect(Number(large) / Number(small)).toBeCloseTo(20_000 / 50, -1)
})

test('a chart without data renders as an empty string', () => {
  expect(renderChart({ ...lines, series: [] })).toBe('')
})
