/** Parses the data loss reports in a broker's runtime information. */
import { field, integerOf, listOf, parseBody, textOf } from '../core/java-json.ts'

export interface LossStatus {
  /** Term of the election that may have lost messages. */
  readonly term: number
  /** Upper bound of the loss. Infinity (null in JSON) if unknown. */
  readonly maxBytes: number
  readonly inDoubt: boolean
  readonly found: (LossCount & { readonly reports: readonly (LossCount & ReportOf)[] }) | null
}

export interface LossCount {
  readonly messages: number
  readonly bytes: number
  /** Upper bound of the log bytes that could not be saved because of corruption or a power loss. */
  readonly unrecoverableBytes: number
}

interface ReportOf {
  readonly node: string
  /** The term in which the node was leader. */
  readonly term: number
}

/** A queue that was truncated below an offset that consumers had already reached. */
export interface CutQueueStatus {
  readonly topic: string
  readonly queue: number
  readonly consumedOffset: number
  readonly maxOffset: number
}

/** Parses `raftmq.cutQueues` from a node's runtime information. */
export function cutQueuesOf(text: string | null): CutQueueStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => ({
    topic: textOf(field(row, 'topic')) ?? '',
    queue: numberOf(row, 'queueId'),
    consumedOffset: numberOf(row, 'readTo'),
    maxOffset: numberOf(row, 'end'),
  }))
}

/** The number of corrupt messages in a topic for which no replica has a valid copy. */
export interface RottenStatus {
  readonly topic: string
  readonly messages: number
}

/** Parses `raftmq.rottenMessages` from a node's runtime information. */
export function rottenOf(text: string | null): RottenStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => ({
    topic: textOf(field(row, 'topic')) ?? '',
    messages: numberOf(row, 'messages'),
  }))
}

/** Parses `raftmq.losses` from a node's runtime information. */
export function lossesOf(text: string | null): LossStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => {
    const found = field(row, 'found')
    return {
      term: numberOf(row, 'term'),
      maxBytes: integerOf(field(row, 'maxBytes')) ?? Infinity,
      inDoubt: field(row, 'inDoubt') === true,
      found: found === undefined ? null : { ...countOf(found), reports: listOf(field(found, 'reports')).map(reportOf) },
    }
  })
}

const numberOf = (row: unknown, name: string): number => integerOf(field(row, name)) ?? 0

const countOf = (row: unknown): LossCount => ({
  messages: numberOf(row, 'messages'),
  bytes: numberOf(row, 'bytes'),
  unrecoverableBytes: numberOf(row, 'rottenBytes'),
})

const reportOf = (row: unknown): LossCount & ReportOf => ({
  node: textOf(field(row, 'node')) ?? '',
  term: numberOf(row, 'term'),
  ...countOf(row),
})
