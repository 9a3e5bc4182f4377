/**
 * Recognizes the positions that consumers still hold in a deleted topic. A pending reset (`pull-resets.ts`) ends with the first
 * member that starts on the recreated topic. Another member may have been paused until later, and would continue at its old position.
 *
 * Such a position lies between the group's last offset in the deleted queue and the end of that queue. Until the group has passed
 * that range, a connection may use it only if it has been seen elsewhere in the new queue. Any other is sent to the group's offset,
 * which at worst repeats messages.
 *
 * Every node derives the ranges from the deletions that it applies, and keeps them in memory until a leader has recorded them in
 * `DeletedQueues`. That needs feature level 2. A position that a consumer brings from another cluster is treated in the same way.
 */
import { type Clock, nextTurn } from '../../../lib/clock.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { ClientSession } from '../../foundation/api/context.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Proposals, TopicQueueCount } from '../../foundation/common/ports.ts'
import { BudgetedMap } from '../../foundation/limits/budgeted-map.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { ConsumerOffsets, GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import type { FeatureLevel } from '../../foundation/metadata/feature-level.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { PeriodicTask, Tasks } from '../../foundation/tasks/tasks.ts'
import {
  deletedQueueCommands,
  type DeletedQueues,
  type KeyedRange,
  type PositionRange,
  widened,
} from './deleted-queues.ts'
import { resettable } from './deleted-topics.ts'
import type { GroupOffset, OffsetCommits } from './offset-commits.ts'
import type { PullOffsets } from './pull-offsets.ts'
import { needsResetNotification, type PullingGroupsDeps } from './pulling-groups.ts'

export interface StalePositionsDeps extends Omit<PullingGroupsDeps, 'requestModes'> {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup'>
  readonly offsets: Pick<ConsumerOffsets, 'get' | 'groupsOfTopic'>
  readonly commits: Pick<OffsetCommits, 'pending'>
  readonly pullOffsets: Pick<PullOffsets, 'get'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly deletedQueues: DeletedQueues
  readonly featureLevel: Pick<FeatureLevel, 'current'>
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
  readonly tasks: Pick<Tasks, 'every'>
  readonly clock: Clock
}

const READERS_MAX = 4
const RANGE_BYTES = 200
const RECORD_PERIOD_MS = 1_000
const KEYS_PER_COMMAND = 500
/** Meanwhile, a consumer that reconnects repeats what it has not committed. */
const REPLACED_MS = 3_600_000

const keyOf = ({ topic, group, queueId }: GroupQueue): string => `${topic}@${group}@${queueId}`

export class StalePositions implements Lifecycle {
  readonly #deps: StalePositionsDeps
  readonly #unrecorded: BudgetedMap<PositionRange>
  /** The addresses of the latest connections that are known to read the new queue. */
  readonly #readers = new WeakMap<PositionRange, readonly string[]>()
  /** On the leader, the keys of the recorded ranges that are no longer needed. */
  readonly #passed = new Set<string>()
  readonly #recording: PeriodicTask

  constructor(deps: StalePositionsDeps, budget: Budget) {
    this.#deps = deps
    this.#unrecorded = new BudgetedMap(budget)
    const isDue = (): boolean => deps.featureLevel.current >= 2 && this.#unrecorded.size + this.#passed.size > 0
    const spec = { name: 'deleted-queues', periodMs: RECORD_PERIOD_MS, isLeaderOnly: true, isDue, startsStopped: true }
    this.#recording = deps.tasks.every(spec, async () => {
      // A deletion calls this while its entry is being applied.
      await nextTurn(deps.clock)
      while (isDue()) await this.#record()
    })
    deps.deletedQueues.onRecorded = (key, recorded) => {
      const range = this.#unrecorded.get(key)
      if (range === undefined || range.first < recorded.first || range.last > recorded.last) return
      if (range.openUntilMs > recorded.openUntilMs) return
      this.#readers.set(recorded, this.#readersOf(range))
      this.#unrecorded.delete(key)
    }
  }

  deletingTopic({ topicName: topic, readQueueNums }: TopicQueueCount): void {
    const { clients, offsets, store } = this.#deps
    const groups = new Set([...clients.consumerGroups(topic), ...offsets.groupsOfTopic(topic)])
    for (const group of resettable([...groups], readQueueNums)) {
      for (let queueId = 0; queueId < readQueueNums; queueId++) {
        const [first, last] = [offsets.get(topic, group, queueId) ?? 0, store.queueBounds(topic, queueId)?.max ?? 0]
        this.#add({ topic, group, queueId }, { first, last, openUntilMs: 0 })
      }
    }
    if (this.#unrecorded.size === 0) return
    this.#recording.start()
    void this.#recording.run()
  }

  /** On the leader: consumers may arrive with any position in these queues, because they have used others of the same names. */
  async replacing(queues: readonly GroupQueue[]): Promise<void> {
    const { clock, featureLevel } = this.#deps
    const range = { first: 0, last: 0, openUntilMs: Math.ceil(clock.nowMs()) + REPLACED_MS }
    for (let at = 0; at < queues.length; at += KEYS_PER_COMMAND) {
      for (const queue of queues.slice(at, at + KEYS_PER_COMMAND)) this.#add(queue, range)
      while (featureLevel.current >= 2 && this.#unrecorded.size > 0) await this.#record()
    }
  }

  #add(queue: GroupQueue, added: PositionRange): void {
    // A consumer may have slept through an earlier deletion too.
    const [key, range] = [keyOf(queue), widened(added, this.#rangeOf(queue))]
    if (range.last > 0 || range.openUntilMs > 0)
      this.#unrecorded.set(key, range, BROKER_OWNER, RANGE_BYTES + 2 * key.length)
  }

  /** Records that the connection takes its position from the new queue. */
  addReader(queue: GroupQueue, { remoteAddress }: ClientSession): void {
    const range = this.#rangeOf(queue)
    if (range === undefined || this.#readersOf(range).includes(remoteAddress)) return
    this.#readers.set(range, [...this.#readersOf(range), remoteAddress].slice(-READERS_MAX))
  }

  /** The offset to redirect a pull to; undefined if it needs no reset. A pull that has waited may be older than the range. */
  resetTarget(pull: GroupOffset, session: ClientSession, hasWaited: boolean): number | undefined {
    if (this.#staleIn(pull, session) !== undefined) return this.#committed(pull)
    if (!hasWaited) this.addReader(pull, session)
    return undefined
  }

  isStaleCommit(commit: GroupOffset, session: ClientSession): boolean {
    const range = this.#staleIn(commit, session)
    if (range === undefined) return false
    if (!session.isForwarded || this.#readersOf(range).length > 0) return true
    // A follower that forwards commits may serve the pulls itself. Then this node sees no reader, but hears how far they have come.
    return commit.queueOffset > (this.#deps.pullOffsets.get(commit.topic, commit.group, commit.queueId) ?? 0)
  }

  /** The range that the position may stem from, if any. */
  #staleIn(position: GroupOffset, { remoteAddress }: ClientSession): PositionRange | undefined {
    const range = this.#rangeOf(position)
    if (range === undefined || this.#readersOf(range).includes(remoteAddress)) return undefined
    const { group, queueOffset } = position
    const last = this.#deps.clock.nowMs() < range.openUntilMs ? Infinity : range.last
    const isInRange = queueOffset > this.#committed(position) && queueOffset >= range.first && queueOffset <= last
    return isInRange && !needsResetNotification(this.#deps, group) ? range : undefined
  }

  #readersOf(range: PositionRange): readonly string[] {
    return this.#readers.get(range) ?? []
  }

  /** Drops the range once the group has passed it. */
  #rangeOf(queue: GroupQueue): PositionRange | undefined {
    const { deletedQueues } = this.#deps
    if (this.#unrecorded.size + deletedQueues.size === 0) return undefined
    const key = keyOf(queue)
    const range = this.#unrecorded.get(key) ?? deletedQueues.get(key)
    if (range === undefined || !this.#isPassed(queue, range)) return range
    this.#unrecorded.delete(key)
    if (this.#recording.isActive && deletedQueues.get(key) !== undefined) {
      this.#passed.add(key)
      this.#recording.start()
    }
    return undefined
  }

  async #record(): Promise<void> {
    const { deletedQueues, proposals } = this.#deps
    const ranges: KeyedRange[] = []
    for (const [key, { first, last, openUntilMs }] of this.#unrecorded)
      if (ranges.push([key, first, last, openUntilMs]) >= KEYS_PER_COMMAND) break
    const passed: string[] = []
    for (const key of this.#passed) {
      this.#passed.delete(key)
      const [topic, group, queueId] = keyParts(key)
      // The topic may have been deleted again since.
      const range = deletedQueues.get(key)
      const isPassed = range !== undefined && this.#isPassed({ topic, group, queueId }, range)
      if (isPassed && passed.push(key) >= KEYS_PER_COMMAND) break
    }
    if (passed.length + ranges.length > 0)
      await proposals.commandWithRecords(deletedQueueCommands.record(passed, ranges), [])
  }

  #isPassed(queue: GroupQueue, { last, openUntilMs }: PositionRange): boolean {
    return this.#committed(queue) >= last && this.#deps.clock.nowMs() >= openUntilMs
  }

  #committed({ topic, group, queueId }: GroupQueue): number {
    const { commits, offsets } = this.#deps
    return commits.pending(topic, group, queueId) ?? offsets.get(topic, group, queueId) ?? 0
  }
}
