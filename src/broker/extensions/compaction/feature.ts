/**
 * Compacted topics: the latest message of each key outlives the retention of the log (docs/operations/retention.md).
 */
import { commandWord } from '../../../lib/command-word.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { CLEANUP_POLICY, DELETE_RETENTION } from '../../../domain/topic-flags.ts'
import { isDlqTopic, isRetryTopic, MQTT_TOPIC } from '../../../message/topic-name.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { LimitedTopic } from '../../foundation/metadata/topic-limits.ts'
import { isCompacted } from '../../foundation/metadata/topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { advancedQueue } from '../../foundation/replication/queue-restarts.ts'
import { whileLeading } from '../../foundation/tasks/terms.ts'
import { CompactionBudget } from './budget.ts'
import { Cleaner, type CleanerDeps } from './cleaner.ts'
import { CompactedContents } from './contents.ts'
import { Keeper, type KeeperDeps } from './keeper.ts'
import { compactionOperations } from './operations.ts'
import { bytesFrom } from './queue-bytes.ts'
import { QUEUE_UNITS, Rewriter } from './rewriter.ts'
import { Survivors } from './survivors.ts'
import { CompactionTable, type CompactionTableDeps } from './table.ts'

export type CompactionDeps = Omit<
  CleanerDeps & KeeperDeps,
  'survivors' | 'rewriter' | 'compactionBudget' | 'cleaner' | 'totals'
>

export const compactionFeature = defineFeature({
  directory: 'extensions/compaction',
  operations: compactionOperations,
  tables: (deps: CompactionTableDeps) => ({ compactionTable: new CompactionTable(deps) }),
  services(deps: CompactionDeps) {
    const survivors = new Survivors(deps)
    const totals = { passCount: 0, failureCount: 0, writtenBytes: 0, removedCount: 0 }
    const rewriter = new Rewriter({ ...deps, survivors, totals })
    const compactionBudget = new CompactionBudget(deps)
    const cleaner = whileLeading({ ...deps, survivors, totals, compactionBudget }, Cleaner)
    const keeper = new Keeper({ ...deps, rewriter, compactionBudget, cleaner })
    deps.store.addOlderMessages(survivors)
    deps.logHolds.addRewritten(keeper)
    deps.writeGuards.add({ scope: deps.compactionTable.isCompacted, charge: (sends) => compactionBudget.admit(sends) })
    deps.queueCopier.compactedCopies = keeper
    deps.retentionPolicy.extend({ name: 'compaction', keeps: isCompacted, defaultAgeMs: Infinity })
    deps.retentionPolicy.addRule(attributesProblem)
    deps.listen({
      applied(command) {
        const queue = advancedQueue(command)
        if (queue !== undefined) deps.polls.arrived(queue.topic, queue.queueId, queue.queueOffset)
      },
    })
    const compactedContents = new CompactedContents({ ...deps, survivors })
    return { compactionBudget, compactedContents, compaction: { rewriter, cleaner, totals } }
  },
  handlers: (deps) => ({
    async compactTopic({ topic, untilMs = deps.clock.nowMs() }) {
      const { store, topics, compactionTable, leadership } = deps
      await leadership.readBarrier()
      const cleaner = deps.compaction.cleaner.require()
      if (!topics.has(topic)) throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic ${topic} does not exist`)
      if (!compactionTable.isCompacted(topic)) {
        throw brokerError('BROKER_INVALID_PARAMETER', `topic ${topic} does not have ${CLEANUP_POLICY}=COMPACTION`)
      }
      if (deps.retention.rejectsSends) {
        throw brokerError(
          'BROKER_DISK_FULL',
          'compaction needs disk space before it frees any, and there is none; free disk space and try again',
        )
      }
      const spend = workMeter(deps.clock)
      let pendingQueues = 0
      let messages = 0
      let bytes = 0
      for (const queueId of store.queueIds(topic)) {
        const queue = { topic, queueId }
        const to = await store.queueOffsetByTime(topic, queueId, Math.floor(untilMs) + 1, 'lower')
        if (cleaner.hasWork(queue, to)) {
          cleaner.consider(queue, to)
          pendingQueues++
        }
        messages += messagesOf(deps, queue)
        bytes += await bytesFrom(store, queue)
        await spend(QUEUE_UNITS)
      }
      if (pendingQueues > 0) void cleaner.run()
      return { untilMs, pendingQueues, messages, bytes }
    },
  }),
  remains(deps) {
    const counts = new Map<string, number>()
    for (const queue of deps.compaction.rewriter.queues()) {
      if (!deps.queueLocations.isStatic(queue.topic)) {
        counts.set(queue.topic, (counts.get(queue.topic) ?? 0) + messagesOf(deps, queue))
      }
    }
    return Array.from(counts, ([name, count]) => {
      const remedy = `they never expire: make the topic static, so that its queues move (raftmq topic set ${commandWord(name)} --static), or delete it`
      return { kind: 'compacted messages', name, count, remedy }
    })
  },
  metrics: [
    {
      name: 'raftmq_compaction_passes_total',
      type: 'counter',
      help: 'Passes over compacted queues completed on this node',
      samples: ({ compaction }) => [{ value: compaction.totals.passCount }],
    },
    {
      name: 'raftmq_compaction_failures_total',
      type: 'counter',
      help: 'Passes over compacted queues that failed and will be repeated',
      samples: ({ compaction }) => [{ value: compaction.totals.failureCount }],
    },
    {
      name: 'raftmq_compaction_removed_messages_total',
      type: 'counter',
      help: 'Superseded messages and expired deletion markers removed on this node',
      samples: ({ compaction }) => [{ value: compaction.totals.removedCount }],
    },
    {
      name: 'raftmq_compaction_written_bytes_total',
      type: 'counter',
      help: 'Bytes of surviving messages rewritten on this node',
      samples: ({ compaction }) => [{ value: compaction.totals.writtenBytes }],
    },
  ],
})

/** The number of messages in a queue, including those of a page that a floor hides in part. */
function messagesOf({ store, compactionTable }: CompactionDeps, queue: Queue): number {
  const stored = store.queue(queue.topic, queue.queueId)
  const inPages = sumOf(compactionTable.pages(queue), ({ last, count }) => (last < stored.min ? 0 : count))
  return inPages + stored.count(compactionTable.queue(queue)?.end)
}

function attributesProblem(topic: LimitedTopic): string | undefined {
  const { topicName, attributes } = topic
  if (!isCompacted(topic)) {
    const problem = `${DELETE_RETENTION} applies only to compacted topics; create the topic with ${CLEANUP_POLICY}=COMPACTION`
    return attributes[DELETE_RETENTION] === undefined ? undefined : problem
  }
  if (!isRetryTopic(topicName) && !isDlqTopic(topicName) && topicName !== MQTT_TOPIC) return undefined
  return `the broker writes topic ${topicName} and every message in it must be delivered, so it cannot be compacted`
}
