/**
 * Decides where queues continue, so that a queue offset never names two messages (docs/concepts/positions.md).
 *
 * A *recovery* is an election that may have lost committed entries, or a restore from a backup. Its leader chooses a
 * *base* above every offset that can have been issued, and the next message of each queue gets that offset. So does the
 * first message of every later topic, which may be one that was lost. A recreated topic continues at the end of the
 * deleted one.
 */
import { allows } from '../../../domain/feature-levels.ts'
import { GAP_STEP } from '../../../domain/queue-gaps.ts'
import { isLiteQueue } from '../../../message/logical-queues.ts'
import { isBookkeepingTopic } from '../../../message/topic-name.ts'
import { mayHaveLostCommitted } from '../../foundation/group/loss-declaration.ts'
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

/**
 * Early enough to exceed the bases of level 5, which had 10^8 for each term, even after a single-node recovery has
 * added a million terms.
 */
const BASE_EPOCH_MS = Date.UTC(2012, 0)
/** More than one queue takes on average. It keeps bases below 2^48, as MQTT sessions require, until 2047. */
const OFFSETS_PER_MS = 250
/** A minute. It covers the steps by which recoveries in quick succession have overtaken the clock. */
const AHEAD_OF_ELSEWHERE = 15 * GAP_STEP
/** More than one queue can lose in an election. */
const LOST_MAX = 100_000_000
const RECORDING = { name: 'recoveries', periodMs: 1_000, isLeaderOnly: true, startsStopped: true }

const roundedUp = (offset: number): number => Math.ceil(offset / GAP_STEP) * GAP_STEP
const baseAt = (atMs: number): number => roundedUp((atMs - BASE_EPOCH_MS) * OFFSETS_PER_MS)

/** What the surviving log tells. */
interface Known {
  /** The highest base or end of a queue. */
  readonly highest: number
  readonly latest?: { readonly base: number; readonly atMs: number } | undefined
}

/**
 * What was lost may include other recoveries, and only the time orders this one after them. So a base follows the
 * clock, and nothing that a restore sets back, such as the term. `isElsewhere`: the lost offsets were issued by another
 * group, or by the one from which this one was restored.
 */
export function baseOf(atMs: number, { highest, latest }: Known, isElsewhere = false): number {
  const timed = baseAt(atMs)
  // Offsets that are ahead of the clock stay ahead by the same amount, so that the time still orders two restores.
  const lead = timed <= highest && latest !== undefined ? Math.max(0, latest.base - baseAt(latest.atMs)) : 0
  const base = timed + Math.max(lead, isElsewhere ? AHEAD_OF_ELSEWHERE : 0)
  // A clock that is behind leaves no room for what was lost.
  return base > highest ? base : roundedUp(highest + Math.min(LOST_MAX, Math.max(1, highest - base)))
}

/** Clients hold no positions in the broker's own queues, nor in the keys of lite topics. */
const mayJump = (topic: string): boolean => !isBookkeepingTopic(topic) && !isLiteQueue(topic)

export class Recoveries {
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
    const base = Math.max(recoveryTable.baseOf(topic), end === 0 ? recoveryTable.baseOf() : 0)
    const next = Math.max(start, this.#pending?.base ?? base)
    return next > end && mayJump(topic) ? next : end
  }

  /** For a queue that moves to another group: the base there, if its next message would skip ahead here. */
  baseToHandOver({ topic, queueId }: Queue): number {
    const end = this.#deps.store.nextQueueOffset(topic, queueId)
    const next = this.nextOffset(topic, end)
    return next > end ? roundedUp(next) : 0
  }

  /** A base for queues whose latest messages are lost with another group. */
  newBase(): number {
    return this.#chooseBase(true)
  }

  /** Makes the topic's queues continue at `base` or later. Rejects like `Proposals.command`. */
  async raise(topic: string, base = 0): Promise<void> {
    const { recoveryTable, proposals } = this.#deps
    if (base <= recoveryTable.baseOf(topic)) return
    await proposals.command(recoveryCommands.raise({ topic, base }))
  }

  /** The position above all that consumers may hold from topics of this name in this group. */
  highestOf(topic: string): number {
    const { store } = this.#deps
    const ends = store.queueIds(topic).map((queueId) => store.nextQueueOffset(topic, queueId))
    return ends.reduce((highest, end) => Math.max(highest, end), this.nextOffset(topic, 0))
  }

  /**
   * Makes a topic that has no messages yet start at `start` or later, because another group had a topic of its name.
   * Rejects like `Proposals.command`.
   */
  async startAt(topic: string, start = 0): Promise<void> {
    const { store, ranges } = this.#deps
    if (start === 0 || store.queueIds(topic).length > 0) return
    if (start > this.nextOffset(topic, 0)) ranges.add(topicKey(topic), { first: 0, last: start, openUntilMs: 0 })
    await ranges.record()
  }

  #leadershipChanged(): void {
    const { leadership, deletedQueues, store, clock } = this.#deps
    const { term } = leadership
    if (term !== this.#checkedTerm) this.#pending = undefined
    if (!leadership.isReady || term === this.#checkedTerm) return
    this.#checkedTerm = term
    if (!mayHaveLostCommitted(this.#deps) && deletedQueues.get(RESTORED_KEY) === undefined) return
    const recovery = { term, offset: store.endOffset, atMs: Math.floor(clock.nowMs()) }
    this.#pending = { ...recovery, base: this.#chooseBase(deletedQueues.get(RESTORED_KEY) !== undefined) }
    this.#task.start()
    // The task repeats a proposal that fails.
    this.#record().catch(() => undefined)
  }

  #chooseBase(isElsewhere: boolean): number {
    const { recoveryTable, store, clock } = this.#deps
    let highest = recoveryTable.highestBase
    for (const topic of store.topics()) {
      for (const queueId of store.queueIds(topic)) highest = Math.max(highest, store.nextQueueOffset(topic, queueId))
    }
    const latest = recoveryTable.latest && { base: recoveryTable.baseOf(), atMs: recoveryTable.latest.atMs }
    return baseOf(clock.nowMs(), { highest, latest }, isElsewhere)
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
