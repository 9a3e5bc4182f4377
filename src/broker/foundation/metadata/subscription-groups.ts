/** The replicated table of subscription groups (RocketMQ SubscriptionGroupManager). */
import type { isSubscriptionGroup } from '../../../domain/contracts/definitions.ts'
import type { Guarded } from '../../../lib/guards.ts'
import { groupNameError, sendBackGroupOf, SYSTEM_GROUPS } from '../../../message/topic-name.ts'
import { brokerError } from '../common/errors.ts'
import { configCommands, ConfigTable } from './config-table.ts'

/** A row, with RocketMQ's field names (SubscriptionGroupConfig). */
export interface SubscriptionGroup extends Guarded<typeof isSubscriptionGroup> {}

export type SubscriptionGroups = ConfigTable<SubscriptionGroup>

export const groupCommands = configCommands<SubscriptionGroup>('subscriptionGroups')

/**
 * Creates the table. `deleted` removes a group's rows from other tables, including its offsets if `withOffsets`. It
 * runs during apply and must be deterministic.
 */
export function createSubscriptionGroups(deps: {
  readonly deleted: (group: string, withOffsets: boolean) => void
}): SubscriptionGroups {
  return new ConfigTable<SubscriptionGroup>({
    commands: groupCommands,
    budgetName: 'groups',
    nameOf: (row) => row.groupName,
    deleted: (group, withOffsets) => deps.deleted(group, withOffsets === true),
  })
}

/** A group with RocketMQ's defaults. */
export function subscriptionGroup(
  groupName: string,
  overrides: Partial<Omit<SubscriptionGroup, 'groupName'>> = {},
): SubscriptionGroup {
  return {
    groupName,
    consumeEnable: true,
    consumeFromMinEnable: true,
    consumeBroadcastEnable: true,
    consumeMessageOrderly: false,
    retryQueueNums: 1,
    retryMaxTimes: 16,
    groupRetryPolicy: { customizedRetryPolicy: undefined, exponentialRetryPolicy: undefined, type: 'CUSTOMIZED' },
    brokerId: 0,
    whichBrokerWhenConsumeSlowly: 1,
    notifyConsumerIdsChangedEnable: true,
    groupSysFlag: 0,
    consumeTimeoutMinute: 15,
    subscriptionDataSet: null,
    attributes: {},
    ...overrides,
  }
}

/** The built-in subscription groups (RocketMQ SubscriptionGroupManager.init). */
export function systemGroups(): SubscriptionGroup[] {
  return SYSTEM_GROUPS.map((group) => subscriptionGroup(group))
}

/** Uses RocketMQ's error text. */
export function groupNotFound(name: string): Error {
  return brokerError('BROKER_GROUP_NOT_EXIST', `subscription group not exist, ${name} `)
}

/**
 * Throws if a retry topic's group name is invalid. Otherwise the topic would be created before the group is rejected.
 */
export function checkRetryTopicGroup(retryTopic: string): void {
  const name = sendBackGroupOf(retryTopic)
  if (groupNameError(name) !== undefined) throw groupNotFound(name)
}
