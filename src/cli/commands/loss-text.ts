/** Formats the data loss warnings of `raftmq status`. */
import type { CutQueueStatus, LossCount, LossStatus, RottenStatus } from '../../client/admin/loss-status.ts'
import { bytesText, counted } from './client-io.ts'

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

/** Summarizes the corrupt messages skipped since the nodes started. The node logs list each message. */
export function rottenText(nodes: readonly { readonly corruptMessages: readonly RottenStatus[] }[]): string {
  const topics = nodes.flatMap(({ corruptMessages }) => corruptMessages)
  if (topics.length === 0) return ''
  const named = topics.slice(0, NAMED).map(({ topic, messages }) => `${counted(messages, 'message')} in ${topic}`)
  const more = topics.length > NAMED ? ` and more in ${counted(topics.length - NAMED, 'other topic')}` : ''
  return `  corrupt messages skipped because no replica has a valid copy: ${named.join(', ')}${more}\n`
}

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
  const gone = `  the election in term ${term} lost up to ${bytesText(unrecoverableBytes)} to corruption or a power loss\n`
  const rotten = unrecoverableBytes === 0 ? '' : gone
  if (found.messages === 0) return rotten
  const where =
    reports.length === 1
      ? `saved on ${reports[0]?.node ?? ''}`
      : reports.map((report) => `${countText(report)} from term ${report.term} saved on ${report.node}`).join(', ')
  return `  the election in term ${term} lost ${countText(found)}: ${where} (see raftmq lost)\n${rotten}`
}

function countText({ messages, bytes }: LossCount): string {
  return `${counted(messages, 'message')} (${bytesText(bytes)})`
}
