/**
 * Decides where queues continue, so that a queue offset never names two messages (docs/concepts/positions.md).
 *
 * A *recovery* is an election that may have lost committed entries, or a restore from a backup. Its leader chooses a
 * *base* above every offset that can have been issued, and the next message of each queue gets that offset. A recreated
 * topic continues at the end of the deleted one.
 */
import { allows } from '../../../domain/feature-levels.ts'
import { GAP_STEP } from '../../../domain/queue-gaps.ts'
import { isLiteQueue } from '../../../message/logical-queues.ts'
import { isBookkeepingTopic } from '../../../message/topic-name.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { mayHaveLostCommitted } from '../../foundation/group/loss-declaration.ts'
import { topicCommands } from '../../foundation/metadata/topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import { type Recovery, recoveryCommands, type RecoveryTable } from './recovery-table.ts'
import type { ReusedOffsets } from './reused-offsets.ts'
import { deletedQueueCommands, RESTORED_KEY } from './stale-range-table.ts'
import { type StaleRanges, type StaleRangesDeps, topicKey } from './stale-ranges.ts'

export interface RecoveriesDeps extends StaleRangesDeps {
  readonly recoveryTable: RecoveryTable
  readonly ranges: StaleRanges
  readonly reused: ReusedOffsets
}

const HOUR_MS = 3_600_000
const BASE_EPOCH_MS = Date.UTC(2024, 0)
/** More than one queue takes on average. It keeps bases below 2^48 until 2113. */
const OFFSETS_PER_MS = 100
/** More than one queue can lose in an election, and more than the clocks of two nodes differ by. */
const OFFSETS_PER_TERM = 100_000_000
const RECORDING = { name: 'recoveries', periodMs: 1_000, isLeaderOnly: true, startsStopped: true }

/**
 * The log that has survived does not tell what was lost, which may include another recovery. The term separates a base
 * from those of earlier elections, and the time from those of other restores of the same backup.
 */
export function baseOf(now: { term: number; atMs: number }, known: { term: number; highest: number }): number {
  const start = Math.max((now.atMs - BASE_EPOCH_MS) * OFFSETS_PER_MS, known.highest - known.term * OFFSETS_PER_TERM)
  return Math.ceil((start + now.term * OFFSETS_PER_TERM) / GAP_STEP) * GAP_STEP
}

/** Clients hold no positions in the broker's own queues, nor in the keys of lite topics. */
const mayJump = (topic: string): boolean => !isBookkeepingTopic(topic) && !isLiteQueue(topic)

export class Recoveries implements Lifecycle {
  readonly #deps: RecoveriesDeps
  readonly #task: PeriodicTask
  /** The recovery of this leader, until it is applied. */
  #pending: (Recovery & { readonly base: number }) | undefined
  #checkedTerm = 0

  constructor(deps: RecoveriesDeps) {
    this.#deps = deps
    this.#task = deps.tasks.every({ ...RECORDING, isDue: () => this.#pending !== undefined }, () => this.#record())
    deps.counters.continuation = (topic, end) => this.nextOffset(topic, end)
    // This listener runs before any service hears of the new role. The recovery thus precedes every new message and the
    // declaration of the loss, until which every election is unclean, so a leader that fails leaves it to the next.
    deps.leadership.onChange(() => this.#leadershipChanged())
  }

  get latest(): Recovery | undefined {
    return this.#pending ?? this.#deps.recoveryTable.latest ?? this.#deps.reused.all[0]
  }

  /** The offset of the next message in a queue that ends at `end`. Hot path. */
  nextOffset(topic: string, end: number): number {
    const { recoveryTable, ranges, featureLevel } = this.#deps
    // A follower may still have a leader of the previous release, at a level that starts a recreated topic at 0.
    const start = end === 0 && allows(featureLevel.current, 'queueGaps') ? ranges.lastOfTopic(topic) : 0
    const next = Math.max(start, this.#pending?.base ?? recoveryTable.baseOf(topic))
    return next > end && mayJump(topic) ? next : end
  }

  /** For a queue that moves to another group: the base there, if its next message would skip ahead here. */
  baseToHandOver({ topic, queueId }: Queue): number {
    const end = this.#deps.store.nextQueueOffset(topic, queueId)
    const next = this.nextOffset(topic, end)
    return next > end ? Math.ceil(next / GAP_STEP) * GAP_STEP : 0
  }

  /** A base for queues whose latest messages are lost with another group. */
  newBase(): number {
    return this.#baseAfter(this.#deps.leadership.term - 1)
  }

  /** Makes the topic's queues continue at `base` or later. Rejects like `Proposals.command`. */
  async raise(topic: string, base = 0): Promise<void> {
    const { recoveryTable, proposals } = this.#deps
    if (base <= recoveryTable.baseOf(topic)) return
    await proposals.command(recoveryCommands.raise({ topic, base }))
  }

  /**
   * Called for a topic that may have existed before the latest recovery, although the log that survived lacks it. Its
   * successor then starts at the base, like that of a deleted topic. A deletion may explain the `position` instead.
   */
  suspectLost(topic: string, position = Infinity): void {
    const { recoveryTable, ranges } = this.#deps
    const last = this.#pending?.base ?? recoveryTable.baseOf()
    if (Math.min(last, position) <= ranges.lastOfTopic(topic)) return
    ranges.add(topicKey(topic), { first: 0, last, openUntilMs: 0 })
  }

  /** A running producer creates a lost topic again before a consumer can show that it had existed. */
  applied(command: Command): void {
    const rows = topicCommands.create.argsOf(command)
    if (rows === undefined || this.#deps.clock.nowMs() > (this.latest?.atMs ?? -Infinity) + HOUR_MS) return
    for (const { topicName } of rows) if (this.#deps.store.queueIds(topicName).length === 0) this.suspectLost(topicName)
  }

  #leadershipChanged(): void {
    const { leadership, deletedQueues, recoveryTable, store, clock } = this.#deps
    const { term } = leadership
    if (term !== this.#checkedTerm) this.#pending = undefined
    if (!leadership.isReady || term === this.#checkedTerm) return
    this.#checkedTerm = term
    if (!mayHaveLostCommitted(this.#deps) && deletedQueues.get(RESTORED_KEY) === undefined) return
    const recovery = { term, offset: store.endOffset, atMs: Math.floor(clock.nowMs()) }
    this.#pending = { ...recovery, base: this.#baseAfter(recoveryTable.latest?.term ?? 0) }
    this.#task.start()
    // The task repeats a proposal that fails.
    this.#record().catch(() => undefined)
  }

  #baseAfter(knownTerm: number): number {
    const { recoveryTable, store, leadership, clock } = this.#deps
    let highest = recoveryTable.highestBase
    for (const topic of store.topics()) {
      for (const queueId of store.queueIds(topic)) highest = Math.max(highest, store.nextQueueOffset(topic, queueId))
    }
    return baseOf({ term: leadership.term, atMs: clock.nowMs() }, { term: knownTerm, highest })
  }

  async #record(): Promise<void> {
    const { proposals, deletedQueues, recoveryTable } = this.#deps
    const pending = this.#pending
    if (pending === undefined) return
    const { term, offset, atMs, base } = pending
    if (recoveryTable.latest?.term !== term) await proposals.command(recoveryCommands.record({ offset, atMs, base }))
    if (deletedQueues.get(RESTORED_KEY)) {
      await proposals.command(deletedQueueCommands.record({ passed: [RESTORED_KEY], ranges: [] }))
    }
    if (this.#pending === pending) this.#pending = undefined
  }
}
