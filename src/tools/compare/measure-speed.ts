/** Measures a group's maximum throughput, its latency at a fixed rate, and the bytes it writes. */
import { Admin, Producer } from '../../client/index.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { SendLoad } from '../load/send-load.ts'
import type { Group } from './group.ts'
import { LOAD, type Parameters } from './plan.ts'
import type { LoadStats, SpeedResult } from './results.ts'

export interface SpeedDeps {
  readonly clock: Clock
  readonly group: Group
  readonly parameters: Pick<Parameters, 'seconds' | 'ratePerSecond'>
  readonly signal: AbortSignal
  /** Reports the current activity. */
  readonly print: (text: string) => void
}

const TOPIC = 'compare'
/** Warm-up time as a fraction of the measurement time. */
const WARM_UP_FRACTION = 0.4
/** Each measurement is split into intervals, so that even a single round shows its noise. */
const INTERVALS = 4
const STALL_SECONDS = 60

export async function measureSpeed(deps: SpeedDeps): Promise<Pick<SpeedResult, 'saturated' | 'paced' | 'bytesFrom'>> {
  const { clock, group, parameters, print: reportActivity } = deps
  const { namesrv } = group
  const admin = new Admin({ namesrv, clock })
  await admin.createTopic({ topic: TOPIC, queues: 4 }).finally(() => admin.close())
  const producers = Array.from(
    { length: LOAD.producers },
    () => new Producer({ namesrv, group: 'compare', maxInFlight: LOAD.inFlight, compressOverBytes: Infinity, clock }),
  )
  try {
    await Promise.all(producers.map((producer) => producer.start()))
    reportActivity('maximum rate')
    const saturated = await measure(deps, producers, undefined)
    reportActivity(`${parameters.ratePerSecond.toLocaleString('en-US')} messages/s`)
    const paced = await measure(deps, producers, parameters.ratePerSecond)
    return { saturated, paced, bytesFrom: (await group.bytesWritten()).from }
  } finally {
    const closed = Promise.all(producers.map((producer) => producer.close()))
    // After an interrupt, do not wait for responses from stopped nodes.
    if (deps.signal.aborted) closed.catch(() => undefined)
    else await closed
  }
}

async function measure(
  { clock, group, parameters, signal }: SpeedDeps,
  producers: readonly Producer[],
  ratePerSecond: number | undefined,
): Promise<readonly LoadStats[]> {
  const ms = parameters.seconds * 1_000
  const message = { topic: TOPIC, body: Buffer.alloc(LOAD.bodyBytes, 0x61) }
  const load = new SendLoad({ clock, producers, inFlight: LOAD.inFlight, ratePerSecond, message: () => message })
  const intervals: LoadStats[] = []
  try {
    await sleep(clock, ms * WARM_UP_FRACTION, signal)
    while (intervals.length < INTERVALS) {
      const before = await group.bytesWritten()
      load.resetStats()
      // An interval without an acknowledgement would report a latency of zero.
      do await sleep(clock, ms / INTERVALS, signal)
      while (load.report().acknowledged === 0 && load.report().seconds < STALL_SECONDS)
      const { seconds, acknowledged, failed, indeterminate, latencyMs } = load.report()
      if (acknowledged === 0) throw new Error(`no send was acknowledged for ${STALL_SECONDS} s`)
      const { p50: p50Ms, p99: p99Ms, p999: p999Ms, max: maxMs } = latencyMs
      const bytesWritten = (await group.bytesWritten()).bytes - before.bytes
      intervals.push({
        seconds,
        acknowledged,
        failed: failed + indeterminate,
        p50Ms,
        p99Ms,
        p999Ms,
        maxMs,
        bytesWritten,
      })
    }
  } finally {
    void load.stop()
  }
  await load.stop()
  return intervals
}
