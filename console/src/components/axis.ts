/** The value axis of a chart. All of its ticks are round, distinct and in the same unit. */

interface Unit {
  readonly size: number
  readonly suffix: string
}

const powers = (base: number, ...suffixes: string[]): Unit[] =>
  suffixes.map((suffix, power) => ({ size: base ** power, suffix }))

const UNITS = {
  count: powers(1_000, '', 'K', 'M', 'B', 'T'),
  bytes: powers(1_024, ' B', ' KiB', ' MiB', ' GiB', ' TiB'),
  duration: [
    { size: 1, suffix: ' ms' },
    { size: 1_000, suffix: ' s' },
    { size: 60_000, suffix: ' min' },
    { size: 3_600_000, suffix: ' h' },
    { size: 86_400_000, suffix: ' d' },
  ],
  ratio: [{ size: 0.01, suffix: '%' }],
}

export type Quantity = keyof typeof UNITS

const INTERVALS_MAX = 5

/** Ticks from zero that cover `max`. They are whole numbers of the largest unit that `max` has at least two of. */
export function valueAxis(quantity: Quantity, max: number): { ticks: number[]; label: (value: number) => string } {
  const units = UNITS[quantity]
  const { size, suffix } = units.findLast((unit) => max >= 2 * unit.size) ?? units[0] ?? { size: 1, suffix: '' }
  const top = Math.max(1, max / size)
  const least = Math.max(1, top / INTERVALS_MAX)
  const magnitude = 10 ** Math.floor(Math.log10(least))
  const decimal = magnitude * ([1, 2, 5].find((one) => one * magnitude >= least) ?? 10)
  const step = quantity === 'bytes' ? 2 ** Math.ceil(Math.log2(least)) : decimal
  return {
    ticks: Array.from({ length: Math.ceil(top / step) + 1 }, (_, at) => at * step * size),
    label: (value) => (value === 0 && quantity === 'count' ? '0' : `${Math.round(value / size)}${suffix}`),
  }
}
