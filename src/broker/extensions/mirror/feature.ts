/** Mirrors: read-only copies of the topics of another cluster, and their promotion (docs/operations/mirroring.md). */
import type { MirrorProgress } from '../../../domain/contracts/mirrors.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import { isDlqTopic, isRetryTopic, SystemTopic } from '../../../message/topic-name.ts'
import { defineFeature, type MetricFamily } from '../../foundation/api/feature.ts'
import type { PreparedSend } from '../../messaging/produce/prepared-send.ts'
import { onlyWhile } from '../../foundation/api/operation.ts'
import { whileEither } from '../../foundation/common/scopes.ts'
import { QueueState, type QueueStateDeps } from '../../messaging/queue-state/queue-state.ts'
import { type Leading, whileLeading } from '../../foundation/tasks/terms.ts'
import { CopiedOffsets, type CopiedOffsetsDeps, CopiedOffsetsService } from './copied-offsets.ts'
import { FencedSource } from './fenced-source.ts'
import { type MirrorHandlerDeps, mirrorHandlers, mirrorInterceptors } from './handlers.ts'
import { heldTimer } from './closed-topic-timers.ts'
import { mirrorOperations } from './operations.ts'
import { MirroredQueues } from './queue-history.ts'
import { earlyQueue, stagedHolds, stagingQueue } from './staging.ts'
import { ClosedTopics, type ClosedTopicsDeps, isOpened, type Mirror, Mirrors } from './tables.ts'
import { type MirrorDeps, MirrorRunner, progressOf } from './runner.ts'

type Reporting = MirrorDeps & { readonly mirrorRunner: Leading<MirrorRunner> }

const gauge = (name: string, help: string, valueOf: (progress: MirrorProgress) => number): MetricFamily<Reporting> => ({
  name,
  type: 'gauge',
  help: `On the leader, for each \`mirror\` that is not promoted: ${help}`,
  samples: ({ mirrors, mirrorRunner, leadership }) =>
    mirrors
      .all()
      .filter((mirror) => leadership.isReady && !isOpened(mirror))
      .map((mirror) => ({ labels: { mirror: mirror.name }, value: valueOf(progressOf(mirrorRunner.current, mirror)) })),
})

export const mirrorFeature = defineFeature({
  directory: 'extensions/mirror',
  requires: ['extensions/static-topics'],
  operations: mirrorOperations,
  tables(given: Omit<ClosedTopicsDeps, 'queueState'> & Pick<CopiedOffsetsDeps, 'offsets'> & QueueStateDeps) {
    const deps = { ...given, queueState: new QueueState(given) }
    const closedTopics = new ClosedTopics(deps)
    return {
      closedTopics,
      mirrors: new Mirrors(deps, closedTopics),
      mirroredQueues: new MirroredQueues(closedTopics),
      copiedOffsets: new CopiedOffsets({ offsets: given.offsets, topics: given.topics, closedTopics }),
    }
  },
  services(deps: MirrorDeps) {
    const { listen, closedTopics, mirrors, clock } = deps
    deps.messageHomes.holdOf = (message) => {
      const closure = closedTopics.refusesRecords(message.topic) && closedTopics.get(message.topic)
      return closure && heldTimer(message, closure.kind, clock.nowMs())
    }
    deps.writeGuards.add({
      scope: whileEither(mirrors.isUsed, closedTopics.scope),
      creationRefusal: (topic) => mirrors.creationRefusal(topic),
      refusal: (topic) => closedTopics.refusal(topic),
    })
    deps.writeGuards.add({ scope: closedTopics.scope, refusalOfWrite: (send) => refusalOfWrite(closedTopics, send) })
    deps.topicDependents.add({ immovableState: (topic) => closedTopics.get(topic) && 'a mirror' })
    deps.logHolds.addPin({ reason: 'the promotion of a mirror is not complete', offset: () => stagedOffset(deps) })
    deps.logHolds.addSource({
      async *holds() {
        for (const mirror of mirrors.all().filter(isStaging)) yield* stagedHolds(deps, mirror)
      },
    })
    deps.positions.expectForeignWhile(() => mirrors.all().some(isOpened))
    listen(new CopiedOffsetsService(deps))
    const fencedSource = whileLeading(deps, FencedSource)
    return { mirrorRunner: whileLeading({ ...deps, fencedSource }, MirrorRunner), fencedSource }
  },
  handlers: (deps: MirrorHandlerDeps) => mirrorHandlers(deps),
  interceptors: (deps) => onlyWhile(deps.closedTopics.scope, mirrorInterceptors(deps)),
  remains: ({ mirrors }) =>
    mirrors.all().map(({ name, phase }) => ({
      kind: 'mirrors',
      name,
      count: Number(phase !== 'promoted'),
      remedy: `promote or delete mirror ${name}`,
    })),
  metrics: [
    gauge(
      'raftmq_mirror_lag_messages',
      'messages that the source is known to have, and this group lacks',
      ({ lagMessages }) => lagMessages,
    ),
    gauge(
      'raftmq_mirror_lag_seconds',
      'the time since the copy was last known to be complete. It grows while the source is unreachable.',
      ({ lagMs }) => lagMs / 1_000,
    ),
    gauge(
      'raftmq_mirror_problems',
      'the problems that `raftmq mirror status` lists',
      ({ problemCount }) => problemCount,
    ),
  ],
})

/**
 * Refuses writes to a closed topic, including the retries and dead letters of a fenced one. A promotion reads the
 * pending messages only once, so it would miss a later retry. After the refusal the message stays unconsumed, and its
 * consumer gets it again from the standby.
 */
function refusalOfWrite(closedTopics: ClosedTopics, { topic, draft }: PreparedSend): Error | undefined {
  if ('batch' in draft) return closedTopics.refusal(draft.topic)
  const destination =
    topic?.topicName ??
    (draft.topic === SystemTopic.schedule ? realDestination(draft)?.topic : undefined) ??
    draft.topic
  if (!isRetryTopic(destination) && !isDlqTopic(destination)) return closedTopics.refusal(destination)
  const origin = findProperty(draft.properties, PropertyName.RETRY_TOPIC) ?? ''
  return closedTopics.refusal(closedTopics.get(origin)?.kind === 'fence' ? origin : destination)
}

const isStaging = ({ phase }: Mirror): boolean => phase === 'preparing' || phase === 'fencing' || phase === 'opening'

/** The CommitLog offset of the oldest message that a promotion has staged (`staging.ts`), or Infinity. */
function stagedOffset({ mirrors, store }: MirrorDeps): number {
  let offset = Infinity
  for (const mirror of mirrors.all().filter(isStaging)) {
    for (const { topic, queueId } of [stagingQueue(mirror), earlyQueue(mirror)]) {
      offset = Math.min(offset, store.oldestOffset(topic, queueId))
    }
  }
  return offset
}
