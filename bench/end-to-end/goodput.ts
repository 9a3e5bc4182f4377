/**
 * Goodput against offered load: the sends that are acknowledged within the client's timeout, below and above capacity.
 */
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import { withCpuLimit } from '../cpu-limit.ts'
import type { Settings } from '../options.ts'
import { type Bystanding, startBystander } from './bystander.ts'
import { countOf, failureList, sumOf } from './failures.ts'
import type { Window } from './generator.ts'
import type { Session } from './measure.ts'
import type { Row } from './systems.ts'
import { sizeText } from './tables.ts'

/** The load generator needs about one core to offer five times what such a group can take. */
export const LIMIT = { cores: 0.1, periodMs: 100, isPerThread: true }

const CAPACITY_SETTLE_SECONDS = 3
/** Multiples of the capacity. An overload settles for as long as the slowest client retries a send. */
const STEPS = [
  { title: '0.5 ×', factor: 0.5, settleSeconds: 2 },
  { title: '1 ×', factor: 1, settleSeconds: 2 },
  { title: '2 ×', factor: 2, settleSeconds: 10 },
]
const OVERLOAD = { title: '5 ×', factor: 5, settleSeconds: 10 }
const RECOVERY = { title: '0.5 × again', factor: 0.5, seconds: 10 }

/** What happened beside and after the highest load. */
export interface Overload extends Bystanding {
  readonly goodput: number
  /** The end of the last second in which a send failed, or too few were acknowledged. */
  readonly recoverySeconds: number
}

export interface Curve {
  readonly title: string
  readonly bodyBytes: number
  /** The first step is the closed loop that measures the capacity. */
  readonly steps: readonly (Window & { readonly title: string })[]
  readonly overload?: Overload
}

export const goodputOf = ({ acknowledged, seconds }: Window): number => acknowledged / seconds

/** An open loop can exceed the closed one, because more sends in flight make larger batches. */
const peakOf = (steps: readonly Window[]): number => Math.max(1, ...steps.map(goodputOf))

/** The load continues afterwards. */
export async function measureGoodput(session: Session, row: Row, settings: Settings): Promise<Curve> {
  const { warmUpFactor, sizes, seconds } = settings
  const bodyBytes = Math.max(...sizes)
  const offer = (rate: number, settleSeconds: number): Promise<Window> =>
    session.offer(bodyBytes, Math.ceil(rate), 1_000 * settleSeconds * warmUpFactor, 2_000 * seconds)
  await session.warmUp(bodyBytes, row.warmSeconds * warmUpFactor, row.warmSeconds * warmUpFactor)
  // A consumer that is still catching up would take its CPU time from the sends.
  await session.open()
  using bystander = await startBystander(session.running, bodyBytes)
  return await withCpuLimit(session.running.pids, LIMIT, async () => {
    const steps = [{ title: 'Closed loop', ...(await offer(0, CAPACITY_SETTLE_SECONDS)) }]
    const curve = { title: row.title, bodyBytes, steps }
    await session.stop()
    if (steps[0]?.acknowledged === 0) return curve
    for (const { title, factor, settleSeconds } of STEPS) {
      steps.push({ title, ...(await offer(factor * peakOf(steps), settleSeconds)) })
    }
    const peak = peakOf(steps)
    const [flood, beside] = await bystander.during(() => offer(OVERLOAD.factor * peak, OVERLOAD.settleSeconds))
    const rate = Math.ceil(RECOVERY.factor * peak)
    const after = [await session.offer(bodyBytes, rate, 0, 1_000)]
    while (after.length < RECOVERY.seconds) after.push(await session.watch(1_000))
    steps.push(
      { title: OVERLOAD.title, ...flood },
      ...after.slice(-1).map((one) => ({ title: RECOVERY.title, ...one })),
    )
    const recoverySeconds =
      1 + after.findLastIndex((one) => Object.keys(one.failures).length > 0 || goodputOf(one) < 0.8 * rate)
    return { ...curve, overload: { ...beside, goodput: goodputOf(flood), recoverySeconds } }
  })
}

const judged = (text: string, isMet: boolean): string => (isMet ? text : `${text}: MISSED`)

function requirementsTable(curves: readonly Curve[]): string[] {
  const rows = curves.flatMap(({ title, steps, overload }) => {
    if (overload === undefined) return []
    const { goodput, leaders, sent, acknowledged, slowestMs, recoverySeconds } = overload
    const percent = Math.floor((100 * goodput) / peakOf(steps))
    const recovery = recoverySeconds < RECOVERY.seconds ? `${recoverySeconds} s` : `over ${RECOVERY.seconds - 1} s`
    return [
      [
        title,
        judged(`${percent}%`, percent >= 50),
        judged(leaders === 1 ? 'stayed' : 'changed', leaders === 1),
        judged(`${acknowledged} of ${sent}, within ${Math.ceil(slowestMs)} ms`, acknowledged === sent),
        judged(recovery, recoverySeconds <= 5),
      ],
    ]
  })
  const heads = ['At 5 ×', 'Goodput (half of the peak)', 'Leader', 'Sends of a modest client', 'Recovery (5 s)']
  return rows.length === 0 ? [] : [markdownTable([heads, ...rows])]
}

export function goodputTable(curves: readonly Curve[]): string {
  const rows = curves.flatMap(({ title, steps }) => {
    const peak = peakOf(steps)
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
    `**${sizeText(curves[0]?.bodyBytes ?? 0)}, one message per request, ${LIMIT.cores} cores per thread:**`,
    markdownTable([heads, ...rows]),
    ...requirementsTable(curves),
    ...failureList(curves.map(({ title, steps }) => [title, sumOf(steps.map(({ failures }) => failures))])),
  ].join('\n\n')
}
