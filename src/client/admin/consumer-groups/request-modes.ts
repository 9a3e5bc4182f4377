/** Switches a consumer group between POP and pull (SET_MESSAGE_REQUEST_MODE; RocketMQ SetConsumeModeSubCommand). */
import * as z from 'zod/mini'
import { definitionContracts } from '../../../domain/contracts/definitions.ts'
import { integer, oneOf, string } from '../../../lib/value-types.ts'
import { SetMessageRequestModeRequestBody } from '../../../remoting/bodies/queue.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { checkGroupName, checkTopicName } from '../../core/names.ts'
import { INT32_MAX, parseOptions, unchecked, type Fields } from '../../core/validation.ts'
import { selectorFields, type AdminConnection, type BrokerSelector } from '../base/connection.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { define } from '../base/change-clusters.ts'
import { changeGroups } from '../base/change-groups.ts'

/** Arguments of {@link setRequestMode}. */
export interface RequestModeChange extends BrokerSelector {
  /** The consumer group name. */
  readonly group: string
  /** The topic name. */
  readonly topic: string
  /** How consumers with server-side rebalancing read the topic. */
  readonly mode: 'POP' | 'PULL'
  /**
   * POP only: how many other consumers share each consumer's queues. Default 0: every consumer pops from all queues.
   */
  readonly popShareQueueNum?: number | undefined
}

const schema = z.strictObject({
  ...selectorFields,
  group: string,
  topic: unchecked,
  mode: oneOf(['POP', 'PULL']),
  popShareQueueNum: z.optional(integer(0, INT32_MAX)),
} satisfies Fields<RequestModeChange>)

/**
 * Sets the consumption mode, in the whole cluster unless `broker` is given, and returns the names of the updated broker
 * groups. Consumers switch at their next assignment query.
 * @throws `CLIENT_OPTION`, `CLIENT_REJECTED`
 */
export async function setRequestMode(connection: AdminConnection, change: RequestModeChange): Promise<string[]> {
  parseOptions(schema, change, 'setRequestMode')
  const { group, topic, mode, popShareQueueNum = 0 } = change
  checkGroupName(group)
  checkTopicName(topic)
  const body = SetMessageRequestModeRequestBody.encode({
    consumerGroup: group,
    topic,
    mode,
    popShareQueueNum,
  })
  const request = { code: RequestCode.SET_MESSAGE_REQUEST_MODE, body }
  const inStockGroup = (broker: BrokerGroup): Promise<unknown> => connection.leader(broker, request)
  if (change.broker !== undefined) {
    return (await changeGroups(connection, change, inStockGroup)).map(({ broker }) => broker)
  }
  const groups = await connection.brokersOf(change)
  // Check here that the topic exists, because each broker group accepts a mode for a topic that it does not have.
  if (groups.length > 1) await connection.requireRoute(topic)
  const definition = {
    contract: definitionContracts.defineRequestMode,
    request: { topic, group, mode, popShareQueueNum },
    inStockGroup,
  }
  return [...(await define(connection, groups, definition)).applied]
}
