/** Broker groups that carry no load because they have no topic, as after they were added to a cluster. */
import { stateMoveOperations } from '../../broker/extensions/state-moves/operations.ts'
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import type { GroupHealth } from '../../client/admin/health-report.ts'
import { listStaticTopics } from '../../client/admin/topics/static-topics.ts'
import { planTopicSpread } from '../../client/admin/topics/topic-changes.ts'
import { clusterContracts } from '../../domain/contracts/cluster.ts'
import { commandText } from '../../lib/command-word.ts'
import type { Finding } from './finding.ts'

/** Those of one cluster. */
export interface IdleGroups {
  readonly cluster: string
  readonly names: readonly string[]
  readonly hasStaticTopics: boolean
  /** A topic that can be spread to them, and that is not declared to depend on the queues of its keys. */
  readonly topic: string | undefined
}

/** Each takes a request to every group. */
const TOPICS_TRIED_MAX = 20

export async function observeIdleGroups(
  connection: AdminConnection,
  groups: readonly GroupHealth[],
): Promise<IdleGroups[]> {
  const serving = groups.filter(
    ({ state, status, separateFrom }) => state === 'active' && status === 'available' && separateFrom === undefined,
  )
  const observed: IdleGroups[] = []
  for (const [cluster, members] of Map.groupBy(serving, (group) => group.cluster)) {
    const empty = members.flatMap(({ name, topicCount }) => (topicCount === 0 ? name : []))
    const namesOf = members.flatMap(({ name, topicCount = 0 }) => (topicCount > 0 ? name : []))
    const [busy] = namesOf
    if (empty.length === 0 || busy === undefined) continue
    const [staticTopics, health, placed] = await Promise.all([
      listStaticTopics(connection, { cluster }).catch(() => []),
      connection.call(busy, clusterContracts.describeHealth, { namesOf }).catch(() => undefined),
      connection.call(busy, stateMoveOperations.listPlacements, {}).catch(() => undefined),
    ])
    // A group can be set aside for the MQTT or JMS state.
    const names = empty.filter((name) => placed?.placements.some(({ brokerName }) => brokerName === name) !== true)
    if (names.length === 0) continue
    const topics = new Set(health?.topics.flatMap((row) => row.names))
    for (const { topic } of staticTopics) topics.delete(topic)
    const topic = await firstToSpread(connection, topics.values().take(TOPICS_TRIED_MAX))
    observed.push({ cluster, names, hasStaticTopics: staticTopics.length > 0, topic })
  }
  return observed
}

async function firstToSpread(connection: AdminConnection, topics: Iterable<string>): Promise<string | undefined> {
  for (const topic of topics) {
    const plan = await planTopicSpread(connection, topic, {}).catch(() => undefined)
    if (plan === undefined || plan.isUnchanged) continue
    const { ordered, messageType = '', cleanupPolicy } = plan.settings
    if (!ordered && !['FIFO', 'LITE'].includes(messageType) && cleanupPolicy !== 'COMPACTION') return topic
  }
  return undefined
}

export function* idleGroups({ idle = [] }: { readonly idle?: readonly IdleGroups[] }): Iterable<Finding> {
  for (const { cluster, names, hasStaticTopics, topic } of idle) {
    const spread = commandText(['raftmq', 'topic', 'spread', topic ?? 'TOPIC'])
    const steps = [
      hasStaticTopics &&
        `Run "${commandText(['raftmq', 'cluster', 'rebalance', '--cluster', cluster])}" to move static queues there.`,
      (topic !== undefined || !hasStaticTopics) &&
        `Run "${spread}", and the same for other busy topics. That maps their keys to other queues (docs/operations/scaling.md#spread-topics).`,
    ]
    yield {
      severity: 'warning',
      problem: `there is no topic on ${names.join(', ')}, so the other groups carry all the load`,
      fix: steps.filter(Boolean).join(' '),
    }
  }
}
