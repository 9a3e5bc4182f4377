/** Decides whether faults and features account for the gaps of a workload (docs/internals/testing.md#availability). */
import type { Gap } from '../../src/tools/load/gap.ts'
import type { Combination } from '../../testkit/workloads/combinations.ts'
import { FAILOVER_MS, RESTART_MS } from '../scenario.ts'

export type Activity = 'sends' | 'deliveries'

/** A time in which one workload had no acknowledged send, or no first delivery. */
export interface WorkloadGap extends Gap {
  readonly activity: Activity
  readonly combination: Combination
  /** The broker groups that have its topic. */
  readonly brokers: readonly string[]
}

export interface Disruption {
  readonly name: string
  /**
   * The broker group that an injected fault struck. Undefined for a stall of the clients' own process, which needs no
   * recovery.
   */
  readonly broker: string | undefined
  readonly startMs: number
  /** When the harness had undone the fault, however long the group then took to recover. */
  readonly endMs: number
}

export interface Explanation {
  readonly isExplained: boolean
  readonly text: string
}

/** A moving queue needs no more than a failover. */
const ORDINARY_MS = FAILOVER_MS
/** How long a send that a fault swallowed can block its sender. */
const SEND_TIMEOUT_MS: Record<Combination['producer'], number> = {
  // `sendTimeoutMs`
  remoting: 10_000,
  // The deadline of the call.
  grpc: 15_000,
  // The gateway repeats a request for this long.
  amqp: 30_000,
  // Twice `mqttNodeTimeoutMs`, after which a node without a leader disconnects its clients.
  mqtt: 12_000,
}
/** How long a fault can keep messages from a consumer. */
const REDELIVERY_MS: Record<Combination['consumer'], number> = {
  // A long poll and its grace period.
  push: 4_000,
  // The renewal of a queue lock. The lease is not needed, because the consumer keeps its client id.
  ordered: 20_000,
  // A long poll, its grace period and the invisible time.
  pop: 7_000,
  lite: 7_000,
  // The deadline of the call, which exceeds the invisible time.
  grpc: 15_000,
  // `amqpLeaseMs`, and the wait of a receive.
  amqp: 18_000,
  mqtt: 12_000,
}

/**
 * Without a load balancer, the Java client finds a new leader at its next route refresh, and the gRPC SDK gives up a
 * silent node after as long. A consumer may then still wait for a pull or a receive to time out.
 */
const STOCK_RECOVERY_MS: Record<Activity, number> = { sends: 35_000, deliveries: 65_000 }

type Wait = readonly [name: string, waitMs: number]

/** What the features of a combination add to `ORDINARY_MS`. */
function featureWaits({ combination, activity }: WorkloadGap): Wait[] {
  const { quota, retention, delay, transaction, retries } = combination
  const isLimited = retention === 'age' || retention === 'backlog'
  const waitsForConsumer = activity === 'deliveries' || isLimited
  const waits = [
    ['a quota', 1_000, quota !== 'none'],
    // Sends are rejected until the consumer's offset advances, which may take a long poll.
    ['a limit', 5_000, isLimited],
    ['delays', 2_000, delay && waitsForConsumer],
    ['transaction checks', 5_000, transaction && waitsForConsumer],
    ['retries', 1_000, retries && waitsForConsumer],
  ] as const
  return waits.flatMap(([name, waitMs, applies]) => (applies ? [[name, waitMs] as const] : []))
}

function recoveryMsOf({ combination: { producer, consumer, retention }, activity }: WorkloadGap): number {
  // Deliveries need sends, and a limit makes sends need deliveries.
  const needsConsumer = activity === 'deliveries' || retention === 'age' || retention === 'backlog'
  return RESTART_MS + Math.max(SEND_TIMEOUT_MS[producer], needsConsumer ? REDELIVERY_MS[consumer] : 0)
}

/** The client of a gateway may be connected to a node of any group. */
function isAffected({ combination: { producer, consumer }, brokers }: WorkloadGap, broker: string): boolean {
  return brokers.includes(broker) || producer !== 'remoting' || ['grpc', 'amqp', 'mqtt'].includes(consumer)
}

export const secondsOf = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`

/**
 * A fault covers its own duration and the recovery after it. A gap is explained if what no disruption covers is, in
 * total, within the wait that the workload may have at any time. `slowness` multiplies the recovery and that wait.
 */
export function explainGap(gap: WorkloadGap, disruptions: readonly Disruption[], slowness = 1): Explanation {
  const relevant = disruptions.filter(({ broker }) => broker === undefined || isAffected(gap, broker))
  return explain(gap, relevant, { recoveryMs: recoveryMsOf(gap) * slowness, waits: featureWaits(gap), slowness })
}

/** A time in which a stock client had no acknowledged send, or no first delivery. */
export interface StockGap extends Gap {
  readonly activity: Activity
  readonly name: string
  /** The only broker group that it connects to, if it uses no gateway. */
  readonly broker: string | undefined
}

/** Like `explainGap`, with the recovery of a stock client's default settings. */
export function explainStockGap(gap: StockGap, disruptions: readonly Disruption[]): Explanation {
  const relevant = disruptions.filter(({ broker }) => broker === undefined || broker === (gap.broker ?? broker))
  return explain(gap, relevant, { recoveryMs: RESTART_MS + STOCK_RECOVERY_MS[gap.activity], waits: [], slowness: 1 })
}

function explain(
  gap: Gap,
  disruptions: readonly Disruption[],
  { recoveryMs, waits, slowness }: { recoveryMs: number; waits: readonly Wait[]; slowness: number },
): Explanation {
  const endMs = gap.startMs + gap.lengthMs
  const causes = new Set<string>()
  let reachedMs = gap.startMs
  let coveredMs = 0
  for (const { name, broker, ...time } of disruptions.toSorted((a, b) => a.startMs - b.startMs)) {
    const untilMs = Math.min(endMs, time.endMs + (broker === undefined ? 0 : recoveryMs))
    if (untilMs <= Math.max(gap.startMs, time.startMs)) continue
    coveredMs += Math.max(0, untilMs - Math.max(reachedMs, time.startMs))
    reachedMs = Math.max(reachedMs, untilMs)
    const recovery = `the gap ended ${secondsOf(Math.max(0, endMs - time.endMs))} after it, of ${secondsOf(recoveryMs)} allowed`
    causes.add(broker === undefined ? name : `${name} in ${broker} (${recovery})`)
  }
  const allowedMs = waits.reduce((sum, [, waitMs]) => sum + waitMs, ORDINARY_MS) * slowness
  const restMs = gap.lengthMs - coveredMs
  const features = waits.length === 0 ? '' : ` with ${waits.map(([name]) => name).join(', ')}`
  const rest = `${secondsOf(restMs)} without a fault, of ${secondsOf(allowedMs)} allowed${features}`
  return { isExplained: restMs <= allowedMs, text: [...causes, rest].join(', and ') }
}
