/** The checks that the operations on JMS destinations share. */
import { Perm } from '../../../domain/topic-flags.ts'
import {
  isRetryTopic,
  isSystemTopic,
  SystemTopic,
  topicNameError,
  isTemporaryTopic,
} from '../../../message/topic-name.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import type { DeliveryServices } from '../../messaging/delivery/services.ts'
import { jmsOperations } from './operations.ts'
import { scopedName } from '../../foundation/auth/scoped-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { OffsetInheritance } from '../../messaging/consume/offset-inheritance.ts'
import { isReadable, type TopicConfig } from '../../foundation/metadata/topics.ts'
import type { WritePath } from '../../messaging/produce/write-path.ts'
import type { DestinationServices } from './destination-services.ts'
import type { ConnectionLease, DestinationsTable } from './destinations-table.ts'
import type { Placements } from '../protocol-state/placements.ts'
import type { MessageHomes } from '../../messaging/outbox/homes.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'

export interface DestinationHandlersDeps extends DeliveryServices {
  readonly destinations: Leading<DestinationServices>
  readonly jmsTable: DestinationsTable
  readonly writePath: WritePath
  readonly inheritance: OffsetInheritance
  readonly placements: Placements
  readonly messageHomes: MessageHomes
}

export const leaseEnded = (): Error => brokerError('BROKER_CONSUMER_OFFLINE', 'the lease of the connection has expired')
export const noTopic = (topic: string): Error => brokerError('BROKER_TOPIC_NOT_EXIST', `topic ${topic} does not exist`)

export function checkDestinationName(topic: string): void {
  const problem = topicNameError(topic)
  if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
  if (isSystemTopic(topic) || isRetryTopic(topic)) {
    throw brokerError('BROKER_NO_PERMISSION', `${topic} is a system topic and cannot be a destination`)
  }
}

export function scoped(deps: DestinationHandlersDeps, name: string, context: RequestContext): string {
  return scopedName(deps.authorizer.scopeOf(context), name)
}

export async function leaseOf(
  deps: DestinationHandlersDeps,
  id: string,
  { principal }: RequestContext,
): Promise<ConnectionLease> {
  const { jmsTable: table, leadership } = deps
  // A deposed leader does not know the leases that its successor opened.
  if (!table.leases.has(id)) await leadership.readBarrier()
  const lease = table.leases.get(id)
  if (lease?.username !== principal.username) throw leaseEnded()
  return lease
}

export async function existingOrCreated(
  deps: DestinationHandlersDeps,
  topic: string,
  owner: string,
): Promise<TopicConfig> {
  const { jmsTable: table, topics, leadership } = deps
  checkDestinationName(topic)
  if (!topics.has(topic)) await leadership.readBarrier()
  if (isTemporaryTopic(topic) && (table.temporaries.get(topic) ?? '') === '') throw noTopic(topic)
  if (!topics.has(topic) && deps.cluster.ownState === 'draining') {
    throw brokerError(
      'BROKER_NOT_HOLDER',
      `${deps.options.brokerName} is draining, so ${topic} must be created in its successor`,
    )
  }
  // The topic is created with one queue, which keeps its messages in order.
  const template = { defaultTopic: SystemTopic.autoCreate, queueNums: 1, sysFlag: 0 }
  const config = await deps.autoCreate.topicOfSend({ topic, ...template }, owner)
  if (config !== undefined) return config
  throw brokerError(
    'BROKER_TOPIC_NOT_EXIST',
    `topic ${topic} does not exist, and autoCreateTopicEnable is false; create the topic first`,
  )
}

/**
 * The user who created a temporary topic may always browse it. Any other user needs the `Sub` permission on the
 * topic, as with other protocols.
 */
export function checkBrowser(deps: DestinationHandlersDeps, topic: string, context: RequestContext): void {
  const { jmsTable: table } = deps
  if (!isTemporaryTopic(topic)) return
  const creator = table.leases.get(table.temporaries.get(topic) ?? '')?.username
  if (creator !== context.principal.username) {
    deps.authorizer.require(jmsOperations.browseQueue, context, onTopic(topic, 'Sub'))
  }
}

export function checkReadable(deps: DestinationHandlersDeps, topic: string, group: string): void {
  const { topics } = deps
  const config = topics.get(topic)
  if (config === undefined) throw noTopic(topic)
  const isDisabled = deps.groups.get(group)?.consumeEnable === false || deps.forbidden.isReadForbidden(group, topic)
  if (isDisabled || !isReadable(config) || (deps.options.brokerPermission & Perm.read) === 0) {
    throw brokerError('BROKER_NO_PERMISSION', `reading topic ${topic} is disabled for the group ${group}`)
  }
}

/**
 * The conflicting lease may belong to the same client, whose earlier connection was on a failed node. The error is
 * therefore retriable until that lease is renewed, which shows that its connection is alive.
 */
export function inUse(deps: DestinationHandlersDeps, what: string, holder: string, waitedMs: number): Error {
  const { destinations } = deps
  const code = destinations.require().leases.wasRenewedWithin(holder, waitedMs)
    ? 'BROKER_ILLEGAL_OPERATION'
    : 'BROKER_BUSY'
  return brokerError(code, `${what} is in use`)
}
