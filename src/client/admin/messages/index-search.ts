/** Queries the brokers' index of keys, IDs and tags (QUERY_MESSAGE). */
import { strings } from '../../../domain/contracts/contract.ts'
import { PropertyName } from '../../../message/properties.ts'
import { isPendingTopic } from '../../../message/real-destination.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { rejection } from '../../core/broker-client.ts'
import { receivedMessages, type ReceivedMessage } from '../../core/received-message.ts'
import { decodeJson } from '../../core/responses.ts'
import type { BrokerGroup, TopicRoute } from '../../core/topic-route.ts'
import { readAddress, type AdminConnection } from '../base/connection.ts'

export const LATEST_MS = Number.MAX_SAFE_INTEGER
/** What a broker returns for one query at most (RocketMQ's maxMsgsNumBatch). */
export const MATCHES_MAX = 64
/** Bounds the requests to a broker group for one page. */
const REQUESTS_MAX = 16
const FIRST = 'first'

/** Request fields per index, and a predicate that filters out hash collisions. */
const indexes = {
  key: { fields: {}, matches: (message: ReceivedMessage, key: string) => message.keys.includes(key) },
  tag: { fields: { indexType: 'T' }, matches: (message: ReceivedMessage, tag: string) => message.tag === tag },
  unique: {
    fields: { _UNIQUE_KEY_QUERY: 'true' },
    matches: (message: ReceivedMessage, id: string) => message.messageId === id,
  },
} as const

export type IndexName = keyof typeof indexes

interface Range {
  readonly topic: string
  /** Store times, both inclusive. */
  readonly fromMs?: number | undefined
  readonly toMs?: number | undefined
}

interface Lookup extends Range {
  readonly index: IndexName
  readonly key: string
}

/** The broker groups that may have more matches, each with its own cursor. */
export type IndexCursor = readonly (readonly [broker: string, cursor: string])[]

export interface IndexSearch extends Lookup {
  readonly accept?: (message: ReceivedMessage) => boolean
  readonly cursor: IndexCursor | undefined
  readonly limit: number
}

export interface IndexPage {
  /** Newest first. There may be fewer than the limit, or none, although more follow. */
  readonly messages: ReceivedMessage[]
  /** Undefined on the last page. */
  readonly cursor: IndexCursor | undefined
  /** A broker that has no cursors, such as RocketMQ's, may have further matches. */
  readonly isIncomplete: boolean
}

const byAge = (a: ReceivedMessage, b: ReceivedMessage): number =>
  a.storeTimestampMs - b.storeTimestampMs || a.queueOffset - b.queueOffset

async function ask(
  connection: AdminConnection,
  group: BrokerGroup,
  { topic, fromMs = 0, toMs = LATEST_MS, index, key }: Lookup,
  paging: { readonly maxNum: number; readonly raftmqCursor?: string },
): Promise<{ messages: ReceivedMessage[]; cursors: string | undefined }> {
  const header = { topic, key, beginTimestamp: fromMs, endTimestamp: toMs, ...paging, ...indexes[index].fields }
  const response = await connection.invoke(readAddress(group), { code: RequestCode.QUERY_MESSAGE, header })
  if (response.code === ResponseCode.QUERY_NOT_FOUND) return { messages: [], cursors: undefined }
  if (response.code !== ResponseCode.SUCCESS) throw rejection(response)
  return { messages: receivedMessages(response.body, group, true), cursors: response.fields.get('raftmqCursors') }
}

/** The newest `max` matches in the topic of every broker group of the route, oldest first. */
export async function queryIndex(
  connection: AdminConnection,
  route: TopicRoute,
  { max = MATCHES_MAX, ...range }: Range & { readonly max?: number | undefined },
  key: string,
  index: IndexName,
): Promise<ReceivedMessage[]> {
  const found = await Promise.all(
    [...route.brokers.values()].map((group) => ask(connection, group, { ...range, index, key }, { maxNum: max })),
  )
  return found
    .flatMap(({ messages }) => messages)
    .filter((message) => message.storedTopic === range.topic && indexes[index].matches(message, key))
    .sort(byAge)
}

/** The matches of one broker group, which are fetched as they are taken. */
class Matches {
  readonly group: BrokerGroup
  /** What continues after the messages that were taken; undefined if there are no more. */
  cursor: string | undefined
  isIncomplete = false
  requests = 0
  #fetched: { readonly message: ReceivedMessage; readonly cursor: string }[] = []
  #next: string | undefined

  constructor(group: BrokerGroup, cursor: string) {
    this.group = group
    this.cursor = cursor
  }

  get head(): ReceivedMessage | undefined {
    return this.#fetched[0]?.message
  }

  take(): void {
    const taken = this.#fetched.shift()
    this.cursor = this.#fetched.length === 0 ? this.#next : taken?.cursor
  }

  async fetch(connection: AdminConnection, search: IndexSearch): Promise<void> {
    const { cursor = FIRST } = this
    this.requests++
    const { messages, cursors } = await ask(connection, this.group, search, {
      maxNum: MATCHES_MAX,
      raftmqCursor: cursor,
    })
    if (cursors === undefined) {
      // Such a broker always returns its newest matches.
      const end = cursor === FIRST ? Infinity : Number.parseInt(cursor, 10)
      const rest = messages.filter(({ offset }) => offset < end).sort((a, b) => b.offset - a.offset)
      this.#fetched = rest.map((message) => ({ message, cursor: String(message.offset) }))
      this.cursor = String((rest[0]?.offset ?? 0) + 1)
      this.#next = undefined
      this.isIncomplete = messages.length >= MATCHES_MAX
    } else {
      const [start, ...all] = decodeJson(strings, 'cursors', cursors)
      // Even if nothing is taken for this page, the next one must not begin with newer messages.
      this.cursor = start
      this.#fetched = messages.map((message, at) => ({ message, cursor: all[at] ?? '' }))
      this.#next = all[messages.length]
    }
    this.#fetched = this.#fetched.filter(({ message }) => isMatch(search, message))
    if (this.#fetched.length === 0) this.cursor = this.#next
  }
}

function isMatch({ topic, index, key, accept }: IndexSearch, message: ReceivedMessage): boolean {
  const { storedTopic } = message
  const waitsFor = isPendingTopic(storedTopic) ? message.property(PropertyName.REAL_TOPIC) : undefined
  return (
    (storedTopic === topic || waitsFor === topic) && indexes[index].matches(message, key) && accept?.(message) !== false
  )
}

/**
 * One page of the matches of all broker groups, including delayed and uncommitted messages.
 * @throws `CLIENT_NO_ROUTE` if the topic does not exist.
 */
export async function indexPage(connection: AdminConnection, search: IndexSearch): Promise<IndexPage> {
  const { brokers } = await connection.requireRoute(search.topic)
  const cursors = new Map(search.cursor ?? [...brokers.keys()].map((name) => [name, FIRST] as const))
  const sources = [...brokers.values()].flatMap((group) => {
    const cursor = cursors.get(group.brokerName)
    return cursor === undefined ? [] : [new Matches(group, cursor)]
  })
  const messages: ReceivedMessage[] = []
  while (messages.length < search.limit) {
    // The newest message is known only when every group that has more has shown its next one.
    const empty = sources.filter(({ head, cursor }) => head === undefined && cursor !== undefined)
    if (empty.some(({ requests }) => requests === REQUESTS_MAX)) break
    const results = await Promise.allSettled(empty.map((source) => source.fetch(connection, search)))
    const failure = results.find((result) => result.status === 'rejected')
    // What was found is returned although older messages, such as tiered ones, cannot be read. The next page fails.
    if (failure !== undefined && messages.length === 0) throw failure.reason
    if (failure !== undefined) break
    if (empty.length > 0) continue
    const [newest] = sources.flatMap(({ head }) => head ?? []).sort((a, b) => byAge(b, a))
    if (newest === undefined) break
    sources.find(({ head }) => head === newest)?.take()
    messages.push(newest)
    // An ID is unique, so one match makes a search of older messages unnecessary.
    if (search.index === 'unique' && sources.every(({ head }) => head === undefined)) break
  }
  const rest = sources.flatMap(({ group, cursor }) =>
    cursor === undefined ? [] : [[group.brokerName, cursor] as const],
  )
  return {
    messages,
    cursor: rest.length === 0 ? undefined : rest,
    isIncomplete: sources.some(({ isIncomplete }) => isIncomplete),
  }
}
