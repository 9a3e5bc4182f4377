/**
 * Static topics: a fixed number of queues, each of which can move between broker groups (docs/operations/scaling.md).
 */

import { adminOperations } from '../../management/admin/operations.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import type { QueueLocations } from '../../foundation/metadata/queue-locations.ts'
import { onlyWhile } from '../../foundation/api/operation.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { type Leading, whileLeading } from '../../foundation/tasks/terms.ts'
import { Caretaker } from './caretaker.ts'
import { definitionHandlers, type DefinitionsDeps, describe } from './definitions.ts'
import { type InterceptorDeps, staticTopicInterceptors } from './interceptors.ts'
import { staticTopicOperations, type StaticTopicHandlers } from './operations.ts'
import { QueueHomes, type QueueHomesDeps, type StaticTopicBase } from './queue-homes.ts'
import { receiverHandlers, type ReceiverDeps } from './receiver.ts'
import { Reconciler } from './reconciler.ts'
import { QueueRouter } from './routing.ts'
import { STATIC_TOPICS_TABLE, StaticTopics } from './static-topics.ts'

export interface StatusDeps extends StaticTopicBase {
  readonly staticReconciler: Leading<Reconciler>
}

/** The size of a page of `listStaticTopics`, in rows. A topic has one row, and one for each queue. */
const ROWS_PER_LISTING = 8_192
const MOVES_LISTED_MAX = 1_000

export const staticTopicFeature = defineFeature({
  directory: 'extensions/static-topics',
  requires: ['extensions/drain'],
  operations: staticTopicOperations,
  tables(deps: Omit<QueueHomesDeps, 'staticTopics'> & { readonly queueLocations: QueueLocations }) {
    const staticTopics = new StaticTopics()
    const queueHomes = new QueueHomes({ ...deps, staticTopics })
    deps.queueLocations.staticQueues = queueHomes
    return { staticTopics, queueHomes }
  },
  services(deps: DefinitionsDeps) {
    const { cluster } = deps
    const caretaker = whileLeading(deps, Caretaker)
    const reconciler = whileLeading(deps, Reconciler)
    for (const table of ['brokerGroups', STATIC_TOPICS_TABLE]) cluster.watch(table, () => caretaker.current?.wake())
    cluster.watch(STATIC_TOPICS_TABLE, (keys) => reconciler.current?.definitionsChanged(keys))
    cluster.watch('brokerGroups', () => reconciler.current?.groupsChanged())
    cluster.beforeServing(async () => reconciler.require().settleAll())
    return { queueRouter: deps.listen(new QueueRouter(deps)), staticReconciler: reconciler }
  },
  handlers: (deps: DefinitionsDeps & ReceiverDeps & StatusDeps & InterceptorDeps) => ({
    ...definitionHandlers(deps),
    ...receiverHandlers(deps),
    ...statusHandlers(deps),
  }),
  interceptors: (deps) => onlyWhile(deps.queueHomes.scope, staticTopicInterceptors(deps)),
  budgets: {
    staticTopics: {
      size: 1,
      remedy: 'delete unused static topics',
      deleteRow: (key, { broker }, context) =>
        callAsync(broker, adminOperations.deleteTopic, context, { topic: keyParts(key)[0] }),
    },
  },
  remains({ staticTopics, queueHomes, identity: { brokerName } }) {
    const held = ['held', 'sealed', 'released'].flatMap((state) => queueHomes.byState.get(state))
    const counts = new Map<string, number>()
    for (const key of new Set([
      ...held,
      ...staticTopics.byHome.get(brokerName),
      ...staticTopics.byTarget.get(brokerName),
    ])) {
      const [topic] = keyParts(key)
      counts.set(topic, (counts.get(topic) ?? 0) + 1)
    }
    return Array.from(counts, ([name, count]) => ({ kind: 'static queues', name, count }))
  },
  metrics: [
    {
      name: 'raftmq_static_queues',
      type: 'gauge',
      help: 'Queues of static topics whose home is this broker group',
      samples: ({ staticTopics, identity }) => [{ value: staticTopics.byHome.count(identity.brokerName) }],
    },
    {
      name: 'raftmq_static_queues_leaving',
      type: 'gauge',
      help: 'Queues of static topics that are to move from this broker group to another',
      samples: ({ staticTopics: { byHome, settledByHome }, identity: { brokerName } }) => [
        { value: byHome.count(brokerName) - settledByHome.count(brokerName) },
      ],
    },
    {
      name: 'raftmq_static_topic_problems',
      type: 'gauge',
      help: 'On the leader: static topics and queues whose last step failed',
      samples: ({ staticReconciler }) => [{ value: staticReconciler.current?.problems.size ?? 0 }],
    },
  ],
})

type Reports = 'listStaticTopics' | 'listQueueMoves' | 'syncStaticTopic' | 'checkStaticRetention'

function statusHandlers(deps: StatusDeps): Pick<StaticTopicHandlers, Reports> {
  const { staticTopics, queueHomes, topics, staticReconciler } = deps
  return {
    listStaticTopics({ topic, after = '' }) {
      const keys = topic === undefined ? staticTopics.keys.after(after, ROWS_PER_LISTING) : [topic]
      const names = keys.filter((key) => staticTopics.live(key) !== undefined)
      return {
        topics: names.map((name) => describe(staticTopics, name)),
        next: keys.length === ROWS_PER_LISTING ? keys.at(-1) : undefined,
      }
    },

    listQueueMoves() {
      const reconciler = staticReconciler.current
      if (reconciler === undefined) return []
      return [...new Set([...reconciler.moves.keys(), ...reconciler.problems.keys()])]
        .slice(0, MOVES_LISTED_MAX)
        .map((key) => {
          const [topic, queue] = keyParts(key)
          const problem = reconciler.problems.get(key)
          const move = reconciler.moves.get(key)
          if (queue === '') return { topic, problem }
          return {
            topic,
            queueId: Number(queue),
            copied: move && deps.store.queue(topic, Number(queue)).count(0, move.position),
            total: deps.store.queue(topic, Number(queue)).count(),
            problem,
          }
        })
    },

    async syncStaticTopic({ topic, start }) {
      await deps.cluster.sync()
      await staticReconciler.require().settle(topic)
      // Do not report success while this group still has the deleted topic, because the metadata group would then
      // remove the marker. `settle` can return early, since it does not repeat a step that has just failed.
      if (staticTopics.get(topic)?.isDeleted === true && queueHomes.adoption(topic) !== undefined) {
        throw busy(`this group has not deleted its part of topic ${topic} yet`)
      }
      await deps.recoveries.startAt(topic, start)
      return {
        highest: deps.recoveries.highestOf(topic),
        ordinary: queueHomes.isStatic(topic) ? undefined : topics.get(topic),
        obstacle: deps.topicDependents.ask('immovableState', topic),
      }
    },

    checkStaticRetention: ({ topic, attributes }) => ({
      problem: deps.retentionPolicy.ageProblem({ topicName: topic, attributes }),
    }),
  }
}
