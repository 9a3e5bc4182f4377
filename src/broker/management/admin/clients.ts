/**
 * Lists connected clients, and relays administrators' queries to consumers through whichever node holds their
 * connection (RocketMQ AdminBrokerProcessor, Broker2Client).
 */
import { LanguageCode } from '../../../domain/client-versions.ts'
import type { GatewayConnection } from '../../../domain/contracts/nodes.ts'
import { decodeOffsetMessageId, isOfTopic } from '../../../message/message-id.ts'
import { decodeRecord } from '../../../message/record.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Member } from '../../foundation/sessions/member.ts'
import { toConsume } from '../../foundation/api/permissions.ts'
import type { ClientInfo } from '../../foundation/api/shapes.ts'
import { consumedTopic } from '../../foundation/auth/authorizer.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

export interface ClientAdminDeps extends Foundation {
  readonly gateways?: { connections(): Iterable<GatewayConnection> }
}

/** Below the 5 s that mqadmin waits. */
const QUERY_TIMEOUT_MS = 4_500
const CONNECTIONS_LISTED_MAX = 1_000
const WITHOUT_HEARTBEATS = { language: LanguageCode.OTHER, version: 0, lastHeartbeatAtMs: 0 }

export function clientAdminHandlers(deps: ClientAdminDeps) {
  const { authorizer, topics, groups, clients, relay, store, identity, gateways, progress } = deps
  return {
    describeConsumers({ group: name }) {
      const group = clients.consumerGroup(name)
      const others = (progress.consumersOf(name) ?? []).map((client) => ({ ...client, ...WITHOUT_HEARTBEATS }))
      if (group === undefined && others.length === 0) {
        throw brokerError('BROKER_CONSUMER_OFFLINE', `the consumer group[${name}] not online`)
      }
      const { consumeType = 'CONSUME_ACTIVELY', messageModel = 'CLUSTERING', consumeFromWhere } = group ?? {}
      const subscriptions = Array.from(group?.subscriptions.values() ?? [], ({ data }) => data)
      const members = [...clients.consumers(name).map(infoOf), ...others]
      return { members, consumeType, messageModel, consumeFromWhere, subscriptions }
    },

    describeProducers({ producerGroup }) {
      const members = clients.producers(producerGroup)
      if (members === undefined) throw brokerError('BROKER_REJECTED', `the producer group[${producerGroup}] not exist`)
      return members.map(infoOf)
    },

    listProducers: () =>
      clients.producerGroups().map((group) => [group, (clients.producers(group) ?? []).map(infoOf)] as const),

    listConnections({ search = '' }) {
      const found = [...(gateways?.connections() ?? [])].filter(({ clientId }) => clientId.includes(search))
      return { connections: found.slice(0, CONNECTIONS_LISTED_MAX), total: found.length }
    },

    getConsumerRunningInfo: ({ group, clientId, fields, body }) =>
      relay.query(consumer(group, clientId), { kind: 'runningInfo', fields, body }, QUERY_TIMEOUT_MS),

    async consumeMessageDirectly({ group, clientId, topic, messageId, fields }, context) {
      const record = await store.anyRecordAt(decodeOffsetMessageId(messageId).offset, ownerOf(context))
      if (record === undefined || !store.isVisible(record) || !isOfTopic(decodeRecord(record, 0), topic)) {
        throw brokerError('BROKER_REJECTED', `can not find message by the id, ${messageId}`)
      }
      authorizer.checkMessage(adminOperations.consumeMessageDirectly, context, record, (message) =>
        toConsume({ topic: consumedTopic(message), group }),
      )
      const topicSysFlag = topic === undefined ? undefined : topics.get(topic)?.topicSysFlag
      const groupSysFlag = groups.get(group)?.groupSysFlag
      const extended = {
        ...fields,
        brokerName: identity.brokerName,
        ...(topicSysFlag !== undefined && { topicSysFlag: String(topicSysFlag) }),
        ...(groupSysFlag !== undefined && { groupSysFlag: String(groupSysFlag) }),
      }
      return relay.query(
        consumer(group, clientId),
        { kind: 'consumeMessage', fields: extended, body: record },
        QUERY_TIMEOUT_MS,
      )
    },

    async getClientOffsets({ topic, group, clientId }) {
      const members = clients
        .consumers(group)
        .filter((member) => clientId === undefined || member.clientId === clientId)
      if (members.length === 0) {
        throw brokerError('BROKER_REJECTED', `No Any Consumer online in the consumer group: [${group}]`)
      }
      const replies = await Promise.all(
        members.map((member) =>
          relay.query(member, { kind: 'offsets', topic, group }, QUERY_TIMEOUT_MS).catch(() => undefined),
        ),
      )
      return members.flatMap((member, at) => {
        const offsets = replies[at]?.offsets
        return offsets === undefined ? [] : [[member.clientId, offsets] as const]
      })
    },
  } satisfies Partial<AdminHandlers>

  function consumer(group: string, clientId: string | undefined): Member {
    const member = clientId === undefined ? clients.consumers(group)[0] : clients.consumer(group, clientId)
    if (member === undefined) {
      throw brokerError('BROKER_REJECTED', `The Consumer <${group}> <${clientId ?? ''}> not online`)
    }
    return member
  }
}

function infoOf({ clientId, address, language, version, lastHeartbeatAtMs }: Member): ClientInfo {
  return { clientId, address, language, version, lastHeartbeatAtMs }
}
