/** Decides where a message that is sent to a retry topic goes: there, to a POP retry topic, or to the dead letters. */
import { PropertyName } from '../../../message/properties.ts'
import { isRetryTopic, sendBackGroupOf } from '../../../message/topic-name.ts'
import type { SendRequest } from '../../foundation/api/shapes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { popRetryDestination } from '../consume/retry-topics.ts'
import { deadLetterTopic } from '../delivery/dead-letters.ts'
import type { AutoCreate } from '../../foundation/metadata/auto-create.ts'
import { groupNotFound } from '../../foundation/metadata/subscription-groups.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { isFromConsumer } from './returned-messages.ts'
import { lastProperty } from './sent-properties.ts'

/** A message is dead-lettered when it has been retried too often, or its group consumes in order. */
export async function retryOrDeadLetter(
  deps: Foundation,
  request: SendRequest,
  topic: TopicConfig,
  autoCreate: AutoCreate,
  owner: string,
): Promise<TopicConfig> {
  const { locks } = deps
  const groupName = sendBackGroupOf(request.topic)
  const group = await autoCreate.group(groupName, owner)
  if (group === undefined) throw groupNotFound(groupName)
  const times = request.reconsumeTimes ?? 0
  const isReturned = isFromConsumer(request)
  const isExhausted =
    times > (request.maxReconsumeTimes ?? group.retryMaxTimes) || (isReturned && locks.isGroupLocked(groupName))
  if (isExhausted) return deadLetterTopic(autoCreate, groupName, owner)
  const popRetries = isReturned ? undefined : popRetryTopic(deps, request.properties ?? '', groupName)
  return popRetries === undefined ? topic : autoCreate.topicWithQueues(popRetries, 1, owner)
}

/**
 * The POP retry topic for a resent dead letter that its group had popped, because most POP consumers do not read
 * `%RETRY%group`.
 */
function popRetryTopic(deps: Foundation, properties: string, group: string): string | undefined {
  const origin = lastProperty(properties, PropertyName.RETRY_TOPIC)
  if (origin === undefined || lastProperty(properties, PropertyName.FIRST_POP_TIME) === undefined) return undefined
  if (isRetryTopic(origin) || !deps.topics.has(origin)) return undefined
  return popRetryDestination(deps, origin, group, deps.options.enableRetryTopicV2)
}
