/**
 * Goodput against offered load: the sends that are acknowledged within the client's timeout, below and above capacity.
 */
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import { withCpuLimit } from '../cpu-limit.ts'
import type { Settings } from '../options.ts'
import { countOf, failureList, sumOf } from './failures.ts'
import type { Window } from './generator.ts'
import type { Session } from './measure.ts'
import type { Row } from './systems.ts'
import { sizeText } from './tables.ts'

/** Per broker. The load generator needs about one core to offer five times what such a group can take. */
export const LIMIT = { cores: 0.2, periodMs: 100 }

const CAPACITY_SETTLE_SECONDS = 3
/**
 * Multiples of the capacity. An overload and the recovery from it settle for as long as the slowest client retries a
 * send.
 */
const STEPS = [
  { title: '0.5 ×', factor: 0.5, settleSeconds: 2 },
  { title: '1 ×', factor: 1, settleSeconds: 2 },
  { title: '2 ×', factor: 2, settleSeconds: 10 },
  { title: '5 ×', factor: 5, settleSeconds: 10 },
  { title: '0.5 × again', factor: 0.5, settleSeconds: 10 },
]

export interface Curve {
  readonly title: string
  readonly bodyBytes: number
  /** The first step is the closed loop that measures the capacity. */
  readonly steps: readonly (Window & { readonly title: string })[]
}

const windowSecondsOf = ({ seconds }: Settings): number => 2 * seconds

export const goodputOf = ({ acknowledged, seconds }: Window): number => acknowledged / seconds

/** The load continues afterwards. */
export async function measureGoodput(session: Session, row: Row, settings: Settings): Promise<Curve> {
  const { warmUpFactor, sizes } = settings
  const bodyBytes = Math.max(...sizes)
  const offer = (rate: number, settleSeconds: number): Promise<Window> =>
    session.offer(bodyBytes, rate, 1_000 * settleSeconds * warmUpFactor, 1_000 * windowSecondsOf(settings))
  await session.warmUp(bodyBytes, row.warmSeconds * warmUpFactor, row.warmSeconds * warmUpFactor)
  // A consumer that is still catching up would take its CPU time from the sends.
  await session.open()
  const steps = await withCpuLimit(session.pids, LIMIT, async () => {
    const capacity = await offer(0, CAPACITY_SETTLE_SECONDS)
    await session.stop()
    const windows = [{ title: 'Closed loop', ...capacity }]
    for (const { title, factor, settleSeconds } of capacity.acknowledged === 0 ? [] : STEPS) {
      // An open loop can exceed the closed one, because more sends in flight make larger batches.
      const peak = Math.max(...windows.map(goodputOf))
      windows.push({ title, ...(await offer(Math.ceil(factor * peak), settleSeconds)) })
    }
    return windows
  })
  return { title: row.title, bodyBytes, steps }
}

export function goodputTable(curves: readonly Curve[]): string {
  const rows = curves.flatMap(({ title, steps }) => {
    const peak = Math.max(1, ...steps.map(goodputOf))
    return steps.map((step, at) => {
      const rate = (count: number): string => formatNumber(Math.round(count / step.seconds))
      const failures = [countOf(step.failures, 'refused'), countOf(step.failures, 'unknown')]
      const goodput = [rate(step.acknowledged), String(Math.round((100 * goodputOf(step)) / peak))]
      return [
        at === 0 ? title : '',
        step.title,
        rate(step.started),
        ...goodput,
        ...failures.map(rate),
        rate(step.delivered),
      ]
    })
  })
  const heads = [
    'System',
    'Load',
    'Offered/s',
    'Goodput/s',
    '% of the peak',
    'Refused/s',
    'Unknown outcome/s',
    'Delivered/s',
  ]
  return [
    `**${sizeText(curves[0]?.bodyBytes ?? 0)}, one message per request, ${LIMIT.cores} cores per broker:**`,
    markdownTable([heads, ...rows]),
    ...failureList(curves.map(({ title, steps }) => [title, sumOf(steps.map(({ failures }) => failures))])),
  ].join('\n\n')
}
