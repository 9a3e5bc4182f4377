/** What elections may have lost, for people. */
import { field, integerOf, listOf, parseBody, textOf } from '../../client/core/java-json.ts'
import { bytesText, counted } from './client-io.ts'

export interface LossStatus {
  /** The election's. */
  readonly term: number
  /** Infinity, in JSON null: nobody knows. */
  readonly maxBytes: number
  readonly inDoubt: boolean
  readonly found: (Count & { readonly reports: readonly (Count & ReportOf)[] }) | null
}

interface Count {
  readonly messages: number
  readonly bytes: number
  /** Of the log, at most: what could not be set aside, as it had rotted or gone with the power. */
  readonly unrecoverableBytes: number
}

interface ReportOf {
  readonly node: string
  /** Which the node had led. */
  readonly term: number
}

/** A queue that ends before what consumers had read of it. */
export interface CutQueueStatus {
  readonly topic: string
  readonly queue: number
  readonly consumedOffset: number
  readonly maxOffset: number
}

/** `raftmq.cutQueues` of a node's runtime information. */
export function cutQueuesOf(text: string | null): CutQueueStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => ({
    topic: textOf(field(row, 'topic')) ?? '',
    queue: numberOf(row, 'queueId'),
    consumedOffset: numberOf(row, 'readTo'),
    maxOffset: numberOf(row, 'end'),
  }))
}

/** In one line. */
const NAMED = 8

/** A line that names the queues in which messages are gone that consumers have seen; who led then knows them. */
export function cutQueuesText(nodes: readonly { readonly truncatedQueues: readonly CutQueueStatus[] }[]): string {
  const queues = nodes.flatMap(({ truncatedQueues }) => truncatedQueues)
  if (queues.length === 0) return ''
  const named = queues
    .slice(0, NAMED)
    .map(({ topic, queue, maxOffset, consumedOffset }) => `${topic}/${queue} ${maxOffset}–${consumedOffset - 1}`)
  const more = queues.length > NAMED ? ` and ${counted(queues.length - NAMED, 'queue')} more` : ''
  return `  lost after consumers had seen them, and others get their places: queueOffsets ${named.join(', ')}${more}\n`
}

/** Messages of a topic that have rotted on a node, and that no other one has. */
export interface RottenStatus {
  readonly topic: string
  readonly messages: number
}

/** `raftmq.rottenMessages` of a node's runtime information. */
export function rottenOf(text: string | null): RottenStatus[] {
  return listOf(text === null ? [] : parseBody(Buffer.from(text))).map((row) => ({
    topic: textOf(field(row, 'topic')) ?? '',
    messages: numberOf(row, 'messages'),
  }))
}

/** A line that says how many were passed over since the node was started; its log names each. */
export function rottenText(nodes: readonly { readonly corruptMessages: readonly RottenStatus[] }[]): string {
  const topics = nodes.flatMap(({ corruptMessages }) => corruptMessages)
  if (topics.length === 0) return ''
  const named = topics.slice(0, NAMED).map(({ topic, messages }) => `${counted(messages, 'message')} of ${topic}`)
  const more = topics.length > NAMED ? ` and those of ${counted(topics.length - NAMED, 'topic')} more` : ''
  return `  lost, as they have rotted and no other node has them: ${named.join(', ')}${more}\n`
}

/** `raftmq.losses` of a node's runtime information. */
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

/** A line for every election that may have lost something, or has. */
export function lossText(leader: { readonly losses: readonly LossStatus[] } | undefined): string {
  return (leader?.losses ?? []).map(lineOf).join('')
}

function lineOf({ term, maxBytes, inDoubt, found }: LossStatus): string {
  const bound = `  the election of term ${term} may have lost ${boundText(maxBytes, inDoubt)}\n`
  if (found === null) return bound
  // What logs in doubt lost is found by nobody, whatever a former leader tells beside it.
  return `${inDoubt ? bound : ''}${foundText(term, found)}`
}

function boundText(maxBytes: number, inDoubt: boolean): string {
  if (maxBytes === Infinity) return 'any number of acknowledged messages (one node went on without all others)'
  const why = inDoubt ? 'logs in doubt elected it' : 'until the old leader is back'
  return `0 to ${bytesText(maxBytes)} of acknowledged messages (${why})`
}

function foundText(term: number, found: NonNullable<LossStatus['found']>): string {
  const { reports, unrecoverableBytes } = found
  const gone = `  the election of term ${term} lost up to ${bytesText(unrecoverableBytes)} to rot or a loss of power\n`
  const rotten = unrecoverableBytes === 0 ? '' : gone
  if (found.messages === 0) return rotten
  const where =
    reports.length === 1
      ? `set aside on ${reports[0]?.node ?? ''}`
      : reports.map((report) => `${countText(report)} of term ${report.term} set aside on ${report.node}`).join(', ')
  return `  the election of term ${term} lost ${countText(found)}: ${where} (raftmq lost)\n${rotten}`
}

function countText({ messages, bytes }: Count): string {
  return `${counted(messages, 'message')} (${bytesText(bytes)})`
}
