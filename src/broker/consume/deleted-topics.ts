/**
 * Consumers of a deleted topic remember offsets that lie behind the start of the next one of that name, and go on from
 * there: left alone, they would pass over its first messages.
 */
import type { Command } from '../common/ports.ts'
import type { TopicConfig, Topics } from '../metadata/topics.ts'
import type { Clients } from '../sessions/clients.ts'
import type { OffsetCommits } from './offset-commits.ts'
import type { PullResets } from './pull-resets.ts'
import { pullsFromLeader, type PullingGroupsDeps } from './pulling-groups.ts'

export interface DeletedTopicsDeps extends PullingGroupsDeps {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup' | 'consumers'>
  readonly resets: Pick<PullResets, 'forgetResets' | 'deleted'>
  readonly commits: Pick<OffsetCommits, 'forget'>
}

export interface DeletionDeps extends PullingGroupsDeps {
  readonly topics: Pick<Topics, 'commands'>
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup'>
}

/** Named in one command at most. */
const READERS_MAX = 1_000

/**
 * Deletes the topic, and names the groups that pull there: if this leader dies before it sent them elsewhere, the next one has to,
 * whatever they have committed.
 */
export function deletion(deps: DeletionDeps, topic: string): Command {
  const readers = deps.clients.consumerGroups(topic).filter((group) => pullsFromLeader(deps, topic, group))
  return deps.topics.commands.delete(topic, readers.slice(0, READERS_MAX))
}

/**
 * Sends the topic's consumers to the start of the next one, with their next pull; whom no pull tells, `recreated-topic-notifier.ts` does. Called as
 * the leader applies the deletion: that may be after whoever asked for it was told that it is undecided.
 */
export function leaveTopic(deps: DeletedTopicsDeps, { topicName: topic, readQueueNums }: TopicConfig): void {
  const { clients, resets, commits } = deps
  // What came while the deletion was decided.
  commits.forget((name) => name === topic)
  resets.forgetResets((name) => name === topic)
  const consuming = clients.consumerGroups(topic)
  for (const group of consuming) {
    if (pullsFromLeader(deps, topic, group)) resets.deleted(topic, group, readQueueNums)
  }
}
