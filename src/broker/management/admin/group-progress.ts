/** The progress of consumer groups, queue by queue (RocketMQ AdminBrokerProcessor). */
import { nextTurn } from '../../../lib/clock.ts'
import { admitListing, workMeter } from '../../../lib/pacing.ts'
import { isLightQueue } from '../../../message/logical-queues.ts'
import { onSubscription } from '../../foundation/api/permissions.ts'
import type { GroupProgress } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { consumableTopic } from '../../foundation/metadata/topics.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { consumedTopics, lagsOf, queueCountOf } from './group-lags.ts'
import { QUEUE_UNITS } from './listing.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'

/** Groups examined per turn of the event loop. There may be thousands. */
const GROUPS_PER_TURN = 50
/** The number of queues in one progress report. A larger report would not fit in a frame. */
const REPORTED_QUEUES_MAX = 150_000

export function groupProgressHandlers(deps: Messaging) {
  const { topics, groups, leadership } = deps
  return {
    async getGroupProgress({ group, topic, topics: listed, isDense }, context) {
      await leadership.reportBarrier()
      const names = listed.length > 0 ? [...new Set(listed)] : consumedTopics(deps, group, topic)
      const required = names.flatMap((name) => onSubscription({ topic: name, group }, 'Get'))
      deps.authorizer.require(adminOperations.getGroupProgress, context, required)
      const queues = queueCountOf(deps, names)
      checkQueueCountOfReport(queues)
      return admitListing(deps.clock, queues * QUEUE_UNITS, () =>
        progressOf(deps, group, names, workMeter(deps.clock), isDense),
      )
    },

    async getConsumerLags({ group, topics: listed }, context) {
      await leadership.readBarrier()
      const names = listed.length > 0 ? [...new Set(listed)] : consumedTopics(deps, group)
      const required = names.flatMap((topic) => onSubscription({ topic, group }, 'Get'))
      deps.authorizer.require(adminOperations.getConsumerLags, context, required)
      const queues = queueCountOf(deps, names)
      checkQueueCountOfReport(queues)
      return admitListing(deps.clock, queues * QUEUE_UNITS, () => lagsOf(deps, group, names, workMeter(deps.clock)))
    },

    async listGroupProgress({ orderedOnly }) {
      await leadership.reportBarrier()
      const byGroup: (readonly [string, GroupProgress[]])[] = []
      let lag = 0
      let inFlight = 0
      let queues = 0
      const spend = workMeter(deps.clock)
      for (const { groupName } of Array.from(groups.all())) {
        if (byGroup.length % GROUPS_PER_TURN === GROUPS_PER_TURN - 1) await nextTurn(deps.clock)
        const names = consumedTopics(deps, groupName).filter(
          (name) => orderedOnly !== true || topics.get(name)?.order === true,
        )
        queues += queueCountOf(deps, names)
        checkQueueCountOfReport(queues)
        const byTopic: GroupProgress[] = []
        for (const name of names) byTopic.push(await progressOf(deps, groupName, [name], spend))
        for (const [, queue] of byTopic.flatMap(({ offsetTable }) => offsetTable)) {
          lag += queue.lag ?? 0
          inFlight += queue.pullOffset - queue.consumerOffset
        }
        byGroup.push([groupName, byTopic])
      }
      return { groups: byGroup, lag, inFlight }
    },
  } satisfies Partial<AdminHandlers>
}

async function progressOf(
  deps: Messaging,
  group: string,
  names: readonly string[],
  spend: ReturnType<typeof workMeter>,
  isDense = false,
): Promise<GroupProgress> {
  const { topics, offsets, progress, clients, store, identity } = deps
  const offsetTable: GroupProgress['offsetTable'][number][] = []
  const isBroadcasting = clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
  let consumeTps = 0
  for (const topic of names) {
    const config = consumableTopic(topics, topic)
    if (config === undefined) continue
    const { spans } = await progress.lagOf({ topic, group })
    const lags = new Map(spans.map(({ queueId, messages }) => [queueId, messages]))
    // Messages beyond the read queues are a lag too, although no consumer is given them.
    const queues = spans.reduce((count, { queueId }) => Math.max(count, queueId + 1), config.readQueueNums)
    for (let queueId = 0; queueId < queues; queueId++) {
      if (deps.isQueueClosed(topic, queueId) || (queueId >= config.readQueueNums && !lags.has(queueId))) continue
      const committed = isBroadcasting
        ? progress.nextOf({ topic, group, queueId }, 'reported')
        : (deps.commits.pending(topic, group, queueId) ?? offsets.get(topic, group, queueId) ?? 0)
      // An unordered pop commits at once. As in RocketMQ, its messages count as consumed only once acknowledged.
      const consumerOffset = Math.min(committed, progress.firstUnacknowledged({ topic, group, queueId }))
      const last = store.queue(topic, queueId).advance(consumerOffset, -1)
      const lastMs = last >= 0 ? await store.timeOfQueueOffset(topic, queueId, last, true) : undefined
      offsetTable.push([
        { brokerName: identity.brokerName, queueId, topic },
        {
          lag: lags.get(queueId) ?? 0,
          lastTimestamp: lastMs ?? 0,
          ...offsetsAhead(deps, { topic, group, queueId }, consumerOffset, committed, isDense),
        },
      ])
      await spend(QUEUE_UNITS)
    }
    consumeTps += deps.stats.tps('GROUP_GET_NUMS', `${topic}@${group}`)
  }
  return { consumeTps, offsetTable }
}

function offsetsAhead(
  deps: Messaging,
  { topic, group, queueId }: GroupQueue,
  from: number,
  committed: number,
  isDense: boolean,
) {
  const { store } = deps
  // A light message queue has no bounds once its last message is deleted, so the consumer offset stands in for its
  // end.
  const end = store.queueBounds(topic, queueId)?.max ?? (isLightQueue(topic) ? from : 0)
  const pulled = Math.max(committed, deps.pullOffsets.get(topic, group, queueId) ?? 0)
  const queue = store.queue(topic, queueId)
  const isBeforeBase = from < queue.min && queue.lowest === 0
  if (pulled <= end && queue.advance(from, end - from) === end && !isBeforeBase) {
    return { consumerOffset: from, brokerOffset: end, pullOffset: pulled, endOffset: undefined }
  }
  const consumerOffset = isDense ? queue.dense(from) : from
  const withoutGaps = (to: number): number => consumerOffset + queue.count(from, to)
  return { consumerOffset, brokerOffset: withoutGaps(end), pullOffset: withoutGaps(pulled), endOffset: end }
}

function checkQueueCountOfReport(count: number): void {
  if (count > REPORTED_QUEUES_MAX) {
    throw brokerError(
      'BROKER_REJECTED',
      `the report would have more than ${REPORTED_QUEUES_MAX} queues; ask for one topic`,
    )
  }
}
