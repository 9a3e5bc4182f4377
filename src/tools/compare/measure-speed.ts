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
): Promise<LoadStats> {
  const ms = parameters.seconds * 1_000
  const message = { topic: TOPIC, body: Buffer.alloc(LOAD.bodyBytes, 0x61) }
  const load = (): SendLoad =>
    new SendLoad({ clock, producers, inFlight: LOAD.inFlight, ratePerSecond, message: () => message })
  const warmUp = load()
  await sleep(clock, ms * WARM_UP_FRACTION, signal).finally(() => void warmUp.stop())
  await warmUp.stop()
  const before = await group.bytesWritten()
  const measured = load()
  await sleep(clock, ms, signal).finally(() => void measured.stop())
  const { seconds, acknowledged, failed, undecided, latencyMs } = measured.report()
  const after = await group.bytesWritten()
  await measured.stop()
  return {
    seconds,
    acknowledged,
    failed: failed + undecided,
    p50Ms: latencyMs.p50,
    p99Ms: latencyMs.p99,
    p999Ms: latencyMs.p999,
    maxMs: latencyMs.max,
    bytesWritten: after.bytes - before.bytes,
  }
}
