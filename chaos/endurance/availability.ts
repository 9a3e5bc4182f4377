/** Records the gaps of each workload and the disruptions of one round, and sums up those of a run. */
import { GapMeter } from '../../src/tools/load/gap.ts'
import { featuresOf } from '../../testkit/workloads/combinations.ts'
import type { CombinedWorkload } from '../../testkit/workloads/combined.ts'
import type { ClientEvent } from '../failover/periods.ts'
import {
  type Activity,
  type Disruption,
  type Explanation,
  explainGap,
  explainStockGap,
  secondsOf,
  type StockGap,
  type WorkloadGap,
} from './gaps.ts'

export interface Watched extends Pick<CombinedWorkload, 'name' | 'combination'>, Pick<WorkloadGap, 'brokers'> {
  readonly counts: Pick<CombinedWorkload['counts'], 'acknowledged' | 'delivered'>
}

export interface JudgedGap extends Explanation, Pick<WorkloadGap, 'activity' | 'lengthMs'> {}

interface Stream {
  readonly workload: Watched
  readonly activity: Activity
  readonly meter: GapMeter
  count: number
}

const COUNTERS = { sends: 'acknowledged', deliveries: 'delivered' } as const
const ACTIVITIES = ['sends', 'deliveries'] as const
/** A longer time between two polls means that this process did not run, and neither did its clients. */
const STALL_MS = 500
const LISTED_GAPS = 5

export class GapWatch {
  readonly disruptions: Disruption[] = []
  readonly #gaps: (WorkloadGap & { readonly name: string })[] = []
  #streams: readonly Stream[] = []
  #polledMs = 0

  start(workloads: readonly Watched[], nowMs: number): void {
    this.#polledMs = nowMs
    this.#streams = workloads.flatMap((workload) =>
      ACTIVITIES.map((activity) => ({
        workload,
        activity,
        meter: new GapMeter(nowMs),
        count: workload.counts[COUNTERS[activity]],
      })),
    )
  }

  /** Call it much more often than every `STALL_MS`. */
  poll(nowMs: number): void {
    if (this.#streams.length > 0 && nowMs - this.#polledMs > STALL_MS) {
      this.disruptions.push({
        name: 'a stall of the clients',
        broker: undefined,
        startMs: this.#polledMs,
        endMs: nowMs,
      })
    }
    this.#polledMs = nowMs
    for (const stream of this.#streams) {
      if (stream.count < stream.workload.counts[COUNTERS[stream.activity]]) this.#endGap(stream, nowMs)
    }
  }

  /** Ends the open gaps. Idempotent. */
  stop(nowMs: number): void {
    this.poll(nowMs)
    for (const stream of this.#streams) this.#endGap(stream, nowMs)
    this.#streams = []
  }

  /** See `explainGap`. `round` counts from 1. */
  judge(round: number, slowness: number): JudgedGap[] {
    return this.#gaps.map((gap) => {
      const { activity, lengthMs, name, combination } = gap
      const { isExplained, text } = explainGap(gap, this.disruptions, slowness)
      const where = `in round ${round}, ${name} (${featuresOf(combination).join(' ')})`
      return { activity, lengthMs, isExplained, text: `${secondsOf(lengthMs)} ${where}: ${text}` }
    })
  }

  #endGap(stream: Stream, nowMs: number): void {
    const { workload, activity, meter } = stream
    const { name, combination, brokers, counts } = workload
    this.#gaps.push({ ...meter.longest(nowMs), activity, name, combination, brokers })
    meter.reset(nowMs)
    stream.count = counts[COUNTERS[activity]]
  }
}

/** The gaps of the stock clients in one round. One that never ends fails the round by a timeout. */
export class StockGaps {
  readonly #gaps: StockGap[] = []
  /** By client and activity. */
  readonly #lastMs = new Map<string, number>()
  /** By client and key. */
  readonly #lastReceived = new Map<string, number>()
  /** Undefined while the clients start or stop. */
  #beganMs: number | undefined

  begin(nowMs: number): void {
    this.#beganMs = nowMs
  }

  end(): void {
    this.#beganMs = undefined
  }

  record(client: Pick<StockGap, 'name' | 'broker'>, { type, key, sequence }: ClientEvent, atMs: number): void {
    if (type === 'failed') return
    if (type === 'received') {
      if (sequence <= (this.#lastReceived.get(`${client.name} ${key}`) ?? -1)) return
      this.#lastReceived.set(`${client.name} ${key}`, sequence)
    }
    if (this.#beganMs === undefined) return
    const activity = type === 'received' ? 'deliveries' : 'sends'
    const startMs = this.#lastMs.get(`${client.name} ${activity}`) ?? this.#beganMs
    this.#lastMs.set(`${client.name} ${activity}`, atMs)
    this.#gaps.push({ ...client, activity, startMs, lengthMs: atMs - startMs })
  }

  /** See `explainStockGap`. `round` counts from 1. */
  judge(round: number, disruptions: readonly Disruption[]): JudgedGap[] {
    return this.#gaps.map((gap) => {
      const { activity, lengthMs, name } = gap
      const { isExplained, text } = explainStockGap(gap, disruptions)
      const where = `in round ${round}, the stock client ${name}`
      return { activity, lengthMs, isExplained, text: `${secondsOf(lengthMs)} ${where}: ${text}` }
    })
  }
}

export class Availability {
  readonly violations: string[] = []
  readonly #longest: Record<Activity, JudgedGap[]> = { sends: [], deliveries: [] }
  #aboveSecond = 0

  /** Returns the length of the round's longest gap of each kind. */
  add(gaps: readonly JudgedGap[]): Record<Activity, number> {
    const lengthsMs = { sends: 0, deliveries: 0 }
    for (const { activity, lengthMs, isExplained, text } of gaps) {
      if (!isExplained) this.violations.push(`an unexplained gap in ${activity} of ${text}`)
      if (lengthMs > 1_000) this.#aboveSecond += 1
      lengthsMs[activity] = Math.max(lengthsMs[activity], Math.round(lengthMs))
    }
    for (const activity of ACTIVITIES) {
      const all = [...this.#longest[activity], ...gaps.filter((gap) => gap.activity === activity)]
      this.#longest[activity] = all.sort((a, b) => b.lengthMs - a.lengthMs).slice(0, LISTED_GAPS)
    }
    return lengthsMs
  }

  get lines(): string[] {
    return [
      `gaps: ${this.#aboveSecond} longer than 1 s, ${this.violations.length} unexplained`,
      ...ACTIVITIES.flatMap((activity) => this.#longest[activity].map(({ text }) => `gap in ${activity} of ${text}`)),
    ]
  }
}
