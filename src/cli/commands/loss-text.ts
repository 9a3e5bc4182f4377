/** Formats the data loss warnings of `raftmq status`. */
import { field, integerOf, listOf, parseBody, textOf } from '../../client/core/java-json.ts'
import { bytesText, counted } from './client-io.ts'

export interface LossStatus {
  /** Term of the election that may have lost messages. */
  readonly term: number
  /** Upper bound of the loss. Infinity (null in JSON) if unknown. */
  readonly maxBytes: number
  readonly inDoubt: boolean
  readonly found: (Count & { readonly reports: readonly (Count & ReportOf)[] }) | null
}

interface Count {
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

/** Maximum number of queues or topics listed per line. */
const NAMED = 8

/**
 * Lists the queues that lost already consumed messages. Checks all nodes, because the leader at the time records them.
 */
export function cutQueuesText(nodes: readonly { readonly truncatedQueues: readonly CutQueueStatus[] }[]): string {
  const queues = nodes.flatMap(({ truncatedQueues }) => truncatedQueues)
  if (queues.length === 0) return ''
  const named = queues
    .slice(0, NAMED)
    .map(({ topic, queue, maxOffset, consumedOffset }) => `${topic}/${queue} ${maxOffset}–${consumedOffset - 1}`)
  const more = queues.length > NAMED ? ` and ${queues.length - NAMED} more` : ''
  return `  lost after delivery to consumers; these queue offsets will be reused: ${named.join(', ')}${more}\n`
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

/** Summarizes the corrupt messages skipped since the nodes started. The node logs list each message. */
export function rottenText(nodes: readonly { readonly corruptMessages: readonly RottenStatus[] }[]): string {
  const topics = nodes.flatMap(({ corruptMessages }) => corruptMessages)
  if (topics.length === 0) return ''
  const named = topics.slice(0, NAMED).map(({ topic, messages }) => `${counted(messages, 'message')} in ${topic}`)
  const more = topics.length > NAMED ? ` and more in ${counted(topics.length - NAMED, 'other topic')}` : ''
  return `  corrupt messages skipped because no replica has a valid copy: ${named.join(', ')}${more}\n`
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

const countOf = (row: unknown): Count => ({
  messages: numberOf(row, 'messages'),
  bytes: numberOf(row, 'bytes'),
  unrecoverableBytes: numberOf(row, 'rottenBytes'),
})

const reportOf = (row: unknown): Count & ReportOf => ({
  node: textOf(field(row, 'node')) ?? '',
  term: numberOf(row, 'term'),
  ...countOf(row),
})

/** One line per election that lost, or may have lost, acknowledged messages. */
export function lossText(leader: { readonly losses: readonly LossStatus[] } | undefined): string {
  return (leader?.losses ?? []).map(lineOf).join('')
}

function lineOf({ term, maxBytes, inDoubt, found }: LossStatus): string {
  const bound = `  the election in term ${term} may have lost ${boundText(maxBytes, inDoubt)}\n`
  if (found === null) return bound
  // A former leader's report does not cover what incomplete logs lost, so the bound still applies.
  return `${inDoubt ? bound : ''}${foundText(term, found)}`
}

function boundText(maxBytes: number, inDoubt: boolean): string {
  if (maxBytes === Infinity) return 'an unknown number of acknowledged messages (forced single-node recovery)'
  const why = inDoubt ? 'the voters had possibly incomplete logs' : 'unconfirmed until the former leader rejoins'
  return `up to ${bytesText(maxBytes)} of acknowledged messages (${why})`
}

function foundText(term: number, found: NonNullable<LossStatus['found']>): string {
  const { reports, unrecoverableBytes } = found
  const gone = `  the election of term ${term} lost up to ${bytesText(unrecoverableBytes)} to rot or a loss of power\n`
  const rotten = unrecoverableBytes === 0 ? '' : gone
  if (found.messages === 0) return rotten
  const where =
    reports.length === 1
      ? `saved on ${reports[0]?.node ?? ''}`
      : reports.map((report) => `${countText(report)} from term ${report.term} saved on ${report.node}`).join(', ')
  return `  the election in term ${term} lost ${countText(found)}: ${where} (see raftmq lost)\n${rotten}`
}

function countText({ messages, bytes }: Count): string {
  return `${counted(messages, 'message')} (${bytesText(bytes)})`
}
