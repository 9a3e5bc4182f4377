/**
 * Recognizes the positions that consumers still hold in a deleted topic. A pending reset (`pull-resets.ts`) ends with the first
 * member that starts on the recreated topic. Another member may have been paused until later, and would continue at its old position.
 *
 * Such a position lies between the group's last offset in the deleted queue and the end of that queue. Until the group has passed
 * that range, a connection may use it only if it has been seen elsewhere in the new queue. Any other is sent to the group's offset,
 * which at worst repeats messages. Every node keeps this state from the deletions that it applies, so it survives a failover.
 */
import type { MessageStore } from '../../../store/index.ts'
import type { ClientSession } from '../../foundation/api/context.ts'
import type { TopicQueueCount } from '../../foundation/common/ports.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { ConsumerOffsets, GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import { resettable } from './deleted-topics.ts'
import { GroupQueueMap } from './group-queue-map.ts'
import type { GroupOffset, OffsetCommits } from './offset-commits.ts'
import { needsResetNotification, type PullingGroupsDeps } from './pulling-groups.ts'

export interface StalePositionsDeps extends Omit<PullingGroupsDeps, 'requestModes'> {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup'>
  readonly offsets: Pick<ConsumerOffsets, 'get' | 'groupsOfTopic'>
  readonly commits: Pick<OffsetCommits, 'pending'>
  readonly store: Pick<MessageStore, 'queueBounds'>
}

interface Range extends GroupQueue {
  readonly first: number
  readonly last: number
  /** The addresses of the latest connections that are known to read the new queue. */
  readers: readonly string[]
}

const READERS_MAX = 4

export class StalePositions {
  readonly #deps: StalePositionsDeps
  readonly #ranges: GroupQueueMap<Range>

  constructor(deps: StalePositionsDeps, budget: Budget) {
    this.#deps = deps
    this.#ranges = new GroupQueueMap(budget)
  }

  deletingTopic({ topicName: topic, readQueueNums }: TopicQueueCount): void {
    const { clients, offsets, store } = this.#deps
    const groups = new Set([...clients.consumerGroups(topic), ...offsets.groupsOfTopic(topic)])
    for (const group of resettable([...groups], readQueueNums)) {
      for (let queueId = 0; queueId < readQueueNums; queueId++) {
        // A consumer may have slept through an earlier deletion too.
        const earlier = this.#rangeOf({ topic, group, queueId })
        const first = Math.min(offsets.get(topic, group, queueId) ?? 0, earlier?.first ?? Infinity)
        const last = Math.max(store.queueBounds(topic, queueId)?.max ?? 0, earlier?.last ?? 0)
        if (last > 0) this.#ranges.set({ topic, group, queueId, first, last, readers: [] }, BROKER_OWNER)
      }
    }
  }

  /** Records that the connection takes its position from the new queue. */
  addReader(queue: GroupQueue, { remoteAddress }: ClientSession): void {
    const range = this.#rangeOf(queue)
    if (range === undefined || range.readers.includes(remoteAddress)) return
    range.readers = [...range.readers, remoteAddress].slice(-READERS_MAX)
  }

  /** The offset to redirect a pull to; undefined if it needs no reset. */
  resetTarget(pull: GroupOffset, session: ClientSession): number | undefined {
    if (this.#isStale(pull, session)) return this.#committed(pull)
    this.addReader(pull, session)
    return undefined
  }

  isStaleCommit(commit: GroupOffset, session: ClientSession): boolean {
    // A follower that forwards commits may serve the pulls itself, in which case this node sees no reader.
    return this.#isStale(commit, session) && (!session.isForwarded || this.#rangeOf(commit)?.readers.length !== 0)
  }

  #isStale(position: GroupOffset, { remoteAddress }: ClientSession): boolean {
    const range = this.#rangeOf(position)
    if (range === undefined || range.readers.includes(remoteAddress)) return false
    const { group, queueOffset } = position
    const isInRange = queueOffset > this.#committed(position) && queueOffset >= range.first && queueOffset <= range.last
    return isInRange && !needsResetNotification(this.#deps, group)
  }

  /** Drops the range once the group has passed it. */
  #rangeOf(queue: GroupQueue): Range | undefined {
    const { topic, group, queueId } = queue
    const range = this.#ranges.size === 0 ? undefined : this.#ranges.get(topic, group, queueId)
    if (range === undefined || this.#committed(queue) < range.last) return range
    this.#ranges.delete(topic, group, queueId)
    return undefined
  }

  #committed({ topic, group, queueId }: GroupQueue): number {
    const { commits, offsets } = this.#deps
    return commits.pending(topic, group, queueId) ?? offsets.get(topic, group, queueId) ?? 0
  }
}
