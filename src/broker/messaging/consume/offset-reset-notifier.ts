/** Sends offset resets to consumers that manage their own offsets (RocketMQ Broker2Client.resetOffset). */
import { STATIC_BROKER_NAME } from '../../../message/topic-name.ts'
import type { ClientEvent } from '../../foundation/api/context.ts'
import type { OffsetTable } from '../../foundation/api/shapes.ts'
import type { BrokerIdentity } from '../../foundation/common/identity.ts'
import type { ClientRelay } from '../../foundation/sessions/client-relay.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { QueueLocations } from '../../foundation/metadata/queue-locations.ts'

export interface OffsetResetNotifierDeps {
  readonly clients: Pick<Clients, 'consumers'>
  readonly relay: Pick<ClientRelay, 'notify'>
  readonly identity: Pick<BrokerIdentity, 'brokerName'>
  readonly queueLocations: Pick<QueueLocations, 'isStatic'>
}

export type QueueOffsets = ReadonlyMap<number, number>

export function notifyOffsetReset(
  { clients, relay, identity, queueLocations }: OffsetResetNotifierDeps,
  {
    topic,
    group,
    timestampMs,
    force,
  }: Pick<Extract<ClientEvent, { kind: 'offsetReset' }>, 'topic' | 'group' | 'timestampMs' | 'force'>,
  offsets: QueueOffsets,
): void {
  const brokerName = queueLocations.isStatic(topic) ? STATIC_BROKER_NAME : identity.brokerName
  const offsetTable = offsetTableOf({ brokerName }, topic, offsets)
  for (const member of clients.consumers(group)) {
    relay.notify(member, {
      kind: 'offsetReset',
      topic,
      group,
      timestampMs,
      force,
      offsets: offsetTable,
      language: member.language,
    })
  }
}

export function offsetTableOf(
  { brokerName }: Pick<BrokerIdentity, 'brokerName'>,
  topic: string,
  offsets: QueueOffsets,
): OffsetTable {
  return [...offsets].map(([queueId, offset]) => [{ brokerName, queueId, topic }, offset])
}
