import { Area, AreaChart, CartesianGrid, ReferenceArea, ReferenceLine, Tooltip, XAxis, YAxis } from 'recharts'
import { bytes, clock, compact, duration, percent } from '../format.ts'
import { type Quantity, valueAxis } from './axis.ts'

export interface PlotProps {
  readonly points: readonly { readonly atMs: number }[]
  readonly lines: readonly { readonly key: string; readonly label: string; readonly color: string }[]
  readonly fromMs: number
  readonly toMs: number
  readonly quantity: Quantity
  /** The axis reaches at least this value, so that an idle chart has a sensible scale. */
  readonly minTop: number
  /** Events, drawn as vertical lines. One with `untilMs` also shades its duration. */
  readonly marks: readonly { readonly atMs: number; readonly untilMs?: number; readonly label?: string }[]
}

const AXIS = { tickLine: false, axisLine: false, tick: { fill: 'var(--muted)', fontSize: 11 } }
const MARK = 'var(--bad)'
const FORMATS = { count: compact, bytes, duration, ratio: percent }

/** Ticks at round times, so that they scroll with the data. */
function timeTicks(fromMs: number, toMs: number): number[] {
  const minSeconds = (toMs - fromMs) / 5_000
  const seconds = [5, 15, 30, 60, 180, 600, 1_800].find((step) => step >= minSeconds)
  const stepMs = 1_000 * (seconds ?? Math.ceil(minSeconds / 3_600) * 3_600)
  const ticks = []
  for (let atMs = Math.ceil(fromMs / stepMs) * stepMs; atMs <= toMs; atMs += stepMs) ticks.push(atMs)
  return ticks
}

export default function Plot({ points, lines, fromMs, toMs, quantity, minTop, marks }: PlotProps) {
  const shown = points.filter(({ atMs }) => atMs >= fromMs)
  const has = (index: number, key: string): boolean => typeof Reflect.get(shown[index] ?? {}, key) === 'number'
  const values = shown.flatMap((point) => lines.map(({ key }) => Number(Reflect.get(point, key)) || 0))
  const { ticks, label: tickLabel } = valueAxis(quantity, Math.max(minTop, ...values))
  const recent = marks.filter(({ atMs, untilMs = atMs }) => untilMs >= fromMs)
  return (
    <AreaChart responsive width="100%" height="100%" data={shown} margin={{ top: 8, right: 26, bottom: 0, left: 0 }}>
      <CartesianGrid vertical={false} stroke="var(--line)" />
      <XAxis
        {...AXIS}
        dataKey="atMs"
        type="number"
        allowDataOverflow
        domain={[fromMs, toMs]}
        ticks={timeTicks(fromMs, toMs)}
        tickFormatter={clock}
      />
      <YAxis
        {...AXIS}
        allowDataOverflow
        width={62}
        domain={[0, ticks.at(-1) ?? minTop]}
        ticks={ticks}
        interval={0}
        tickFormatter={tickLabel}
      />
      <Tooltip
        isAnimationActive={false}
        cursor={{ stroke: 'var(--muted)' }}
        contentStyle={{ background: 'var(--surface)', border: '1px solid var(--line)', borderRadius: 8, fontSize: 12 }}
        labelFormatter={(atMs) => clock(Number(atMs))}
        formatter={(value) => FORMATS[quantity](Number(value))}
      />
      {recent.map(
        ({ atMs, untilMs }) =>
          untilMs !== undefined && (
            <ReferenceArea
              key={atMs}
              x1={Math.max(atMs, fromMs)}
              x2={Math.min(untilMs, toMs)}
              fill={MARK}
              fillOpacity={0.07}
            />
          ),
      )}
      {lines.map(({ key, label, color }) => (
        <Area
          key={key}
          dataKey={key}
          name={label}
          stroke={color}
          strokeWidth={1.75}
          fill={color}
          fillOpacity={0.08}
          // A value between two gaps has no line, so it needs a dot.
          dot={({ index, cx, cy }) =>
            has(index, key) &&
            !has(index - 1, key) &&
            !has(index + 1, key) && <circle key={index} cx={cx} cy={cy} r={2} fill={color} />
          }
          isAnimationActive={false}
        />
      ))}
      {recent.map(({ atMs, label = '' }, at) => (
        <ReferenceLine
          key={atMs}
          x={atMs}
          stroke={MARK}
          strokeDasharray="3 3"
          label={{
            value: label,
            // A label near the start would be cut off on the left of its line.
            position: atMs - fromMs < (toMs - fromMs) / 3 ? 'insideTopLeft' : 'insideTopRight',
            // Neighbors alternate between two lines, so that their labels do not overlap.
            dy: (at % 2) * 13,
            fill: MARK,
            fontSize: 11,
          }}
        />
      ))}
    </AreaChart>
  )
}
