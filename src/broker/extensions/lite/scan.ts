/**
 * Reads the parent topic of a wildcard group in the order of the log. That keeps the messages of each key in order,
 * even if they are in different queues.
 */
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { listingsOf, liteQueueName } from '../../../message/logical-queues.ts'
import { recordOffset, recordQueueId, recordQueueOffset, splitRecords } from '../../../message/record.ts'
import type { DeliveryServices } from '../../messaging/delivery/services.ts'
import { PER_KEY_MAX } from './keys.ts'

export interface LiteMessage {
  /** The message's position in its lite topic, not in the parent topic. */
  readonly queueOffset: number
  readonly record: Buffer
}

/** The messages of one key that a scan has passed. */
export interface Found {
  readonly key: string
  readonly first: number
  end: number
  /** Copies of the key's first messages, so that their pop need not read them again. */
  readonly messages: LiteMessage[]
}

export interface ScanLimits {
  /** The most keys for which `isNew` holds that one scan may find. */
  readonly newKeys: number
  readonly isNew: (key: string) => boolean
  /** The most bytes that all `Found.messages` may hold together. */
  readonly copiedBytes: number
}

const MESSAGES_MAX = 4_096
const BYTES_MAX = 8 << 20
const READ_MESSAGES = 1_024
const READ_BYTES = 2 << 20

/** The key of a record of `topic`, and its queue offset in that key. Undefined for a message without a key. */
export function keyIn(
  topic: string,
  record: Buffer,
): { readonly key: string; readonly queueOffset: number } | undefined {
  const prefix = liteQueueName(topic, '')
  const listing = listingsOf(record).find(({ name }) => name.startsWith(prefix))
  return listing && { key: listing.name.slice(prefix.length), queueOffset: listing.queueOffset }
}

export function hasUnscanned({ store }: DeliveryServices, topic: string, cursor: readonly number[]): boolean {
  return store.queueIds(topic).some((queueId) => store.queue(topic, queueId).max > (cursor[queueId] ?? 0))
}

/** Scans a bounded number of messages after `cursor`. `to` is the new cursor. */
export async function scan(deps: DeliveryServices, topic: string, cursor: readonly number[], limits: ScanLimits) {
  const { store, corruptMessages, clock } = deps
  const to = [...cursor]
  // The ends of all queues are read in the same turn. Every message that precedes one of these ends in the log is
  // therefore within the ends too, and the scan cannot miss an earlier message of a key in another queue.
  const queues = store.queueIds(topic).flatMap((queueId) => {
    const { min, max } = store.queue(topic, queueId)
    while (to.length <= queueId) to.push(0)
    const next = Math.max(to[queueId] ?? 0, min)
    to[queueId] = next
    return next < max ? { queueId, next, max, lastOffset: -1 } : []
  })
  const maxCount = Math.ceil(READ_MESSAGES / queues.length)
  const maxBytes = Math.ceil(READ_BYTES / queues.length)
  const found = new Map<string, Found>()
  const loan = new BufferLoan()
  const spend = workMeter(clock)
  let messages = 0
  let bytes = 0
  let copiedBytes = 0
  let newKeys = 0
  let unmerged: Buffer[] = []

  /** False if the scan is full. */
  function add(record: Buffer): boolean {
    if (messages >= MESSAGES_MAX || bytes >= BYTES_MAX) return false
    const listing = keyIn(topic, record)
    if (listing !== undefined) {
      const { key, queueOffset } = listing
      let own = found.get(key)
      if (own === undefined) {
        if (limits.isNew(key) && ++newKeys > limits.newKeys) return false
        own = { key, first: queueOffset, end: queueOffset, messages: [] }
        found.set(key, own)
      }
      const isNext = own.first + own.messages.length === queueOffset && own.messages.length < PER_KEY_MAX
      if (isNext) copiedBytes += record.length
      if (isNext && copiedBytes <= limits.copiedBytes) {
        own.messages.push({ queueOffset, record: Buffer.from(record) })
      }
      own.end = Math.max(own.end, queueOffset + 1)
    }
    messages++
    bytes += record.length
    to[recordQueueId(record, 0)] = recordQueueOffset(record, 0) + 1
    return true
  }

  try {
    for (let frontier = -1; frontier < Infinity;) {
      for (const queue of queues) {
        const { queueId, next: queueOffset, max, lastOffset } = queue
        if (queueOffset >= max || lastOffset > frontier) continue
        const count = Math.min(maxCount, max - queueOffset)
        const read = await corruptMessages.pull({ topic, queueId, queueOffset, maxCount: count, maxBytes, loan })
        if (read.nextQueueOffset <= queueOffset) return { to, found: [...found.values()] }
        queue.next = read.nextQueueOffset
        for (const record of read.slices.flatMap(splitRecords)) {
          if (recordQueueOffset(record, 0) >= max) break
          unmerged.push(record)
          queue.lastOffset = recordOffset(record, 0)
        }
        await spend(5 + 2 * read.count)
      }
      // Records can be merged in log order only up to the frontier, because a queue that is not read to its end may
      // have its next record right after the last one that was read.
      frontier = Math.min(...queues.map(({ next, max, lastOffset }) => (next < max ? lastOffset : Infinity)))
      const sorted = unmerged
        .map((record) => ({ record, offset: recordOffset(record, 0) }))
        .sort((a, b) => a.offset - b.offset)
      unmerged = []
      for (const { record, offset } of sorted) {
        if (offset > frontier) unmerged.push(record)
        else if (!add(record)) return { to, found: [...found.values()] }
      }
    }
    // Move the cursor to the ends. `add` has not done so if the last messages of a queue are lost or deleted.
    for (const { queueId, max } of queues) to[queueId] = Math.max(to[queueId] ?? 0, max)
    return { to, found: [...found.values()] }
  } finally {
    loan.end()
  }
}
