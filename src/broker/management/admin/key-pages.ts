/**
 * Pages through the messages with a key, ID or tag, newest first. Each message is listed once: where it waits while it
 * is delayed or uncommitted, and otherwise in its topic.
 */
import { realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, recordQueueId, type StoredMessage } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { KeyCursor, KeyPage, KeyQuery } from '../../../store/index.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { idOf, SCHEDULE_TOPICS, Search } from '../message-status/search.ts'
import { adminOperations } from './operations.ts'

type Page = KeyPage<KeyCursor>

/** Leaves space for the header within the clients' 16 MiB frame limit. */
const BYTES_MAX = 15 * 1024 * 1024

const encodeCursor = ({ offset, older }: KeyCursor): string =>
  older === undefined ? `${offset}` : `${offset} ${older}`

const idOfRecord = ({ record }: Page['found'][number]): string | undefined => idOf(decodeRecord(record, 0))

function decodeCursor(cursor: string, endOffset: number): KeyCursor {
  if (cursor === 'first') return { offset: endOffset }
  const [, offset, older] = /^(\d{1,16})(?: (.*))?$/.exec(cursor) ?? []
  if (offset === undefined) throw brokerError('BROKER_INVALID_PARAMETER', 'cursor is malformed; pass it on unchanged')
  return { offset: Number(offset), older }
}

/** @param from is `first`, or one of the `cursors` of a page. */
export async function keyPageOf(deps: Messaging, context: RequestContext, query: KeyQuery, from: string) {
  const cursor = decodeCursor(from, deps.store.endOffset)
  const waiting: Page[] = []
  // The topic is searched last, so that a message that arrives there meanwhile is not missed in both places.
  for (const topic of cursor.older === undefined ? [SystemTopic.transactionHalf, ...SCHEDULE_TOPICS] : []) {
    waiting.push(await waitingPage(deps, context, query, topic, cursor))
  }
  const start = decodeCursor(from, deps.store.endOffset)
  const own = await storedPage(deps, query, start)
  const arrived = new Set(own.found.filter((one) => one.cursor.offset >= cursor.offset).map(idOfRecord))
  const stillWaiting = waiting.flatMap(({ found }) => found).filter((one) => !arrived.has(idOfRecord(one)))
  // The page is complete only down to the source that has come least far.
  const { next } = [...waiting, own].reduce((a, b) => ((a.next?.offset ?? 0) > (b.next?.offset ?? 0) ? a : b))
  const all = [...stillWaiting, ...own.found]
    .filter((one) => one.cursor.offset >= (next?.offset ?? 0))
    .sort((a, b) => b.cursor.offset - a.cursor.offset)
  let bytes = 0
  const found = all.filter(({ record }, at) => {
    bytes += record.length
    return at === 0 || bytes <= BYTES_MAX
  })
  const after = found.length < all.length ? found.at(-1)?.cursor : next
  return {
    records: found.map(({ record }) => record),
    cursors: [start, ...found.map((one) => one.cursor), ...(after === undefined ? [] : [after])].map(encodeCursor),
  }
}

async function waitingPage(
  deps: Messaging,
  context: RequestContext,
  query: KeyQuery,
  topic: string,
  cursor: KeyCursor,
): Promise<Page> {
  const accept = (record: Buffer): boolean => {
    const message = decodeRecord(record, 0)
    return (
      realDestination(message)?.topic === query.topic &&
      deps.authorizer.allowsMessage(adminOperations.viewMessage, context, message, onTopic(query.topic, 'Get'))
    )
  }
  const search = new Search(deps, context)
  const page = await deps.store.pageByKey({ ...query, topic, accept }, cursor)
  return filtered(page, (message) =>
    topic === SystemTopic.transactionHalf
      ? deps.halfMessages.isPending(message.queueOffset)
      : search.isScheduled(message),
  )
}

async function storedPage(deps: Messaging, query: KeyQuery, cursor: KeyCursor): Promise<Page> {
  const accept = (record: Buffer): boolean => !deps.isQueueClosed(query.topic, recordQueueId(record, 0))
  const page = await deps.store.pageByKey({ ...query, accept }, cursor)
  return cursor.older === undefined ? filtered(page, (message) => isFirstCopy(deps, query, message)) : page
}

/** Compaction, carrying and the return of a static queue write a message again, at the same place in its queue. */
async function isFirstCopy({ store }: Messaging, query: KeyQuery, message: StoredMessage): Promise<boolean> {
  const { queueId, queueOffset, storeTimestampMs, offset } = message
  const id = idOf(message)
  if (id === undefined) return true
  const accept = (record: Buffer): boolean => {
    const other = decodeRecord(record, 0)
    return other.queueId === queueId && other.queueOffset === queueOffset
  }
  const times = { beginMs: storeTimestampMs, endMs: storeTimestampMs }
  const { found } = await store.pageByKey(
    { ...query, key: id, isTag: false, maxCount: 1, accept, ...times },
    { offset },
  )
  return found.length === 0
}

async function filtered(page: Page, keeps: (message: StoredMessage) => boolean | Promise<boolean>): Promise<Page> {
  // Copies, because a record may be a view of a buffer that is reused while the search goes on.
  const copies = page.found.map(({ record, cursor }) => ({ record: Buffer.from(record), cursor }))
  const found = []
  for (const one of copies) if (await keeps(decodeRecord(one.record, 0))) found.push(one)
  return { found, next: page.next }
}
