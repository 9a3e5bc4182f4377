/** Lists the messages that consumers cannot see yet: scheduled messages and the half messages of open transactions. */
import { realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, type StoredMessage } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import { isCorruption, type MessageStore, type TimerIndex } from '../../../store/index.ts'
import type { ResultOf } from '../../foundation/api/operation.ts'
import type { Authorizer } from '../../foundation/auth/authorizer.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import { type DelayLevels, delayQueueId, highestLevel } from '../../messaging/schedule/delay-levels.ts'
import type { DelayOffsets } from '../../messaging/schedule/delay-offsets.ts'
import { checkTimesOf, beginMsOf } from '../../messaging/transaction/half-messages.ts'
import type { PendingHalfMessages } from '../../messaging/transaction/pending-half-messages.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'

export interface PendingMessagesDeps {
  readonly authorizer: Authorizer
  readonly store: Pick<MessageStore, 'recordAt' | 'queueBounds' | 'queueIds' | 'units'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
  readonly timerIndex: Pick<TimerIndex, 'due'>
  readonly delayLevels: DelayLevels
  readonly delayOffsets: DelayOffsets
  readonly halfMessages: Pick<PendingHalfMessages, 'next'>
}

/** Pending messages in the order of `atMs`. */
interface Source {
  /** Up to `count` CommitLog offsets. */
  readonly offsets: (count: number) => Promise<readonly number[]>
  readonly atMs: (message: StoredMessage) => number
}

type Pending = ResultOf<typeof adminOperations.listPendingMessages>['messages'][number]

const LIST_MAX = 1_000
/** There is no index by topic, so each source is scanned, and only up to these limits. */
const SCAN_MESSAGES_MAX = 4_096
const SCAN_BYTES_MAX = 32 * 1024 * 1024
/** The size limit of a result. The first record is returned even if it is larger. */
const RESULT_BYTES_MAX = 4 * 1024 * 1024
/** Later than any timer, and within the range of the index's keys. */
const END_OF_TIME_MS = 2 ** 47

export function pendingMessageHandlers(deps: PendingMessagesDeps) {
  const { store, authorizer } = deps

  return {
    async listPendingMessages({ kind, topic, maxCount }, context) {
      await deps.leadership.readBarrier()
      const limit = Math.max(0, Math.min(maxCount, LIST_MAX))
      const isListed = (message: StoredMessage): boolean => {
        const destination = realDestination(message)?.topic
        if (destination === undefined || destination !== (topic ?? destination)) return false
        return authorizer.allowsMessage(adminOperations.viewMessage, context, message, onTopic(destination, 'Get'))
      }
      const found: Pending[] = []
      let isTruncated = false
      for (const source of kind === 'scheduled' ? scheduledSources(deps) : [transactionSource(deps)]) {
        const offsets = await source.offsets(SCAN_MESSAGES_MAX + 1)
        let scanned = 0
        let scannedBytes = 0
        let listed = 0
        for (const offset of offsets.slice(0, SCAN_MESSAGES_MAX)) {
          if (listed === limit || scannedBytes > SCAN_BYTES_MAX) break
          const record = await store.recordAt(offset).catch(skipCorruption)
          scanned++
          if (record === undefined) continue
          scannedBytes += record.length
          const message = decodeRecord(record, 0)
          if (!isListed(message)) continue
          listed++
          // A copy, because the record may be a view of a buffer that is reused while the scan goes on.
          found.push({ record: Buffer.from(record), atMs: source.atMs(message), checks: checkTimesOf(message) })
        }
        isTruncated = keepEarliest(found, limit) || scanned < offsets.length || isTruncated
      }
      return { messages: found, isTruncated }
    },
  } satisfies Partial<AdminHandlers>
}

/** Sorts `messages` and cuts it to the limits. Returns whether any were dropped. */
function keepEarliest(messages: Pending[], limit: number): boolean {
  let bytes = 0
  messages.sort((a, b) => a.atMs - b.atMs)
  const end = messages.findIndex(({ record }, at) => {
    bytes += record.length
    return at >= limit || (bytes > RESULT_BYTES_MAX && at > 0)
  })
  return end >= 0 && messages.splice(end).length > 0
}

function skipCorruption(error: unknown): undefined {
  if (!isCorruption(error)) throw error
  return undefined
}

function scheduledSources({ store, timerIndex, delayLevels, delayOffsets }: PendingMessagesDeps): Source[] {
  const dueTimes = new Map<number, number>()
  const timers: Source = {
    async offsets(count) {
      for (const { offset, dueMs } of await timerIndex.due(END_OF_TIME_MS, count)) dueTimes.set(offset, dueMs)
      return [...dueTimes.keys()]
    },
    atMs: ({ offset }) => dueTimes.get(offset) ?? 0,
  }
  const ofLevel = (level: number): Source => ({
    async offsets(count) {
      const bounds = store.queueBounds(SystemTopic.schedule, delayQueueId(level))
      if (bounds === undefined) return []
      const from = Math.max(bounds.min, delayOffsets.get(level))
      return (await store.units(SystemTopic.schedule, delayQueueId(level), { from, count })).map(({ offset }) => offset)
    },
    atMs: ({ storeTimestampMs }) => storeTimestampMs + delayLevels.delayMs(level),
  })
  return [timers, ...Array.from({ length: highestLevel(delayLevels, store) }, (_, at) => ofLevel(at + 1))]
}

function transactionSource({ store, halfMessages }: PendingMessagesDeps): Source {
  return {
    async offsets(count) {
      const end = store.queueBounds(SystemTopic.transactionHalf, 0)?.max ?? 0
      const offsets: number[] = []
      let from = halfMessages.next(0, end)
      for (; from !== undefined && offsets.length < count; from = halfMessages.next(from + 1, end)) {
        const [unit] = await store.units(SystemTopic.transactionHalf, 0, { from, count: 1 })
        if (unit !== undefined) offsets.push(unit.offset)
      }
      return offsets
    },
    atMs: beginMsOf,
  }
}
