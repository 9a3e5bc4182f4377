/**
 * The stored recoveries from below the feature level of `queueGaps`, after which queues used the offsets of lost
 * messages again. Nobody knows how far those reached, so every position beyond a *safe* one is fenced: the group's
 * offset or, for a consumer without one, the end of the queue at the recovery.
 *
 * A recovery is one row of `DeletedQueues`, however many queues there are.
 */
import { allows } from '../../../domain/feature-levels.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { lossCommands } from '../../foundation/metadata/losses.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Recovery } from './recovery-table.ts'
import {
  deletedQueueCommands,
  type KeyedRange,
  type PositionRange,
  RECOVERY_PREFIX,
  RETURN_PREFIX,
} from './stale-range-table.ts'
import type { StaleRangesDeps } from './stale-ranges.ts'

const HOUR_MS = 3_600_000
/** A recovery is remembered for this long, or for as long as messages are retained. */
const KEPT_MIN_MS = 30 * 24 * HOUR_MS
/** How long a consumer that has returned may need to replace its stored position. */
const RETURN_MS = 600_000
/** With the ranges of topics and hashes, these rows must stay below `ROWS_KEPT`, because they are never merged. */
export const RETURNS_MAX = 4_096
/** Once half of the rows are taken, the rest is for the owners that have added fewer than this. */
const RETURNS_PER_OWNER = 256
const ENDS_MAX = 262_144
const KEYS_PER_COMMAND = 1_000
const RECORDING = { name: 'reused-offsets', periodMs: 1_000, isLeaderOnly: true, startsStopped: true }

/** The full stop keeps a client id from giving the key the ending of a topic's key. */
const returnKey = ({ term }: Recovery, consumer: string): string => `${RETURN_PREFIX}${term} ${consumer} .`
/** Both kinds of key continue with the term. */
const termOf = (key: string): number => Number.parseInt(key.slice(key.indexOf(' ')), 10)

export class ReusedOffsets implements Lifecycle {
  readonly #deps: StaleRangesDeps
  readonly #task: PeriodicTask
  readonly #unrecorded = new Map<string, PositionRange>()
  /** The results of `#findEnd`. */
  readonly #ends = new Map<string, number | Promise<number>>()
  /** The returns that this node has added, by owner. */
  readonly #returnCounts = new Map<string, number>()
  #known: readonly Recovery[] = []
  /** The version of the table from which `#known` was derived. */
  #version: number | undefined

  constructor(deps: StaleRangesDeps) {
    this.#deps = deps
    this.#task = deps.tasks.every({ ...RECORDING, isDue: () => this.#isDue }, () => this.#record())
  }

  /** Latest first. */
  get all(): readonly Recovery[] {
    const { deletedQueues, clock, options } = this.#deps
    if (this.#version !== deletedQueues.version) {
      this.#version = deletedQueues.version
      const unrecorded = [...this.#unrecorded.keys()].filter((key) => key.startsWith(RECOVERY_PREFIX))
      this.#known = [...new Set([...deletedQueues.recoveryKeys.get(RECOVERY_PREFIX), ...unrecorded])]
        .map((key) => ({ term: termOf(key), offset: this.#row(key)?.first ?? 0, atMs: this.#row(key)?.last ?? 0 }))
        .sort((a, b) => b.term - a.term)
    }
    if (this.#known.length === 0) return this.#known
    const sinceMs = clock.nowMs() - Math.max(KEPT_MIN_MS, options.fileReservedTime * HOUR_MS)
    return this.#known.filter(({ atMs }) => atMs > sinceMs)
  }

  /** Reads what `safePosition` needs to know about the queue. Without that, it is lower. */
  prepare(queue: Queue): Promise<unknown> | undefined {
    const { all } = this
    if (all.length === 0) return undefined
    const reads = all.map((recovery) => this.#findEnd(recovery, queue)).filter((end) => end instanceof Promise)
    return reads.length === 0 ? undefined : Promise.allSettled(reads)
  }

  /** Undefined if the consumer, whose group has the offset `committed`, is not fenced. */
  safePosition(queue: Queue, consumer: () => string, committed: number | undefined): number | undefined {
    const { all } = this
    const [latest] = all
    if (latest === undefined) return undefined
    // Another member may still come back with a stale position, so a commit does not end the fence at once.
    if (committed !== undefined && this.#isRecent(latest)) return committed
    if (committed !== undefined && committed > (this.#endOf(latest, queue) ?? Infinity)) return undefined
    const name = consumer()
    let missed: Recovery | undefined
    for (const recovery of all) {
      if ((this.#row(returnKey(recovery, name))?.openUntilMs ?? Infinity) <= this.#deps.clock.nowMs()) break
      missed = recovery
    }
    return missed && (committed ?? this.#endOf(missed, queue) ?? 0)
  }

  #isRecent({ atMs }: Recovery): boolean {
    return this.#deps.clock.nowMs() < atMs + HOUR_MS
  }

  #endOf(recovery: Recovery, { topic, queueId }: Queue): number | undefined {
    const end = this.#ends.get(`${topic}@${queueId}@${recovery.term}`)
    return end instanceof Promise ? undefined : end
  }

  /** Where the queue ended at the recovery, or its start if that is later. Rejects if the queue cannot be read. */
  #findEnd(recovery: Recovery, { topic, queueId }: Queue): number | Promise<number> {
    const { store } = this.#deps
    const key = `${topic}@${queueId}@${recovery.term}`
    const known = this.#ends.get(key)
    if (known !== undefined) return known
    if (this.#ends.size >= ENDS_MAX) this.#ends.clear()
    const bounds = store.queue(topic, queueId)
    // A node that rebuilds its queues from a snapshot knows the recovery before it has reached it.
    if (store.endOffset < recovery.offset) return bounds.max
    // The offset is exact, but only the time finds a message of a logical queue, or one that has left the log.
    const found =
      recovery.offset < store.logStart || isLmq(topic)
        ? store.queueOffsetByTime(topic, queueId, recovery.atMs, 'lower')
        : store.queueOffsetAt(topic, queueId, recovery.offset, bounds)
    const finding: Promise<number> = found.then(
      (end) => {
        if (this.#ends.get(key) === finding) this.#ends.set(key, end)
        return end
      },
      (error: unknown) => {
        this.#ends.delete(key)
        throw error
      },
    )
    this.#ends.set(key, finding)
    return finding
  }

  /**
   * On the leader, for a consumer that has read from a safe position. Beyond the share of `owner` it does nothing, so
   * the consumer stays fenced. A group that commits soon passes the recovery by its offset.
   */
  returning(consumer: string, owner: string, committed?: number): void {
    const { deletedQueues, clock } = this.#deps
    const [recovery] = this.all
    if (recovery === undefined || (committed !== undefined && this.#isRecent(recovery))) return
    const key = returnKey(recovery, consumer)
    const count = deletedQueues.recoveryKeys.count(RETURN_PREFIX) + this.#unrecorded.size
    const owned = this.#returnCounts.get(owner) ?? 0
    const limit = owned < RETURNS_PER_OWNER ? RETURNS_MAX : RETURNS_MAX / 2
    if (this.#row(key) !== undefined || count >= limit) return
    this.#returnCounts.set(owner, owned + 1)
    this.#unrecorded.set(key, { first: 0, last: 0, openUntilMs: Math.ceil(clock.nowMs()) + RETURN_MS })
    this.#task.start()
  }

  /** In an old log, only the declaration of the loss shows a recovery. The next leader gives it a row. */
  applied(command: Command): void {
    const { featureLevel, store, clock } = this.#deps
    if (allows(featureLevel.current, 'recordedRecoveries')) return
    const { term, isUnclean } = lossCommands.open.argsOf(command) ?? {}
    const key = `${RECOVERY_PREFIX}${term}`
    if (isUnclean !== true || this.#row(key) !== undefined) return
    this.#unrecorded.set(key, { first: store.endOffset, last: Math.floor(clock.nowMs()), openUntilMs: 0 })
    this.#version = undefined
    this.#task.start()
  }

  topicDeleted(): void {
    this.#ends.clear()
  }

  #row(key: string): PositionRange | undefined {
    return this.#deps.deletedQueues.get(key) ?? this.#unrecorded.get(key)
  }

  get #isDue(): boolean {
    return this.#unrecorded.size > 0
  }

  async #record(): Promise<void> {
    if (!this.#isDue) return
    const added = [...this.#unrecorded]
      .sort(([a], [b]) => Number(b.startsWith(RECOVERY_PREFIX)) - Number(a.startsWith(RECOVERY_PREFIX)))
      .slice(0, KEYS_PER_COMMAND)
      .map(([key, { first, last, openUntilMs }]): KeyedRange => [key, first, last, openUntilMs])
    await this.#deps.proposals.command(deletedQueueCommands.record({ passed: this.#expiredKeys(), ranges: added }))
    for (const [key] of added) this.#unrecorded.delete(key)
  }

  /** The rows of expired recoveries, and of the returns after them. */
  #expiredKeys(): string[] {
    const { recoveryKeys } = this.#deps.deletedQueues
    const terms = new Set(this.all.map(({ term }) => term))
    const keys = [...recoveryKeys.get(RECOVERY_PREFIX), ...recoveryKeys.get(RETURN_PREFIX)]
    return keys.filter((key) => !terms.has(termOf(key)))
  }
}
