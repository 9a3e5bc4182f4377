/**
 * Searches a topic with an SQL92 filter. Each request does a bounded part of the scan, and the console keeps nothing in between, so a
 * requester cancels a scan by not continuing it.
 */
import * as z from 'zod'
import { missingGroups } from '../../client/admin/base/change-groups.ts'
import { pullPage } from '../../client/admin/messages/messages.ts'
import { compareText } from '../../client/core/message-queue.ts'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import { syntaxError, tokenize } from '../../filter/lexer.ts'
import { type ParsedFilter, parseFilter } from '../../filter/parser.ts'
import { evaluationUnits, isMatch } from '../../filter/sql-filter.ts'
import { sleep } from '../../lib/clock.ts'
import { pace, workMeter } from '../../lib/pacing.ts'
import type { Output, ParsedInput } from '../api/routes.ts'
import type { Message } from '../api/schemas.ts'
import { consoleError } from '../core/errors.ts'
import { type Converter, pacedDecompress } from '../../message/paced-compression.ts'
import { type Context, sum } from './context.ts'
import { messageViews } from './message-view.ts'
import { decodeToken, encodeToken } from './tokens.ts'
import { type QueueRange, READ_CONCURRENCY, readableRanges, storedBetween } from './topic-reader.ts'

const BODY = '$body'
/** The brokers' default limit. A compressed body can be far larger. */
const BODY_BYTES_MAX = 4 * 1024 * 1024
/** Bounds the work for one message. */
const BODY_USES_MAX = 8
const SLICE_MS = 1_000
const BATCH = 256
const STALL_MS = 100
/** About as many bytes of a body as a filter examines in one unit of `workMeter`. */
const BYTES_PER_UNIT = 128

const count = z.int().min(0)
/** `to` is fixed when the scan enters a queue, so that it ends even if producers are faster. */
const Cursor = z.object({ queueId: count, broker: z.string(), from: count, to: count, scanned: count, total: count })
type Place = Pick<z.infer<typeof Cursor>, 'queueId' | 'broker'>

const comparePlaces = (a: Place, b: Place): number => a.queueId - b.queueId || compareText(a.broker, b.broker)

export async function scanMessages(
  { topic, filter: text, cursor: token, limit, ...times }: ParsedInput<'scanMessages'>,
  { client, clock, signal }: Context,
): Promise<Output<'scanMessages'>> {
  const filter = parseFilter(text, true)
  checkCost(text)
  const cursor = token === undefined ? undefined : decodeToken('cursor', Cursor, token)
  const [{ isStatic }, all, unavailable] = await Promise.all([
    client.connection.requireRoute(topic),
    readableRanges(client, topic),
    missingGroups(client.connection, { topic }),
  ])
  // A static queue keeps its place in the scan when it moves to another broker group.
  const placeOf = ({ queue }: QueueRange): Place => ({
    queueId: queue.queueId,
    broker: isStatic === true ? '' : queue.brokerName,
  })
  const ranges = all
    .filter((range) => range.from < range.to && (cursor === undefined || comparePlaces(placeOf(range), cursor) >= 0))
    .sort((a, b) => comparePlaces(placeOf(a), placeOf(b)))
  let total = cursor?.total ?? 0
  const uncounted = cursor === undefined ? ranges.length : 0
  for (let at = 0; at < uncounted; at += READ_CONCURRENCY) {
    const part = ranges.slice(at, at + READ_CONCURRENCY).map((range) => storedBetween(client, range, times))
    total += sum((await Promise.all(part)).map(({ from, to }) => Math.max(0, to - from)))
  }

  const items: Message[] = []
  const [view, spend, deadlineMs] = [messageViews(), workMeter(clock), clock.monotonicMs() + SLICE_MS]
  let [scanned, unreadable] = [cursor?.scanned ?? 0, 0]
  const converter = { clock, owner: '', isWanted: () => !signal.aborted }
  let hasAdvanced = false
  const isOver = (): boolean => items.length >= limit || signal.aborted || clock.monotonicMs() >= deadlineMs
  const result = (next?: Omit<z.infer<typeof Cursor>, 'scanned' | 'total'>): Output<'scanMessages'> => ({
    items,
    cursor: next === undefined ? null : encodeToken({ ...next, scanned, total }),
    scanned,
    total: next === undefined ? scanned : Math.max(total, scanned),
    unreadable,
    unavailable,
  })
  for (const range of ranges) {
    const place = placeOf(range)
    const bounds =
      cursor !== undefined && comparePlaces(place, cursor) === 0 ? cursor : await storedBetween(client, range, times)
    const to = Math.min(bounds.to, range.to)
    let from = Math.max(bounds.from, range.from)
    const advance = (queueOffset: number): void => {
      scanned += Math.min(queueOffset, to) - from
      from = Math.min(queueOffset, to)
      hasAdvanced = true
    }
    // oxlint-disable-next-line no-unmodified-loop-condition -- `advance` moves `from`
    while (from < to) {
      if (hasAdvanced && isOver()) return result({ ...place, from, to })
      const { messages, next } = await pullPage(
        client.connection,
        range.address,
        range.queue,
        from,
        Math.min(BATCH, to - from),
      )
      if (next <= from) {
        // A quota or a replica that is behind must not make the rest of the queue look as if nothing in it matched.
        if (!hasAdvanced && isOver())
          throw consoleError(
            'CONSOLE_BUSY',
            `queue ${place.queueId} on ${range.queue.brokerName} returns no messages now; retry later`,
          )
        await sleep(clock, STALL_MS)
      } else if (messages.length === 0) advance(next)
      for (const message of messages) {
        await spend(5 + evaluationUnits(filter, message.bytes - message.storedBodyBytes))
        const verdict = message.queueOffset < to && (await examine(filter, message, converter))
        if (verdict === undefined) unreadable++
        else if (verdict) items.push(view(message))
        advance(message.queueOffset + 1)
        if (from === to || isOver()) break
      }
    }
  }
  return result()
}

function checkCost(text: string): void {
  const tokens = tokenize(text)
  const excess = tokens.filter((token) => token.kind === 'name' && token.text === BODY)[BODY_USES_MAX]
  if (excess !== undefined) throw syntaxError(text, excess.at, `${BODY} may be used at most ${BODY_USES_MAX} times`)
}

/** Undefined if the verdict depends on a body that cannot be examined. */
async function examine(
  filter: ParsedFilter,
  message: ReceivedMessage,
  converter: Converter,
): Promise<boolean | undefined> {
  const lookupWith = (body: () => string | null) => (slot: number) => {
    const name = filter.names[slot] ?? ''
    return name === BODY ? body() : (message.properties.get(name) ?? null)
  }
  const needed = { body: false }
  const withoutBody = lookupWith(() => {
    needed.body = true
    return null
  })
  const verdict = isMatch(filter, withoutBody)
  if (!needed.body) return verdict
  const plain = await pacedDecompress(message.storedBody, message.sysFlag, BODY_BYTES_MAX, converter)
  if (plain === undefined || plain.length > BODY_BYTES_MAX) return undefined
  const pause = (): Promise<void> | undefined => pace(converter.clock, plain.length / BYTES_PER_UNIT)
  await pause()
  const body = plain.toString()
  // Each search may take 30 ms, so they do not share a turn.
  const found = new Map<string, boolean>()
  for (const search of filter.searches) {
    await pause()
    if (!converter.isWanted()) return undefined
    found.set(search, body.includes(search))
  }
  const contains = (value: string, search: string): boolean | undefined =>
    value === body ? found.get(search) : undefined
  return isMatch(
    filter,
    Object.assign(
      lookupWith(() => body),
      { contains },
    ),
  )
}
