/** Sends offset resets to consumers that manage their own offsets (RocketMQ Broker2Client.resetOffset). */
import type { ClientEvent } from '../api/context.ts'
import type { OffsetTable } from '../api/shapes.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { ClientRelay } from '../sessions/client-relay.ts'
import type { Clients } from '../sessions/clients.ts'

export interface OffsetResetNotifierDeps {
  readonly clients: Pick<Clients, 'consumers'>
  readonly relay: Pick<ClientRelay, 'notify'>
  readonly identity: Pick<BrokerIdentity, 'brokerName'>
}

export type QueueOffsets = ReadonlyMap<number, number>

export function notifyOffsetReset(
  { clients, relay, identity }: OffsetResetNotifierDeps,
  {
    topic,
    group,
    timestampMs,
    force,
  }: Pick<Extract<ClientEvent, { kind: 'offsetReset' }>, 'topic' | 'group' | 'timestampMs' | 'force'>,
  offsets: QueueOffsets,
): void {
  const offsetTable = offsetTableOf(identity, topic, offsets)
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
