/** Formats the data loss warnings of `raftmq status`. */
import { describeLoss, lossFactsOf, type Saver } from '../../../domain/loss-description.ts'
import type { LossStatus, TruncatedQueueStatus } from '../../../net/status/loss-status.ts'
import type { NodeStatus } from '../../../net/status/node-status.ts'
import { pluralize } from '../../support/client-io.ts'

/** Maximum number of queues or topics listed per line. */
const MAX_LISTED = 8

/**
 * Lists the queues that lost messages which had already been consumed. Checks all nodes, because only the node that was
 * leader at the time of the loss records it.
 */
export function truncatedQueuesText(
  nodes: readonly { readonly truncatedQueues: readonly TruncatedQueueStatus[] }[],
): string {
  const queues = nodes.flatMap(({ truncatedQueues }) => truncatedQueues)
  if (queues.length === 0) return ''
  const listed = queues
    .slice(0, MAX_LISTED)
    .map(({ topic, queue, maxOffset, consumedOffset }) => `${topic}/${queue} ${maxOffset}–${consumedOffset - 1}`)
  const more = queues.length > MAX_LISTED ? ` and ${queues.length - MAX_LISTED} more` : ''
  return `  lost after delivery, by queue offset: ${listed.join(', ')}${more}\n`
}

/** Summarizes the corrupt messages skipped since the nodes started. The node logs list each message. */
export function corruptMessagesText(nodes: readonly Pick<NodeStatus, 'corruptMessages'>[]): string {
  const topics = nodes.flatMap(({ corruptMessages }) => corruptMessages)
  if (topics.length === 0) return ''
  const listed = topics
    .slice(0, MAX_LISTED)
    .map(({ topic, messages }) => `${pluralize(messages, 'message')} in ${topic}`)
  const more = topics.length > MAX_LISTED ? ` and more in ${pluralize(topics.length - MAX_LISTED, 'other topic')}` : ''
  return `  corrupt messages skipped because no replica has a valid copy: ${listed.join(', ')}${more}\n`
}

/** Describes each election that lost, or may have lost, acknowledged messages, with one line for each step to take. */
export function lossesText(
  leader: { readonly losses: readonly LossStatus[] } | undefined,
  nodes: readonly ({ readonly id: string | null } & Saver)[],
): string {
  const lines = (leader?.losses ?? []).flatMap((loss) => {
    const facts = lossFactsOf(loss, (node) => nodes.find(({ id }) => id === node))
    const { severity, summary, steps } = describeLoss(facts)
    if (severity === 'none') return []
    return [
      summary,
      ...steps.map(({ text, command }) => (command === undefined ? `  ${text}` : `  ${text} ${command}`)),
    ]
  })
  return lines.map((line) => `  ${line}\n`).join('')
}
