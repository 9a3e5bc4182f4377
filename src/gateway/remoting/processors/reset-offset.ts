/**
 * Administrators move a group: 222 to another place, 314 to where another group is (RocketMQ AdminBrokerProcessor
 * resetOffset, resetOffsetInner, cloneGroupOffset; Broker2Client.resetOffset).
 */
import { errorCode } from '../../../lib/errors.ts'
import { ResetOffsetBody } from '../../../remoting/bodies/queue.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { ResetOffsetRequestHeader } from '../../../remoting/headers/client.ts'
import { CloneGroupOffsetRequestHeader } from '../../../remoting/headers/group.ts'
import { type Reply, type Route, route } from '../../../remoting/route.ts'
import type { MessageStore } from '../../../store/message-store.ts'
import type { Clients } from '../../../broker/sessions/clients.ts'
import { type ConsumerOffsets, offsetCommands } from '../../../broker/metadata/consumer-offsets.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import type { Proposals } from '../../../broker/common/ports.ts'
import type { OffsetCommits } from '../../../broker/consume/offset-commits.ts'
import type { PullHold } from '../../../broker/consume/pull-hold.ts'
import type { PullOffsets } from '../../../broker/consume/pull-offsets.ts'
import type { PullResets } from '../../../broker/consume/pull-resets.ts'
import { pullsFromLeader } from '../../../broker/consume/pulling-groups.ts'
import {
  offsetTableOf,
  tellOffsets,
  type QueueOffsets,
  type ToldOffsetsDeps,
} from '../../../broker/consume/offset-reset-notifier.ts'
import type { RequestModes } from '../../../broker/metadata/request-modes.ts'
import type { AutoCreate } from '../../../broker/metadata/auto-create.ts'
import type { SubscriptionGroups } from '../../../broker/metadata/subscription-groups.ts'
import type { TopicConfig, Topics } from '../../../broker/metadata/topics.ts'

export interface ResetOffsetDeps extends ToldOffsetsDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly autoCreate: Pick<AutoCreate, 'group'>
  readonly offsets: ConsumerOffsets
  readonly commits: Pick<OffsetCommits, 'pending' | 'forget'>
  readonly pullOffsets: Pick<PullOffsets, 'forget'>
  readonly resets: Pick<PullResets, 'set' | 'forget'>
  readonly modes: Pick<RequestModes, 'get'>
  readonly hold: Pick<PullHold, 'wakeAll'>
  readonly clients: Pick<Clients, 'consumers' | 'consumerGroup'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
  readonly store: Pick<MessageStore, 'queueBounds' | 'queueOffsetByTime'>
  readonly options: { readonly useServerSideResetOffset: boolean; readonly slaveReadEnable: boolean }
}

export function resetOffset(deps: ResetOffsetDeps): Route<unknown>[] {
  const { topics, groups, offsets, clients, store, identity, options } = deps

  return [
    route({ code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, request: ResetOffsetRequestHeader, handle: reset }),
    route({ code: RequestCode.CLONE_GROUP_OFFSET, request: CloneGroupOffsetRequestHeader, handle: clone }),
  ]

  async function reset(header: ResetOffsetRequestHeader): Promise<Reply> {
    await deps.leadership.readBarrier()
    const { topic, group } = header
    const row = topics.get(topic)
    if (row === undefined) throw refusal('BROKER_TOPIC_NOT_EXIST', `Topic ${topic} does not exist`)
    if (!groups.has(group)) throw refusal('BROKER_GROUP_NOT_EXIST', `Group ${group} does not exist`)
    const wanted = await offsetsFor(header, row)
    if (options.useServerSideResetOffset && pullsFromLeader(deps, topic, group)) {
      await moveByPull(topic, group, wanted)
    } else if (options.useServerSideResetOffset) {
      await commit(topic, group, wanted)
      tellOffsets(deps, header, wanted)
    } else if (clients.consumers(group).length > 0) {
      tellOffsets(deps, header, wanted)
    } else {
      throw refusal(
        'BROKER_CONSUMER_OFFLINE',
        `Consumer not online, so can not reset offset, Group: ${group} Topic: ${topic} Timestamp: ${header.timestamp}`,
      )
    }
    return {
      code: ResponseCode.SUCCESS,
      body: ResetOffsetBody.encode({ offsetTable: offsetTableOf(identity, topic, wanted) }),
    }
  }

  async function offsetsFor(header: ResetOffsetRequestHeader, row: TopicConfig): Promise<QueueOffsets> {
    const { topic, queueId, offset } = header
    if (queueId === undefined || queueId < 0) {
      const wanted = new Map<number, number>()
      const count = options.useServerSideResetOffset ? row.readQueueNums : row.writeQueueNums
      for (let id = 0; id < count; id++) wanted.set(id, await byTime(header, id))
      return wanted
    }
    if (queueId >= row.readQueueNums) throw refusal('BROKER_REFUSED', `${topic} has no queue ${queueId} to be read`)
    if (offset === undefined || offset === -1) return new Map([[queueId, await byTime(header, queueId)]])
    const { min, max } = store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
    if (offset < min || offset > max + 1) {
      throw refusal('BROKER_REFUSED', `Target offset ${offset} not in consume queue range [${min}-${max}]`)
    }
    return new Map([[queueId, offset]])
  }

  async function byTime(header: ResetOffsetRequestHeader, queueId: number): Promise<number> {
    const { topic, group, timestamp } = header
    const end = store.queueBounds(topic, queueId)?.max ?? 0
    const wanted = timestamp < 0 ? end : await store.queueOffsetByTime(topic, queueId, timestamp, 'lower')
    if (options.useServerSideResetOffset) return wanted
    const consumed = deps.commits.pending(topic, group, queueId) ?? offsets.get(topic, group, queueId)
    if (consumed === undefined) throw refusal('BROKER_REFUSED', `THe consumer group <${group}> not exist`)
    return header.isForce === true ? wanted : Math.min(wanted, consumed)
  }

  /** What consumers said before and is not in the log yet must not come behind it, nor where they were sent before. */
  async function commit(topic: string, group: string, wanted: QueueOffsets): Promise<void> {
    forgetMoves(topic, group, wanted)
    await propose(topic, group, wanted)
  }

  function forgetMoves(topic: string, group: string, wanted: QueueOffsets): void {
    deps.resets.forget((ofTopic, ofGroup, queueId) => ofTopic === topic && ofGroup === group && wanted.has(queueId))
  }

  async function propose(topic: string, group: string, wanted: QueueOffsets): Promise<void> {
    deps.commits.forget((ofTopic, ofGroup, queueId) => ofTopic === topic && ofGroup === group && wanted.has(queueId))
    deps.pullOffsets.forget(
      (ofTopic, ofGroup, queueId) => ofTopic === topic && ofGroup === group && wanted.has(queueId),
    )
    await deps.proposals.command(offsetCommands.reset([{ topic, group, offsets: wanted }]))
  }

  /** From the moment the offsets are proposed, what consumers say of the place they leave must not come behind them. */
  async function moveByPull(topic: string, group: string, wanted: QueueOffsets): Promise<void> {
    deps.resets.set(topic, group, wanted)
    try {
      await propose(topic, group, wanted)
    } catch (error) {
      // It may come yet, and then no consumer is to undo it.
      if (errorCode(error) !== 'BROKER_UNDECIDED') forgetMoves(topic, group, wanted)
      throw error
    }
    deps.hold.wakeAll(topic)
  }

  async function clone(header: CloneGroupOffsetRequestHeader): Promise<Reply> {
    await deps.leadership.readBarrier()
    const { srcGroup, destGroup } = header
    const isOneTopic = header.topic !== undefined && header.topic.trim() !== ''
    const names = isOneTopic ? [header.topic ?? ''] : offsets.topicsOfGroup(srcGroup)
    const subscribed = clients.consumerGroup(srcGroup)?.subscriptions
    const wanted = names.filter((topic) => {
      if (!topics.has(topic) || offsets.ofTopic(topic, srcGroup).size === 0) return false
      const isLeft = subscribed !== undefined && subscribed.size > 0 && !subscribed.has(topic)
      return header.offline === true || !isLeft
    })
    if (wanted.length === 0) return { code: ResponseCode.SUCCESS }
    if ((await deps.autoCreate.group(destGroup)) === undefined) {
      throw refusal('BROKER_GROUP_NOT_EXIST', `Group ${destGroup} does not exist`)
    }
    const isMoved = (topic: string, group: string): boolean => group === destGroup && wanted.includes(topic)
    deps.commits.forget(isMoved)
    deps.pullOffsets.forget(isMoved)
    deps.resets.forget(isMoved)
    const rows = wanted.map((topic) => ({ topic, group: destGroup, offsets: offsets.ofTopic(topic, srcGroup) }))
    await deps.proposals.command(offsetCommands.reset(rows))
    return { code: ResponseCode.SUCCESS }
  }
}
