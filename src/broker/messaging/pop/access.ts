/** The settings of the broker, the topic and the group that can forbid a pop, with RocketMQ's error texts. */
import { Perm } from '../../../domain/topic-flags.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { consumableTopic, isReadable } from '../../foundation/metadata/topics.ts'
import type { PopQueue } from './pop-queue.ts'

export function checkPopAccess(deps: Foundation, { topic: name, group: groupName, queueId }: PopQueue): void {
  const { topics, identity, options } = deps
  if ((options.brokerPermission & Perm.read) === 0) {
    throw brokerError('BROKER_NO_PERMISSION', `the broker[${identity.ip}] pop message is forbidden`)
  }
  const topic = consumableTopic(topics, name)
  if (topic === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${name}] not exist, apply first please! `)
  if (!isReadable(topic)) throw brokerError('BROKER_NO_PERMISSION', `the topic[${name}] peeking message is forbidden`)
  if (queueId >= topic.readQueueNums) {
    throw brokerError(
      'BROKER_INVALID_PARAMETER',
      `queueId[${queueId}] is illegal, topic:[${name}] topicConfig.readQueueNums:[${topic.readQueueNums}]`,
    )
  }
  const group = deps.autoCreate.groupOrDefault(groupName)
  if (group === undefined) {
    throw brokerError('BROKER_GROUP_NOT_EXIST', `subscription group [${groupName}] does not exist, `)
  }
  if (!group.consumeEnable) throw brokerError('BROKER_NO_PERMISSION', `subscription group no permission, ${groupName}`)
  if (deps.forbidden.isReadForbidden(groupName, name)) {
    throw brokerError('BROKER_NO_PERMISSION', `the consumer group[${groupName}] is forbidden for topic[${name}]`)
  }
}
