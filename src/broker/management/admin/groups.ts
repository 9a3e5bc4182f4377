/** Subscription group administration and consumer progress (RocketMQ AdminBrokerProcessor). */
import { nextTurn } from '../../../lib/clock.ts'
import { admitListing, collectPaced, workMeter } from '../../../lib/pacing.ts'
import { isLightQueue } from '../../../message/logical-queues.ts'
import { groupNameError, topicNameError } from '../../../message/topic-name.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { withChanges } from '../../foundation/api/edits.ts'
import { onGroup, onSubscription } from '../../foundation/api/permissions.ts'
import type { GroupProgress } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { ConsumerPositions } from '../../messaging/consume/consumer-positions.ts'
import type { OffsetCommits } from '../../messaging/consume/offset-commits.ts'
import type { PullOffsets } from '../../messaging/consume/pull-offsets.ts'
import { retriesOfGroup } from '../../messaging/consume/retry-topics.ts'
import { checkAttributeChanges, groupAttributes } from '../../foundation/metadata/attributes.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { forbiddenCommands } from '../../foundation/metadata/group-forbidden.ts'
import { groupNotFound, type SubscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { checkQueueCount, consumableTopic } from '../../foundation/metadata/topics.ts'
import { Underway } from '../../foundation/replication/underway.ts'
import { type DependentsDeps, dropExcessDependents } from '../../foundation/limits/dependents.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { consumedTopics, lagsOf, queueCountOf } from './group-lags.ts'
import { pageOf, dataVersion, QUEUE_UNITS } from './listing.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'

export interface GroupAdminDeps extends Foundation, DependentsDeps {
  readonly pullOffsets: PullOffsets
  readonly positions: ConsumerPositions
  readonly commits: OffsetCommits
}

/** The budgets whose rows remain when a group is deleted without its offsets. */
const PROGRESS = ['offsets', 'popCheckpoints', 'orderedPops'] as const

/** One request can change many groups, so all of them share a key in `Underway`. */
const GROUPS = 'the table of consumer groups'

/** Groups examined per turn of the event loop. There may be thousands. */
const GROUPS_PER_TURN = 50
/** The number of queues in one progress report. A larger report would not fit in a frame. */
const REPORTED_QUEUES_MAX = 150_000

export function groupAdminHandlers(deps: GroupAdminDeps) {
  const { topics, groups, offsets, progress, clients, proposals, leadership, store, identity } = deps
  const underway = new Underway()

  async function update(updates: readonly SubscriptionGroup[], context: RequestContext): Promise<void> {
    for (const { groupName, retryQueueNums, attributes } of updates) {
      const problem = groupNameError(groupName)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
      // RocketMQ treats a negative number as 0, which disables retries.
      checkQueueCount('retryQueueNums', Math.max(0, retryQueueNums))
      checkAttributeChanges(groupAttributes, groups.get(groupName)?.attributes, attributes)
    }
    if (updates.length === 0) return
    const rows = updates.map((group) => ({ ...group, attributes: {} }))
    await proposals.command(
      chargedTo(
        ownerOf(context),
        groups.commands.update(
          rows,
          updates.map(({ attributes }) => attributes),
        ),
      ),
    )
  }

  return {
    async updateGroups({ groups: updates, changed }, context) {
      if (changed === undefined) return underway.track(GROUPS, update(updates, context))
      return underway.alone(GROUPS, () => {
        if (!leadership.isReady) throw brokerError('BROKER_NOT_LEADER', 'this node is no longer the leader')
        context.ticket?.check()
        const edited = updates.map((sent) => {
          const present = groups.get(sent.groupName)
          if (present === undefined) throw groupNotFound(sent.groupName)
          return withChanges(present, sent, [...changed, 'attributes'])
        })
        return update(edited, context)
      })
    },

    async deleteGroup({ group: name, withOffsets = false }, context) {
      await dropExcessDependents(deps, ['group', name], ownerOf(context), withOffsets ? [] : PROGRESS)
      context.ticket?.check()
      const isOfGroup = (_topic: string, group: string): boolean => group === name
      if (withOffsets) deps.commits.forget(isOfGroup)
      // Retry topics are deleted with the offsets, because a new group of this name would consume them from the start.
      const retries = withOffsets ? retriesOfGroup(deps, name) : []
      const deletion = chargedTo(ownerOf(context), groups.commands.delete(name, withOffsets))
      await underway.track(GROUPS, proposals.command(deletion))
      // Drops the commits that arrived while the deletion was replicated.
      if (withOffsets) deps.commits.forget(isOfGroup)
      deps.pullOffsets.forget({ group: name })
      await Promise.all(retries.map((topic) => proposals.command(deps.positions.deletionCommand(topic))))
    },

    async getGroup({ group }, context) {
      await leadership.readBarrier()
      const mayCreate = deps.authorizer.allows(adminOperations.getGroup, context, onGroup(group, 'Sub', 'Create'))
      return existingOrCreated(group, ownerOf(context), mayCreate ? deps.autoCreate : deps.autoCreate.preview)
    },

    getConsumerSettings: ({ group }, context) => existingOrCreated(group, ownerOf(context)),

    async listGroups(request) {
      const version = dataVersion(groups.version, leadership.term)
      const { rows, total } = await pageOf(groups, request, deps.clock)
      const forbiddenOf = ({ groupName }: { readonly groupName: string }) => {
        const byTopic = deps.forbidden.ofGroup(groupName)
        return byTopic.length === 0 ? undefined : ([groupName, byTopic] as const)
      }
      const forbidden = await collectPaced(deps.clock, rows, forbiddenOf, 0.25)
      return { groups: rows, total, forbidden, version }
    },

    async setGroupReadable({ group, topic, readable }, context) {
      await leadership.readBarrier()
      context.ticket?.check()
      if (!groups.has(group)) throw noSuchGroup(group)
      const problem = topicNameError(topic)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
      if (readable !== undefined) {
        await proposals.command(chargedTo(ownerOf(context), forbiddenCommands.set(group, topic, !readable)))
      }
      return !deps.forbidden.isReadForbidden(group, topic)
    },

    async getGroupProgress({ group, topic, topics: listed }, context) {
      await leadership.reportBarrier()
      const names = listed.length > 0 ? [...new Set(listed)] : consumedTopics(deps, group, topic)
      const required = names.flatMap((name) => onSubscription({ topic: name, group }, 'Get'))
      deps.authorizer.require(adminOperations.getGroupProgress, context, required)
      const queues = queueCountOf(deps, names)
      checkQueueCountOfReport(queues)
      return admitListing(deps.clock, queues * QUEUE_UNITS, () => progressOf(group, names, workMeter(deps.clock)))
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
        for (const name of names) byTopic.push(await progressOf(groupName, [name], spend))
        for (const [, queue] of byTopic.flatMap(({ offsetTable }) => offsetTable)) {
          lag += queue.lag ?? 0
          inFlight += queue.pullOffset - queue.consumerOffset
        }
        byGroup.push([groupName, byTopic])
      }
      return { groups: byGroup, lag, inFlight }
    },

    listTopicsOfGroup: ({ group }) => offsets.topicsOfGroup(group),

    getSubscription: ({ group, topic }) => (topic === undefined ? undefined : clients.subscription(group, topic)?.data),
  } satisfies Partial<AdminHandlers>

  async function existingOrCreated(group: string, owner: string, autoCreate = deps.autoCreate) {
    const config = await autoCreate.group(group, owner)
    if (config === undefined) throw noSuchGroup(group)
    return config
  }

  async function progressOf(
    group: string,
    names: readonly string[],
    spend: ReturnType<typeof workMeter>,
  ): Promise<GroupProgress> {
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
        const last = store.offsetAfter(topic, queueId, consumerOffset, -1)
        const lastMs = last >= 0 ? await store.timeOfQueueOffset(topic, queueId, last, true) : undefined
        offsetTable.push([
          { brokerName: identity.brokerName, queueId, topic },
          {
            consumerOffset,
            lag: lags.get(queueId) ?? 0,
            lastTimestamp: lastMs ?? 0,
            ...offsetsAhead({ topic, group, queueId }, consumerOffset, committed),
          },
        ])
        await spend(QUEUE_UNITS)
      }
      consumeTps += deps.stats.tps('GROUP_GET_NUMS', `${topic}@${group}`)
    }
    return { consumeTps, offsetTable }
  }

  function offsetsAhead({ topic, group, queueId }: GroupQueue, from: number, committed: number) {
    // A light message queue has no bounds once its last message is deleted, so the consumer offset stands in for its
    // end.
    const end = store.queueBounds(topic, queueId)?.max ?? (isLightQueue(topic) ? from : 0)
    const pulled = Math.max(committed, deps.pullOffsets.get(topic, group, queueId) ?? 0)
    if (pulled <= end && store.offsetAfter(topic, queueId, from, end - from) === end) {
      return { brokerOffset: end, pullOffset: pulled, endOffset: undefined }
    }
    const withoutGaps = (to: number): number => from + store.countIn(topic, queueId, from, to)
    return { brokerOffset: withoutGaps(end), pullOffset: withoutGaps(pulled), endOffset: end }
  }
}

function checkQueueCountOfReport(count: number): void {
  if (count > REPORTED_QUEUES_MAX) {
    throw brokerError(
      'BROKER_REJECTED',
      `the report would have more than ${REPORTED_QUEUES_MAX} queues; ask for one topic`,
    )
  }
}

const noSuchGroup = (group: string): Error =>
  brokerError('BROKER_GROUP_NOT_EXIST', `No group in this broker. group: ${group}`)
