/** The findings of `raftmq doctor` about undecided transactions that no producer can be asked about. */
import { commandWord } from '../../lib/command-word.ts'
import type { Finding } from './finding.ts'
import type { Observation } from './observe.ts'

export function* orphanedTransactions({ nodes, nowMs }: Pick<Observation, 'nodes' | 'nowMs'>): Iterable<Finding> {
  for (const { brokerName, status } of nodes) {
    if (status?.orphanedTransactions === undefined) continue
    const { count: total, sources } = status.orphanedTransactions
    for (const { topic, producerGroup, count, oldestMessageId, oldestBeginMs } of sources) {
      // The producer group of a gRPC producer has the name of the topic.
      const producer = producerGroup === topic ? 'that topic' : `the group ${JSON.stringify(producerGroup)}`
      const ageSeconds = Math.max(0, Math.round((nowMs - oldestBeginMs) / 1000))
      yield {
        severity: 'warning',
        problem:
          `no producer can be asked about ${count} undecided transaction${count === 1 ? '' : 's'} of ${topic} on ` +
          `${brokerName}; the oldest is ${oldestMessageId}, begun ${ageSeconds} s ago`,
        fix:
          `Start or restart a transactional producer of ${producer} before fileReservedTime ends. After a reconnect, ` +
          'some gRPC SDKs cannot be asked for five minutes or longer (docs/client/grpc.md#sdks). ' +
          `Follow the oldest: raftmq message status -t ${commandWord(topic)} ${commandWord(oldestMessageId)}`,
      }
    }
    const omitted = sources.reduce((rest, { count }) => rest - count, total)
    if (omitted === 0) continue
    yield {
      severity: 'warning',
      problem: `no producer can be asked about ${omitted} more on ${brokerName}`,
      fix: 'Fix the findings above and run the command again.',
    }
  }
}
