/**
 * Resets the consumers of a deleted topic. They keep their old offsets in memory, and would otherwise skip the first
 * messages of a recreated topic with the same name.
 */
import type { Command, TopicQueueCount } from '../../foundation/common/ports.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { OffsetCommits } from './offset-commits.ts'
import type { PullResets } from './pull-resets.ts'
import { pullsFromLeader, type PullingGroupsDeps } from './pulling-groups.ts'

export interface DeletedTopicsDeps extends PullingGroupsDeps {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup' | 'consumers'>
  readonly resets: Pick<PullResets, 'forgetResets' | 'onTopicDeleted'>
  readonly commits: Pick<OffsetCommits, 'forget'>
}

export interface DeletionDeps extends PullingGroupsDeps {
  readonly topics: Pick<Topics, 'commands' | 'get'>
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup'>
}

/** Maximum number of groups listed in one command. */
const READERS_MAX = 1_000

/** Applying a deletion visits every queue of every group that it resets. */
const RESETS_MAX = 16_384

export const resettable = (groups: readonly string[], queues: number): string[] =>
  groups.slice(0, RESETS_MAX / Math.max(1, queues))

/**
 * The command that deletes the topic. It lists the groups that pull from it, so that the next leader can reset them,
 * regardless of their committed offsets, if this leader fails first.
 */
export function topicDeletionCommand(deps: DeletionDeps, topic: string): Command {
  const readers = deps.clients.consumerGroups(topic).filter((group) => pullsFromLeader(deps, topic, group))
  return deps.topics.commands.delete(
    topic,
    resettable(readers, deps.topics.get(topic)?.readQueueNums ?? 0).slice(0, READERS_MAX),
  )
}

/**
 * Resets the topic's consumers to offset 0 on their next pull; `recreated-topic-notifier.ts` covers groups that a pull
 * cannot reset. Called when the leader applies the deletion, which may be after the request failed with an unknown
 * outcome.
 */
export function resetConsumersOfDeletedTopic(
  deps: DeletedTopicsDeps,
  { topicName: topic, readQueueNums }: TopicQueueCount,
): void {
  const { clients, resets, commits } = deps
  // Drops commits that arrived while the deletion was replicated.
  commits.forget((name) => name === topic)
  resets.forgetResets({ topic })
  const pulling = clients.consumerGroups(topic).filter((group) => pullsFromLeader(deps, topic, group))
  for (const group of resettable(pulling, readQueueNums)) resets.onTopicDeleted(topic, group, readQueueNums)
}
