/**
 * On the leader: once a member has a filter again, copies the messages that the group has skipped meanwhile to its
 * retry topic. For an ordered group they become dead letters, because later ones have overtaken them.
 */
import { workMeter } from '../../../lib/pacing.ts'
import { draftFrom } from '../../../message/real-destination.ts'
import { decodeRecords, type RecordDraft, recordQueueOffset, type StoredMessage } from '../../../message/record.ts'
import { retryTopic } from '../../../message/topic-name.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import { deadLetterOf, failureProperties } from '../delivery/dead-letters.ts'
import { withAge } from '../delivery/retry-ages.ts'
import type { GroupReader } from '../script-filters/group-reader.ts'
import { filterCommands, type GroupFilter, keyOf, missedIn } from './filter-table.ts'
import { type AbsenceDeps, missersOf, selectorFor } from './member-absences.ts'

export interface MissedMessagesDeps extends AbsenceDeps {
  readonly reader: GroupReader
}

const PERIOD_MS = 1_000
/** Members first read again what they have skipped but not committed. A copy of that would be a duplicate. */
const SETTLE_MS = 5_000
const MESSAGES_PER_ENTRY = 256
const BYTES_PER_ENTRY = 1 << 20
/** For each queue in one run, so that a long absence does not delay other groups. */
const ENTRIES_MAX = 64

export class MissedMessages {
  readonly #deps: InTerm<MissedMessagesDeps>

  constructor(deps: InTerm<MissedMessagesDeps>) {
    this.#deps = deps
    const task = deps.tasks.every({ name: 'missed-messages', periodMs: PERIOD_MS }, async () => {
      const spend = workMeter(deps.clock)
      for (const filter of deps.groupFilters.all()) {
        for (const [queueId] of filter.missed) {
          await this.#deliver(keyOf(filter), queueId).catch((error: unknown) => task.skipped(keyOf(filter), error))
        }
        await spend(1 + 5 * filter.missed.length)
      }
    })
  }

  async #deliver(key: string, queueId: number): Promise<void> {
    const { groupFilters, reader, proposals, owners, stats } = this.#deps
    for (let entries = 0; entries < ENTRIES_MAX; entries++) {
      const filter = groupFilters.get(key)
      const from = filter && missedIn(filter, queueId)
      const end = filter && this.#endOf(filter, queueId)
      if (filter === undefined || from === undefined || end === undefined) return
      const { topic, group } = filter
      const owner = owners.ownerOf('groupFilters', key)
      const limits = { maxCount: MESSAGES_PER_ENTRY, maxBytes: BYTES_PER_ENTRY, owner }
      const pull = { topic, queueId, queueOffset: from, ...limits, ...this.#missedBy(filter, queueId, end.queueOffset) }
      const read = from < end.queueOffset ? await reader.pull(group, pull) : undefined
      const drafts: RecordDraft[] = []
      for (const message of (read?.slices ?? []).flatMap((slice) => decodeRecords(slice))) {
        drafts.push(await this.#copyOf(message, group, end.isOrdered, owner))
      }
      const next = read === undefined || read.nextQueueOffset >= end.queueOffset ? undefined : read.nextQueueOffset
      // If the member has left meanwhile, the group relies on the position again.
      if (next === from || this.#endOf(filter, queueId)?.queueOffset !== end.queueOffset) return
      await proposals.commandWithRecords(filterCommands.move({ key, queueId, from, next }), drafts)
      stats.delivered(drafts)
    }
  }

  /** Where the group has stopped skipping the filter's messages. Undefined while that is not known. */
  #endOf(filter: GroupFilter, queueId: number): { queueOffset: number; isOrdered: boolean } | undefined {
    const { memberAbsences, offsets, store, isFenced, isQueueClosed, clock } = this.#deps
    const { topic, group } = filter
    const found = memberAbsences.current?.readsFor(filter)
    if (found === undefined || clock.monotonicMs() - found.reads.sinceMs < SETTLE_MS) return undefined
    if (isQueueClosed(topic, queueId) || isFenced(topic, group)) return undefined
    const { max } = store.queue(topic, queueId)
    const isAtEnd = (offsets.get(topic, group, queueId) ?? 0) >= max
    const start = found.reads.starts.get(queueId) ?? (isAtEnd ? max : undefined)
    return start === undefined ? undefined : { queueOffset: Math.min(start, max), isOrdered: found.isOrdered }
  }

  /** Accepts the messages before `end` that match the filter, and that no other one has received. */
  #missedBy(filter: GroupFilter, queueId: number, end: number) {
    const filters = this.#deps.groupFilters.of(filter)
    return {
      accept: (record: Buffer): boolean =>
        recordQueueOffset(record, 0) < end && missersOf(filters, queueId, record).includes(filter),
      acceptUnits: (bytes: number): number => 1 + sumOf(filters, (one) => selectorFor(one).units(bytes)),
    }
  }

  async #copyOf(message: StoredMessage, group: string, isOrdered: boolean, owner: string): Promise<RecordDraft> {
    const { autoCreate, topics } = this.#deps
    const topic = retryTopic(group)
    if (isOrdered || !topics.has(topic)) {
      return deadLetterOf(autoCreate, message, { group, owner, reconsumeTimes: message.reconsumeTimes })
    }
    const properties = withAge(failureProperties(message, 0, undefined), message, topics).toBuffer()
    return draftFrom(message, { topic, queueId: 0, preparedTransactionOffset: 0, properties })
  }
}
