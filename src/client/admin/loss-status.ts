/** Parses the data loss reports in a broker's runtime information. */
import { field, integerOf, listOf, parseBody, textOf } from '../core/java-json.ts'

export interface LossStatus {
  /** Term of the election that may have lost messages. */
  readonly term: number
  /** Upper bound of the loss. Infinity (null in JSON) if unknown. */
  readonly maxBytes: number
  /** Whether the election was unclean: it depended on possibly incomplete logs. */
  readonly isUnclean: boolean
  readonly found: (LossCount & { readonly reports: readonly (LossCount & LossReporter)[] }) | null
}

export interface LossCount {
  readonly messages: number
  readonly bytes: number
  /** Upper bound of the log bytes that could not be saved because of corruption or a power loss. */
  readonly unrecoverableBytes: number
}

interface LossReporter {
  readonly node: string
  /** The term in which the node was leader. */
  readonly term: number
}

/** A queue that was truncated below an offset that consumers had already reached. */
export interface TruncatedQueueStatus {
  readonly topic: string
  readonly queue: number
  readonly consumedOffset: number
  readonly maxOffset: number
}

/** Parses `raftmq.truncatedQueues` from a node's runtime information. */
export function parseTruncatedQueues(text: string | null): TruncatedQueueStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => ({
    topic: textOf(field(row, 'topic')) ?? '',
    queue: numberField(row, 'queueId'),
    consumedOffset: numberField(row, 'consumedQueueOffset'),
    maxOffset: numberField(row, 'end'),
  }))
}

/** The number of corrupt messages in a topic for which no replica has a valid copy. */
export interface CorruptMessagesStatus {
  readonly topic: string
  readonly messages: number
}

/** Parses `raftmq.corruptMessages` from a node's runtime information. */
export function parseCorruptMessages(text: string | null): CorruptMessagesStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => ({
    topic: textOf(field(row, 'topic')) ?? '',
    messages: numberField(row, 'messages'),
  }))
}

/** Parses `raftmq.losses` from a node's runtime information. */
export function parseLosses(text: string | null): LossStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => {
    const found = field(row, 'found')
    return {
      term: numberField(row, 'term'),
      maxBytes: integerOf(field(row, 'maxBytes')) ?? Infinity,
      isUnclean: field(row, 'isUnclean') === true,
      found:
        found === undefined
          ? null
          : { ...parseCount(found), reports: listOf(field(found, 'reports')).map(parseReport) },
    }
  })
}

const numberField = (row: unknown, name: string): number => integerOf(field(row, name)) ?? 0

const parseCount = (row: unknown): LossCount => ({
  messages: numberField(row, 'messages'),
  bytes: numberField(row, 'bytes'),
  unrecoverableBytes: numberField(row, 'corruptBytes'),
})

const parseReport = (row: unknown): LossCount & LossReporter => ({
  node: textOf(field(row, 'node')) ?? '',
  term: numberField(row, 'term'),
  ...parseCount(row),
})
