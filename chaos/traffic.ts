/** The interface of recorded client traffic during a fault. See `workloads.ts` for the implementations. */
import { GapMeter } from '../src/tools/load/gap.ts'
import type { HistoryWriter } from '../src/tools/load/history.ts'
import type { LoadRecord } from '../src/tools/load/load-record.ts'

export type WorkloadName = 'own' | 'java' | 'java-quick-pulls' | 'java-from-follower'

export interface TrafficRequest {
  readonly namesrv: string
  readonly topic: string
  /** The broker group and queue count that the ordered producers use. */
  readonly brokerName: string
  readonly queues: number
  /** The consumer group. */
  readonly group: string
  readonly run: string
  readonly ratePerSecond: number
  /** The caller closes it. */
  readonly history: HistoryWriter
  readonly record: LoadRecord
  readonly deliveries: DeliveryTracker
}

export interface Traffic {
  /** Resolves when the producers and the consumer are running. */
  start(): Promise<void>
  /** Stops sending and waits for in-flight sends. The consumer keeps running. */
  stopSends(): Promise<void>
  close(): Promise<void>
}

export const LIVE_GROUP = 'chaos_live'

/** Tracks the distinct queue positions delivered to the live consumer, and the longest gap between deliveries. */
export class DeliveryTracker {
  readonly #positions = new Map<string, Set<number>>()
  readonly #gap = new GapMeter()
  #count = 0

  /** The number of distinct positions. */
  get count(): number {
    return this.#count
  }

  /** Records a delivery. `atMs` must not decrease. */
  record(queue: string, queueOffset: number, atMs: number): void {
    this.#gap.mark(atMs)
    const positions = this.#positions.get(queue) ?? new Set()
    this.#positions.set(queue, positions)
    if (positions.has(queueOffset)) return
    positions.add(queueOffset)
    this.#count += 1
  }

  resetGap(nowMs: number): void {
    this.#gap.reset(nowMs)
  }

  longestGapMs(nowMs: number): number {
    return this.#gap.longest(nowMs).lengthMs
  }
}
