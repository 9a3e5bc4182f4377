/** Reads the queues of a topic in the order of store time, without consuming. */
import * as z from 'zod'
import { readAddress } from '../../client/admin/base/connection.ts'
import { pullStored } from '../../client/admin/messages/messages.ts'
import { searchOffset } from '../../client/core/broker-client.ts'
import { type MessageQueue, queueKey } from '../../client/core/message-queue.ts'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import { reportContracts } from '../../domain/contracts/reports.ts'
import type { Output } from '../api/routes.ts'
import type { Message } from '../api/schemas.ts'
import type { ConsoleClient } from '../core/cluster-client.ts'
import { sum } from './context.ts'
import { decodeToken, encodeToken } from './tokens.ts'

/** The queue offsets `[from, to)`. */
export interface QueueRange {
  readonly queue: MessageQueue
  readonly address: string
  readonly from: number
  readonly to: number
  /** Whether the queue has offsets without a message. */
  readonly hasGaps: boolean
}

type WholeQueue = QueueRange & { readonly messages: number }

interface Paging {
  readonly cursor?: string | undefined
  readonly limit: number
}

type View = (message: ReceivedMessage) => Message

/** Queue offsets by broker group and queue ID. */
const Cursor = z.array(z.tuple([z.string(), z.array(z.int().min(0).nullable())]))
const BATCH_MAX = 32
export const READ_CONCURRENCY = 16

/** The retained messages of every readable queue. */
export async function readableRanges({ admin, connection }: ConsoleClient, topic: string): Promise<WholeQueue[]> {
  const [route, stats] = await Promise.all([connection.requireRoute(topic), admin.topicStats(topic)])
  const readable = new Set(route.readQueues.map(queueKey))
  return stats.flatMap(({ queue, minOffset: from, maxOffset: to, messages }) => {
    const group = route.brokers.get(queue.brokerName)
    return group !== undefined && readable.has(queueKey(queue))
      ? [{ queue, address: readAddress(group), from, to, messages, hasGaps: messages < to - from }]
      : []
  })
}

/** The number of messages in each range. They belong to different queues of one topic. Only a broker knows the gaps. */
export async function countsOf(
  { connection }: ConsoleClient,
  ranges: readonly Omit<QueueRange, 'address'>[],
): Promise<number[]> {
  const counts = new Map<string, number | undefined>()
  const sparse = ranges.filter(({ hasGaps, from, to }) => hasGaps && from < to)
  for (const [brokerName, { topic }] of new Map(sparse.map(({ queue }) => [queue.brokerName, queue]))) {
    const own = sparse.filter(({ queue }) => queue.brokerName === brokerName)
    const request = { topic, ranges: own.map(({ queue: { queueId }, from, to }) => ({ queueId, from, to })) }
    const stats = await connection.call(brokerName, reportContracts.getTopicStats, request)
    for (const [queue, { messages }] of stats.offsetTable) counts.set(queueKey(queue), messages)
  }
  const asked = new Set(sparse)
  return ranges.map(
    (one) => (asked.has(one) ? counts.get(queueKey(one.queue)) : undefined) ?? Math.max(0, one.to - one.from),
  )
}

/** The part of a range that was stored from `fromMs` to `toMs`, both inclusive. */
export async function storedBetween(
  { connection }: ConsoleClient,
  range: QueueRange,
  { fromMs, toMs }: { readonly fromMs?: number | undefined; readonly toMs?: number | undefined },
): Promise<QueueRange> {
  const { queue, address, from, to } = range
  const offsetAt = (timestampMs: number): Promise<number> =>
    searchOffset(connection.invoke, address, { queue, timestampMs })
  if (from === to) return range
  return {
    ...range,
    from: fromMs === undefined ? from : await offsetAt(fromMs),
    to: toMs === undefined ? to : await offsetAt(Math.min(toMs + 1, Number.MAX_SAFE_INTEGER)),
  }
}

/** The oldest messages after the cursor. The returned cursor is null if there are no more. */
export async function readPage(
  client: ConsoleClient,
  all: readonly QueueRange[],
  { cursor, limit }: Paging,
  view: View,
): Promise<{ items: Message[]; cursor: string | null }> {
  const ranges = after(all, cursor)
  const { items, hasMore } = await merge(client, ranges, { limit, isBackward: false, view })
  const nextOffset = ({ queue, from }: QueueRange): number => {
    const last = items.findLast(({ broker, queueId }) => broker === queue.brokerName && queueId === queue.queueId)
    return last === undefined ? from : last.queueOffset + 1
  }
  return { items, cursor: hasMore ? cursorOf(ranges, nextOffset) : null }
}

/** The newest messages after the cursor, oldest first. */
export async function readTail(
  client: ConsoleClient,
  all: readonly WholeQueue[],
  { cursor, limit }: Paging,
  view: View,
): Promise<Output<'tailMessages'>> {
  const ranges = after(all, cursor)
  const { items, hasMore } = await merge(client, ranges, { limit, isBackward: true, view })
  const skipped = cursor === undefined || !hasMore ? 0 : sum(await countsOf(client, ranges)) - items.length
  const retained = sum(all.map(({ messages }) => messages))
  return { items: items.toReversed(), cursor: cursorOf(ranges, ({ to }) => to), skipped, retained }
}

function after(ranges: readonly QueueRange[], cursor: string | undefined): readonly QueueRange[] {
  const offsets = new Map(cursor === undefined ? [] : decodeToken('cursor', Cursor, cursor))
  return ranges.map((range) => {
    const offset = offsets.get(range.queue.brokerName)?.[range.queue.queueId] ?? 0
    return { ...range, from: Math.min(Math.max(range.from, offset), range.to) }
  })
}

function cursorOf(ranges: readonly QueueRange[], offsetOf: (range: QueueRange) => number): string {
  const offsets = new Map<string, number[]>()
  for (const range of ranges) offsets.getOrInsert(range.queue.brokerName, [])[range.queue.queueId] = offsetOf(range)
  return encodeToken([...offsets])
}

/** A k-way merge that reads each queue only as far as needed. */
async function merge(
  client: ConsoleClient,
  ranges: readonly QueueRange[],
  { limit, isBackward, view }: { readonly limit: number; readonly isBackward: boolean; readonly view: View },
): Promise<{ items: Message[]; hasMore: boolean }> {
  const nonEmpty = ranges.filter(({ from, to }) => from < to)
  const size = Math.min(BATCH_MAX, Math.ceil(limit / nonEmpty.length))
  /**
   * Up to `count` messages. Queue offsets can have gaps, so a range may have fewer than its length.
   */
  async function batchOf({ queue, address, from, to }: QueueRange, count: number): Promise<Message[]> {
    const batch: Message[] = []
    // A response is limited in bytes, so a batch can take several.
    for (let next = from; next < to && batch.length < count;) {
      const max = Math.min(to - next, count - batch.length)
      const messages = await pullStored(client.connection, address, queue, next, max)
      batch.push(...messages.filter(({ queueOffset }) => queueOffset < to).map(view))
      next = (messages.at(-1)?.queueOffset ?? to) + 1
    }
    return batch
  }

  async function* forward(range: QueueRange): AsyncGenerator<Message, undefined> {
    for (let { from } = range; from < range.to;) {
      const batch = await batchOf({ ...range, from }, size)
      yield* batch
      from = (batch.at(-1)?.queueOffset ?? range.to) + 1
    }
    return undefined
  }

  /** Pulls only read forward, so the window doubles across a gap, and is halved while it has too many messages. */
  async function* backward(range: QueueRange): AsyncGenerator<Message, undefined> {
    for (let to = range.to, width = size, mayGrow = true; to > range.from;) {
      const from = Math.max(range.from, to - width)
      const batch = await batchOf({ ...range, from, to }, 2 * size + 1)
      if (batch.length > 2 * size) {
        width = Math.ceil((to - from) / 2)
        mayGrow = false
        continue
      }
      yield* batch.toReversed()
      if (mayGrow && batch.length < size) width *= 2
      to = from
      mayGrow = true
    }
    return undefined
  }

  const read = isBackward ? backward : forward
  const sources = nonEmpty.map((range) => ({ rest: read(range), head: undefined as Message | undefined }))
  type Source = (typeof sources)[number]
  const advance = async (source: Source): Promise<void> => {
    source.head = (await source.rest.next()).value
  }
  for (let at = 0; at < sources.length; at += READ_CONCURRENCY) {
    await Promise.all(sources.slice(at, at + READ_CONCURRENCY).map(advance))
  }
  const rank = ({ head }: Source): number => (head === undefined ? Infinity : head.storedAtMs * (isBackward ? -1 : 1))
  const items: Message[] = []
  while (items.length < limit && sources.length > 0) {
    const first = sources.reduce((best, source) => (rank(source) < rank(best) ? source : best))
    if (first.head === undefined) break
    items.push(first.head)
    await advance(first)
  }
  return { items, hasMore: sources.some(({ head }) => head !== undefined) }
}
