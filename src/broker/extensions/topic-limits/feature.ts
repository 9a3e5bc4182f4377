/** Limits per topic: maximum age and size, backlog limits and purges, and the counts of deleted unconsumed messages. */
import { Cause, CAUSES } from '../../../domain/contracts/retention.ts'
import { assert } from '../../../lib/assert.ts'
import { tupleOf } from '../../../lib/guards.ts'
import { defineFeature, type TableDeps } from '../../foundation/api/feature.ts'
import type { LogStartTable } from '../../foundation/metadata/log-start-table.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { RetryExpiry } from '../../messaging/delivery/retry-ages.ts'
import type { QueueFloors } from '../../foundation/metadata/queue-floors.ts'
import { whileLeading } from '../../foundation/tasks/terms.ts'
import { Contents, type ContentsDeps } from './contents.ts'
import { DeletionAudit } from './deletion-audit.ts'
import { DeletionLog } from './deletion-log.ts'
import { Deletions, Unconsumed } from './deletions.ts'
import { ExpiredRetries, type ExpiredRetriesDeps } from './expired-retries.ts'
import { Floors } from './floors.ts'
import { Gates, type GatesDeps } from './gates.ts'
import { topicLimitHandlers, type TopicLimitHandlersDeps, topicLimitInterceptors } from './handlers.ts'
import { LogGuard } from './log-guard.ts'
import { topicLimitOperations } from './operations.ts'
import { PendingCounts } from './pending.ts'
import { guardRejectingLimits, type LimitPermissionsDeps } from './permissions.ts'
import { Remover, type RemoverDeps } from './remover.ts'
import { Reports, type ReportsDeps } from './reports.ts'

export type TopicLimitDeps = ContentsDeps &
  LimitPermissionsDeps &
  Omit<
    RemoverDeps & GatesDeps & ReportsDeps & ExpiredRetriesDeps,
    'contents' | 'gates' | 'logGuard' | 'pendingCounts' | 'remover'
  > & {
    readonly retryExpiry: RetryExpiry
  }

const isLogDeletion = tupleOf<[Cause, Unconsumed]>(Cause, Unconsumed)

export const topicLimitFeature = defineFeature({
  directory: 'extensions/topic-limits',
  requires: ['extensions/compaction', 'extensions/static-topics'],
  operations: topicLimitOperations,
  tables(
    deps: TableDeps & { readonly topics: Topics; readonly logStart: LogStartTable; readonly queueFloors: QueueFloors },
  ) {
    const deletions = new Deletions(deps.owners)
    deps.logStart.onMove = (deleted, at) => {
      assert(isLogDeletion(deleted), 'invalid counts of deleted messages')
      deletions.add(...deleted, at)
    }
    const floors = new Floors({ ...deps, deletions })
    deps.queueFloors.provider = floors
    return { deletions, floors }
  },
  services(deps: TopicLimitDeps) {
    const { store, deletions, retention, listen } = deps
    store.setFloors(deps.queueFloors.get)
    guardRejectingLimits(deps)
    const deletionLog = listen(new DeletionLog(deps))
    const deletionAudit = listen(new DeletionAudit(deps))
    deletions.onDeleted = (cause, unconsumed) => {
      deletionLog.add(cause, unconsumed)
      if (cause === 'disk') deletionAudit.add(unconsumed)
    }

    const parts = { contents: listen(new Contents(deps)), pendingCounts: listen(new PendingCounts(deps)) }
    const logGuard = new LogGuard({ ...deps, ...parts })
    retention.guard = logGuard
    deps.logHolds.addSource(logGuard)
    const gates = listen(new Gates({ ...deps, ...parts }))
    deps.writeGuards.room = gates
    const remover = whileLeading({ ...deps, ...parts }, Remover)
    deps.retryExpiry.filter = new ExpiredRetries({ ...deps, remover })
    return { ...parts, logGuard, gates, remover, reports: new Reports({ ...deps, ...parts, gates, logGuard }) }
  },
  handlers: (deps: TopicLimitHandlersDeps) => topicLimitHandlers(deps),
  interceptors: (deps) => topicLimitInterceptors(deps),
  metrics: [
    {
      name: 'raftmq_unconsumed_deleted_messages_total',
      type: 'counter',
      help:
        'On the leader: messages of a `topic` that were deleted before a `consumer_group` had consumed them, by `cause`: age, bytes, ' +
        'purge, retention or disk. The group is empty if the topic has no consumers',
      samples: ({ deletions, leadership }) =>
        (leadership.isReady ? deletions.all() : []).flatMap(({ topic, group, counts }) =>
          CAUSES.flatMap((cause, at) =>
            counts[at] ? { labels: { topic, consumer_group: group, cause }, value: counts[at] } : [],
          ),
        ),
    },
    {
      name: 'raftmq_unconsumed_deleted_timestamp_seconds',
      type: 'gauge',
      help: 'On the leader: when messages of a `topic` were last deleted before a `consumer_group` had consumed them',
      samples: ({ deletions, leadership }) =>
        (leadership.isReady ? deletions.all() : []).map(({ topic, group, lastMs }) => ({
          labels: { topic, consumer_group: group },
          value: lastMs / 1_000,
        })),
    },
    {
      name: 'raftmq_topic_rejected_messages_total',
      type: 'counter',
      help: 'Messages that this leader has rejected because their `topic` was at a `limit`: age, bytes or backlog',
      samples: ({ gates }) =>
        [...gates.rejections()].flatMap(({ messages, ...labels }) => (messages > 0 ? { labels, value: messages } : [])),
    },
  ],
})
