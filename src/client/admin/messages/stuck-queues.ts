/** Explains why a consumer group does not advance, in the same way for the CLI and the console. */
import { isUnsupported } from '../base/change-clusters.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { formatDuration } from '../../../lib/durations.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { escapeControls } from '../../../lib/printable.ts'
import type { StuckQueue } from '../../../message/status.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import type { AdminConnection } from '../base/connection.ts'
import { stuckQueues } from './message-status.ts'

interface Explanation {
  readonly problem: string
  readonly fix: string
}

export type ExplainedQueue = StuckQueue & Explanation

/** More queues with the same cause and client would only repeat the advice. */
const SIMILAR_MAX = 3

/** Asks every broker group that is not in `skipped`. A broker group that fails only adds a warning. */
export async function findStuckQueues(
  connection: AdminConnection,
  request: { readonly group: string; readonly minMs: number },
  skipped: ReadonlySet<string> = new Set(),
): Promise<{ readonly queues: ExplainedQueue[]; readonly warnings: string[] }> {
  const brokers = (await connection.brokers()).filter(({ brokerName }) => !skipped.has(brokerName))
  const warnings: string[] = []
  const lists = brokers.map(async (broker) => {
    try {
      const { queues, omitted, isCutShort } = await stuckQueues(connection, broker, request)
      if (omitted > 0 || isCutShort) warnings.push(`${broker.brokerName} may have more stuck queues than are shown`)
      return queues
    } catch (error) {
      if (!isUnsupported(error)) {
        warnings.push(`${broker.brokerName} did not report stuck queues: ${errorMessage(error)}`)
      }
      return []
    }
  })
  const queues = (await Promise.all(lists)).flat()
  const nowMs = connection.options.clock.nowMs()
  return { queues: queues.map((queue) => ({ ...queue, ...explainStuck(queue, nowMs) })), warnings }
}

/** Keeps the first few queues of each cause and client. */
export function withoutRepetitions(queues: readonly ExplainedQueue[]): ExplainedQueue[] {
  const counts = new Map<string, number>()
  return queues.filter(({ cause, client }) => {
    const key = `${cause} ${client ?? ''}`
    counts.set(key, (counts.get(key) ?? 0) + 1)
    return (counts.get(key) ?? 0) <= SIMILAR_MAX
  })
}

export function explainStuck(queue: StuckQueue, nowMs: number): Explanation {
  const { group, topic, broker, queueId, queueOffset, messages, sinceMs } = queue
  const waited = formatDuration(Math.max(0, Math.round((nowMs - sinceMs) / 1_000) * 1_000))
  const { problem, fix } = causeOf(queue)
  return {
    problem: escapeControls(
      `${group} is stuck at offset ${queueOffset} of queue ${queueId} of ${topic} on ${broker} since at least ` +
        `${new Date(sinceMs).toISOString()} (${waited}), with a lag of ${messages}: ${problem}`,
    ),
    fix: escapeControls(fix),
  }
}

function causeOf(queue: StuckQueue): Explanation {
  const { topic, broker, queueId, queueOffset, messageId = '', client = 'a client', attempt, isOrdered } = queue
  const quotedGroup = commandWord(queue.group)
  const clients = `raftmq group clients ${quotedGroup}`
  switch (queue.cause) {
    case 'disabled':
      return {
        problem: 'consuming is disabled for the group',
        fix: `Enable it: raftmq group set ${quotedGroup} consumeEnable=true`,
      }
    case 'unreadable':
      return {
        problem: 'the topic or the broker is not readable, or the topic is forbidden to the group',
        fix: `Check brokerPermission and the group's forbidden topics, or allow reads: raftmq topic set ${commandWord(topic)} --permission rw`,
      }
    case 'noConsumer':
      return {
        problem: 'no consumer is connected',
        fix: `Start a consumer, or delete the group if it is abandoned: raftmq group delete ${quotedGroup}`,
      }
    case 'unsubscribed':
      return {
        problem: 'its consumers do not subscribe to the topic',
        fix: isRetryTopic(topic)
          ? `Compare their subscriptions: ${clients}`
          : `Subscribe to it, or skip its messages: raftmq group reset ${quotedGroup} --topic ${commandWord(topic)} --to-last`,
      }
    case 'inFlightLimit':
      return {
        problem: 'its consumers have not acknowledged popInflightMessageThreshold messages of the queue',
        fix: `Make them acknowledge messages, or shorten their invisible time. To see them: ${clients}`,
      }
    case 'locked':
      return {
        problem: `${client} has locked the queue, but does not read it`,
        fix: 'Restart that client. The lock of a client that has stopped expires within a minute.',
      }
    case 'unread':
      return {
        problem:
          queue.client === undefined
            ? 'none of its consumers reads the queue'
            : `${client} has stopped reading the queue`,
        fix: `Restart the consumer that has the queue, or resume it if it is paused. To find it: ${clients}`,
      }
    case 'held':
  }
  const message = /^[\w-]{1,64}$/.test(messageId) ? `message ${messageId}` : 'the message'
  const effect = isOrdered ? 'the later messages wait for it, because they are ordered' : 'the offset cannot pass it'
  const skip = `raftmq group reset ${quotedGroup} --topic ${commandWord(topic)} --broker ${commandWord(broker)} --queue ${queueId} --to-offset ${queueOffset + 1}`
  return {
    problem: `${client} has not finished ${message}${attempt === undefined ? '' : ` (attempt ${attempt})`}, and ${effect}`,
    fix: `Fix that client, or skip the message and then restart the client: ${skip}`,
  }
}
