/**
 * The positions that consumers may still hold from before a reset, a deletion or a resync. Every node derives the
 * ranges from the entries that it applies, and keeps them in memory until a leader has recorded them in
 * `DeletedQueues`.
 *
 * No range is dropped for lack of room. The range of a group's queue (`topic@group@queueId`) is merged into that of
 * its topic (`topic@@`), and that into the range of all topics whose names share a hash (`@@hash`).
 */
import { nextTurn } from '../../../lib/clock.ts'
import { javaHashCode } from '../../../message/tags-code.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import {
  deletedQueueCommands,
  type DeletedQueues,
  type KeyedRange,
  type PositionRange,
  ROWS_KEPT,
  widened,
} from './stale-range-table.ts'

export interface StaleRangesDeps extends Foundation {
  readonly deletedQueues: DeletedQueues
}

/**
 * The limit for each of three counts: unrecorded ranges of queues, unrecorded ranges of topics, and recorded ranges of
 * topics in a full table. Beyond it, ranges are merged under wider keys.
 */
export const RANGES_MAX = 8_192
/** Part of the stored keys, so it must not change. */
const HASHES = 4_096
const KEYS_PER_COMMAND = 1_000
const RECORDING = { name: 'stale-positions', periodMs: 1_000, isLeaderOnly: true, startsStopped: true }

export const queueKey = ({ topic, group, queueId }: GroupQueue): string => `${topic}@${group}@${queueId}`
export const topicKey = (topic: string): string => `${topic}@@`
const hashKey = (topic: string): string => `@@${javaHashCode(topic) & (HASHES - 1)}`

const covers = (range: PositionRange | undefined, { first, last, openUntilMs }: PositionRange): boolean =>
  range !== undefined && range.first <= first && range.last >= last && range.openUntilMs >= openUntilMs

export class StaleRanges {
  /** While this returns true, ranges without a known end stay open even after their `openUntilMs`. */
  staysOpen = (): boolean => false
  readonly #deps: StaleRangesDeps
  readonly #unrecorded = new Map<string, PositionRange>()
  /** On the leader, recorded ranges that their groups have passed. */
  readonly #passed = new Set<string>()
  readonly #task: PeriodicTask
  #proposal: Promise<unknown> | undefined

  constructor(deps: StaleRangesDeps) {
    this.#deps = deps
    this.#task = deps.tasks.every({ ...RECORDING, isDue: () => this.#isDue }, async () => {
      // `add` starts this task while an entry is being applied, so the proposal waits for the next turn.
      await nextTurn(deps.clock)
      await this.record()
    })
    deps.deletedQueues.onRecorded = (key, recorded) => {
      const range = this.#unrecorded.get(key)
      if (range !== undefined && covers(recorded, range)) this.#unrecorded.delete(key)
    }
  }

  get(key: string): PositionRange | undefined {
    const range = this.#unrecorded.get(key)
    const recorded = this.#deps.deletedQueues.get(key)
    return range === undefined ? recorded : widened(range, recorded)
  }

  /**
   * The last stale position in the queue, or 0. A range that begins above 0 is that of a reset. It concerns only groups
   * with an offset.
   */
  lastOf(queue: GroupQueue): number {
    if (this.#unrecorded.size + this.#deps.deletedQueues.size === 0) return 0
    const { topic, group, queueId } = queue
    let last = 0
    for (const key of [queueKey(queue), topicKey(topic), hashKey(topic)]) {
      const range = this.get(key)
      if (range === undefined) continue
      if (this.#isPassed(key)) this.#drop(key)
      else if (range.first === 0 || this.#deps.offsets.get(topic, group, queueId) !== undefined) {
        last = Math.max(last, this.#endOf(range))
      }
    }
    return last
  }

  /** The last position that any consumer may hold from a former topic of this name, or 0. */
  lastOfTopic(topic: string): number {
    const ranges = [topicKey(topic), hashKey(topic)].map((key) => this.get(key))
    return Math.max(...ranges.map((range) => (range?.first === 0 ? range.last : 0)))
  }

  add(exactKey: string, range: PositionRange): void {
    const { size } = this.#unrecorded
    const [topic] = keyParts(exactKey)
    let key = exactKey
    if (size >= RANGES_MAX && !this.#unrecorded.has(key)) key = topicKey(topic)
    if (size >= 2 * RANGES_MAX && !this.#unrecorded.has(key)) key = hashKey(topic)
    this.#unrecorded.set(key, widened(range, this.#unrecorded.get(key)))
    if (size > 0) return
    this.#task.start()
    void this.#task.run()
  }

  /** On the leader. One command is in flight at a time, because a merge must see the result of the previous one. */
  async record(): Promise<void> {
    while (this.#isDue) {
      await (this.#proposal ??= this.#propose().finally(() => {
        this.#proposal = undefined
      }))
    }
  }

  get #isDue(): boolean {
    return this.#unrecorded.size + this.#passed.size > 0
  }

  #endOf({ last, openUntilMs }: PositionRange): number {
    return openUntilMs > 0 && (this.#deps.clock.nowMs() < openUntilMs || this.staysOpen()) ? Infinity : last
  }

  /**
   * Whether the group's offset has reached the end of the range. Never true for the range of a topic or a hash, which
   * has no single offset.
   */
  #isPassed(key: string): boolean {
    const [topic, group, queueId] = keyParts(key)
    const range = this.get(key)
    return range !== undefined && (this.#deps.offsets.get(topic, group, queueId) ?? 0) >= this.#endOf(range)
  }

  #drop(key: string): void {
    this.#unrecorded.delete(key)
    if (!this.#task.isActive || this.#deps.deletedQueues.get(key) === undefined) return
    this.#passed.add(key)
    this.#task.start()
  }

  #propose(): Promise<unknown> {
    const { deletedQueues, proposals } = this.#deps
    const isFull = deletedQueues.size >= ROWS_KEPT
    const passed = [...this.#passed].slice(0, KEYS_PER_COMMAND)
    for (const key of passed) this.#passed.delete(key)
    // The group may have been reset again since.
    const removed = isFull ? this.#oldestKeys() : passed.filter((key) => this.#isPassed(key))
    const added: KeyedRange[] = []
    for (const [key, { first, last, openUntilMs }] of isFull ? this.#merged(removed) : this.#unrecorded) {
      if (added.push([key, first, last, openUntilMs]) >= KEYS_PER_COMMAND) break
    }
    return proposals.commandWithRecords(deletedQueueCommands.record({ passed: removed, ranges: added }), [])
  }

  /** The ranges of topics go last, because merging them affects unrelated topics. */
  #oldestKeys(): string[] {
    const keys = this.#deps.deletedQueues.keysByAge()
    const ofTopics = keys.filter((key) => key.endsWith('@@'))
    const candidates = ofTopics.length > RANGES_MAX ? ofTopics : keys.filter((key) => !key.includes('@@'))
    return candidates.slice(0, KEYS_PER_COMMAND)
  }

  /** The ranges under their wider keys, except those that their groups have passed. */
  *#merged(keys: readonly string[]): Generator<readonly [string, PositionRange]> {
    for (const key of keys) {
      const [topic, group] = keyParts(key)
      const range = this.get(key)
      if (range === undefined || this.#isPassed(key)) continue
      yield [group === '' ? hashKey(topic) : topicKey(topic), range]
    }
  }
}
