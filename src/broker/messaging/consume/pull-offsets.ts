/**
 * How far each consumer group has fetched in each queue (RocketMQ ConsumerOffsetManager.pullOffsetTable). Consume stats
 * report the distance to the committed offset as "in flight".
 *
 * As in RocketMQ, this is kept in memory only: a new leader learns the positions from the next pulls. A follower that
 * serves pulls reports its positions to the leader in batches.
 */
import type { Timer } from '../../../lib/clock.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { GroupQueueMap, type QueueScope } from './group-queue-map.ts'
import type { GroupOffset } from './offset-commits.ts'

interface Position extends GroupOffset {
  readonly owner: string
  /** For a member of a broadcasting group: orders the positions that this node has recorded. */
  readonly serial?: number
  /** For a member of a broadcasting group: where its first pull on this connection began. */
  readonly first?: number
  /** Where the queue ended when this node answered the pull. */
  readonly maxQueueOffset?: number
}

export interface PullOffsetsDeps extends Foundation {
  readonly budget: Budget
  /** Sends positions to the leader. Delivery is best effort. */
  readonly report: (positions: readonly GroupOffset[]) => void
}

const MAX_ENTRIES_PER_REPORT = 1_000
const REPORT_DELAY_MS = 500

/** The members of a broadcasting group each have a position. It is kept under a name that no group can have. */
const memberName = (group: string, address: string): string => `${group} ${address}`

export class PullOffsets {
  #serial = 0
  readonly #deps: PullOffsetsDeps
  /** On the leader, all known positions. On a follower, those not reported yet. */
  readonly #positions: GroupQueueMap<Position>
  #reportTimer: Timer | undefined

  constructor(deps: PullOffsetsDeps) {
    this.#deps = deps
    this.#positions = new GroupQueueMap(deps.budget)
  }

  get(topic: string, group: string, queueId: number): number | undefined {
    return this.#positions.get(topic, group, queueId)?.queueOffset
  }

  /** Where the queue ended at the group's previous pull, if this node answered that pull and remembers it. */
  lastMaxQueueOffset({ topic, group, queueId }: GroupQueue): number | undefined {
    return this.#positions.get(topic, group, queueId)?.maxQueueOffset
  }

  /** `position.queueOffset` is the first message that the group has not fetched. */
  record(position: Position): void {
    this.#positions.set(position, position.owner)
    if (!this.#deps.leadership.isReady) {
      this.#reportTimer ??= this.#deps.clock.after(REPORT_DELAY_MS, () => this.#report())
    }
  }

  /** A member of a broadcasting group pulls from `position.queueOffset`, and so has received all messages before it. */
  recordMember(position: Position, address: string): void {
    this.#recordInOrder({ ...position, group: memberName(position.group, address) })
  }

  #recordInOrder({ topic, group, queueId, queueOffset, owner }: Position): void {
    const first = this.#positions.get(topic, group, queueId)?.first ?? queueOffset
    this.record({ topic, group, queueId, queueOffset, owner, first, serial: ++this.#serial })
  }

  /**
   * The first message that some member has not received. For a client with several connections, its latest pull counts.
   */
  slowestOf({ topic, group, queueId }: GroupQueue, members: Iterable<{ clientId: string; address: string }>): number {
    const latest = new Map<string, Position | undefined>()
    for (const { clientId, address } of members) {
      const position = this.#positions.get(topic, memberName(group, address), queueId)
      if ((position?.serial ?? 0) >= (latest.get(clientId)?.serial ?? 0)) latest.set(clientId, position)
    }
    return [...latest.values()].reduce((lowest, position) => Math.min(lowest, position?.queueOffset ?? 0), Infinity)
  }

  /** The position of the latest pull on any of a member's connections, or of the `first` on that connection. */
  ofMember(
    { topic, group, queueId }: GroupQueue,
    addresses: readonly string[],
    which: 'queueOffset' | 'first' = 'queueOffset',
  ): number | undefined {
    const positions = addresses.flatMap(
      (address) => this.#positions.get(topic, memberName(group, address), queueId) ?? [],
    )
    return positions.sort((a, b) => (b.serial ?? 0) - (a.serial ?? 0))[0]?.[which]
  }

  /** Merges a follower's report. Malformed entries are ignored. */
  merge(report: unknown): void {
    if (!this.#deps.leadership.isReady || !Array.isArray(report)) return
    for (const position of report.filter(isPosition)) this.#recordInOrder(position)
  }

  /** Drops positions that an offset reset or a deletion has made obsolete. */
  forget(scope: QueueScope, matches?: (queue: GroupQueue) => boolean): void {
    this.#positions.deleteIn(scope, matches)
  }

  clear(): void {
    this.#positions.takeAll()
  }

  close(): void {
    this.#reportTimer?.cancel()
  }

  #report(): void {
    this.#reportTimer = undefined
    if (this.#deps.leadership.isReady) return
    const positions = this.#positions.takeAll()
    for (let start = 0; start < positions.length; start += MAX_ENTRIES_PER_REPORT) {
      this.#deps.report(positions.slice(start, start + MAX_ENTRIES_PER_REPORT))
    }
  }
}

function isPosition(value: Partial<Record<keyof Position, unknown>> | null | undefined): value is Position {
  return (
    typeof value?.topic === 'string' &&
    typeof value.owner === 'string' &&
    typeof value.group === 'string' &&
    Number.isSafeInteger(value.queueId) &&
    Number.isSafeInteger(value.queueOffset)
  )
}
