/** Measures a group's maximum throughput, its latency at a fixed rate, and the bytes it writes. */
import { Producer } from '../../client/index.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { SendLoad } from '../load/send-load.ts'
import { ABANDON_SENDS_MS, type Group } from './group.ts'
import { LOAD, type Parameters } from './plan.ts'
import type { LoadStats, SpeedResult, WarmUp } from './results.ts'

export interface SpeedDeps {
  readonly clock: Clock
  readonly group: Group
  readonly parameters: Pick<Parameters, 'seconds' | 'ratePerSecond'>
  /** Reports the current activity. */
  readonly print: (text: string) => void
}

/**
 * Each measurement is split into intervals, whose median is the result of the round, so that one stall does not decide
 * it.
 */
const INTERVALS = 4
const STALL_SECONDS = 60

/**
 * A warm-up ends when none of its `recent` intervals beats all earlier ones by `gain`. An interval lasts a second at
 * most.
 */
const WARM_UP = { minIntervals: 4, maxIntervals: 12, recent: 2, gain: 1.1 }

export async function measureSpeed(deps: SpeedDeps): Promise<Omit<SpeedResult, 'kind' | 'round' | 'setup'>> {
  const { clock, group, parameters, print: reportActivity } = deps
  const options = { ...group.access, group: 'compare', maxInFlight: LOAD.inFlight, compressOverBytes: Infinity, clock }
  const producers = Array.from({ length: LOAD.producers }, () => new Producer(options))
  try {
    await Promise.all(producers.map((producer) => producer.start()))
    reportActivity('maximum rate')
    const saturated = await measure(deps, producers, undefined)
    reportActivity(`${parameters.ratePerSecond.toLocaleString('en-US')} messages/s`)
    const paced = await measure(deps, producers, parameters.ratePerSecond)
    return {
      saturated: saturated.intervals,
      paced: paced.intervals,
      warmUp: { saturated: saturated.warmUp, paced: paced.warmUp },
      bytesFrom: (await group.bytesWritten()).from,
    }
  } finally {
    await Promise.race([Promise.allSettled(producers.map((one) => one.close())), sleep(clock, ABANDON_SENDS_MS)])
  }
}

/**
 * Runs intervals until their `score`, of which more is better, stops improving. New processes need seconds to compile
 * their hot code, and a group needs time to flush and replicate what an earlier load has left, so no fixed time would
 * suit every machine.
 */
export async function warmUp(next: () => Promise<LoadStats>, score: (stats: LoadStats) => number): Promise<WarmUp> {
  const { minIntervals, maxIntervals, recent, gain } = WARM_UP
  const intervals: LoadStats[] = []
  while (intervals.length < maxIntervals) {
    intervals.push(await next())
    const scores = intervals.map(score)
    const isImproving = Math.max(...scores.slice(-recent)) > gain * Math.max(...scores.slice(0, -recent))
    if (intervals.length >= minIntervals && !isImproving) return { intervals, isWarm: true }
  }
  return { intervals, isWarm: false }
}

async function measure(
  { clock, group, parameters }: SpeedDeps,
  producers: readonly Producer[],
  ratePerSecond: number | undefined,
): Promise<{ readonly warmUp: WarmUp; readonly intervals: readonly LoadStats[] }> {
  const ms = parameters.seconds * 1_000
  const message = { topic: group.topic, body: Buffer.alloc(LOAD.bodyBytes, 0x61) }
  const load = new SendLoad({ clock, producers, inFlight: LOAD.inFlight, ratePerSecond, message: () => message })

  async function interval(lengthMs: number): Promise<LoadStats> {
    const before = await group.bytesWritten()
    load.resetStats()
    // An interval without an acknowledgement would report a latency of zero.
    do await sleep(clock, lengthMs, group.signal)
    while (load.report().acknowledged === 0 && load.report().seconds < STALL_SECONDS)
    const { seconds, acknowledged, failed, indeterminate, latencyMs, errors } = load.report()
    if (acknowledged === 0) {
      throw new Error(`no send was acknowledged for ${STALL_SECONDS} s; errors: ${JSON.stringify(errors)}`)
    }
    const { p50: p50Ms, p99: p99Ms, p999: p999Ms, max: maxMs } = latencyMs
    const bytesWritten = (await group.bytesWritten()).bytes - before.bytes
    return { seconds, acknowledged, failed: failed + indeterminate, p50Ms, p99Ms, p999Ms, maxMs, bytesWritten }
  }

  try {
    const warmed = await warmUp(
      () => interval(Math.min(1_000, ms / 2)),
      ({ acknowledged, seconds, p50Ms }) => (ratePerSecond === undefined ? acknowledged / seconds : 1 / p50Ms),
    )
    const intervals: LoadStats[] = []
    while (intervals.length < INTERVALS) intervals.push(await interval(ms / INTERVALS))
    await load.stop()
    return { warmUp: warmed, intervals }
  } finally {
    void load.stop()
  }
}
