/** Replaces a queue of the copy by another one of the source, in which the positions of its consumers mean other messages. */
import { isSystemGroup } from '../../../message/topic-name.ts'
import { type ConsumerOffsets, type GroupQueue, offsetCommands } from '../../foundation/metadata/consumer-offsets.ts'
import { isLiteTopic, type Topics } from '../../foundation/metadata/topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import { resettable } from '../../messaging/consume/deleted-topics.ts'
import type { OffsetCommits } from '../../messaging/consume/offset-commits.ts'
import { notifyOffsetReset, type OffsetResetNotifierDeps } from '../../messaging/consume/offset-reset-notifier.ts'
import type { PullResets } from '../../messaging/consume/pull-resets.ts'
import { isResetByNotification, type PullingGroupsDeps } from '../../messaging/consume/pulling-groups.ts'
import type { StalePositions } from '../../messaging/consume/stale-positions.ts'
import type { LongPolls } from '../../messaging/delivery/long-polls.ts'
import type { MirrorSession } from './session.ts'
import { chunksOf, type ClosedTopics, mirrorCommands } from './tables.ts'

export interface ReplaceQueueDeps extends PullingGroupsDeps, OffsetResetNotifierDeps {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup' | 'consumers'>
  readonly topics: Pick<Topics, 'get'>
  readonly closedTopics: Pick<ClosedTopics, 'isReadHere'>
  readonly offsets: Pick<ConsumerOffsets, 'groupsOfTopic'>
  readonly commits: Pick<OffsetCommits, 'forget'>
  readonly resets: Pick<PullResets, 'forget'>
  readonly stalePositions: Pick<StalePositions, 'replacing'>
  readonly polls: Pick<LongPolls, 'wakeAll'>
}

const RESETS_PER_COMMAND = 1_000

/**
 * Leaves the queue empty at `queueOffset`, and without consumer offsets. It must stay stopped until this has resolved, so that a consumer
 * has nothing to skip meanwhile, and a resync that is interrupted is repeated.
 */
export async function replaceQueue(
  deps: ReplaceQueueDeps,
  session: MirrorSession,
  queue: Queue,
  queueOffset: number,
): Promise<void> {
  const { clients, topics, closedTopics, offsets, commits, resets, stalePositions, polls } = deps
  const { topic, queueId } = queue
  const restart = mirrorCommands.restart(queue, queueOffset, true)
  await session.propose(restart)

  const [config, known] = [topics.get(topic), offsets.groupsOfTopic(topic)]
  // Only so many positions can be guarded, so the groups that are known to consume the copy come first.
  const readers = known.filter((group) => closedTopics.isReadHere(topic, group))
  const groups = [...new Set([...clients.consumerGroups(topic), ...readers, ...known])]
  const guarded = resettable(groups, config?.readQueueNums ?? 1).flatMap((group): GroupQueue[] =>
    isSystemGroup(group) ? [] : [{ topic, group, queueId }],
  )
  await stalePositions.replacing(guarded)

  // Only a reset ends the scan of a lite group. The second restart removes its offsets, and those committed before the guard was in place.
  const start = new Map([[queueId, queueOffset]])
  const scanning = config !== undefined && isLiteTopic(config) ? known : []
  const liteResets = Array.from(chunksOf(scanning, RESETS_PER_COMMAND), (chunk) =>
    offsetCommands.reset(chunk.map((group) => ({ topic, group, offsets: start }))),
  )
  commits.forget((name, _group, id) => name === topic && id === queueId)
  resets.forget({ topic }, (reset) => reset.queueId === queueId)
  await Promise.all([...liteResets, restart].map((command) => session.propose(command)))

  for (const group of clients.consumerGroups(topic))
    if (isResetByNotification(deps, topic, group))
      notifyOffsetReset(deps, { topic, group, timestampMs: 0, force: true }, start)
  polls.wakeAll(topic)
}
