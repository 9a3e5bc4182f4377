/** Tells consumers to go on at other places (220): those that set their offsets by themselves (RocketMQ Broker2Client.resetOffset). */
import { LanguageCode } from '../../lib/client-versions.ts'
import { ResetOffsetBody, ResetOffsetBodyForC } from '../../remoting/bodies/queue.ts'
import { RequestCode } from '../../remoting/codes.ts'
import type { ResetOffsetRequestHeader } from '../../remoting/headers/client.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { ClientRelay } from '../sessions/client-relay.ts'
import type { Clients } from '../sessions/clients.ts'

export interface ToldOffsetsDeps {
  readonly clients: Pick<Clients, 'consumers'>
  readonly relay: Pick<ClientRelay, 'notify'>
  readonly identity: Pick<BrokerIdentity, 'brokerName'>
}

export type QueueOffsets = ReadonlyMap<number, number>

export function tellOffsets(
  { clients, relay, identity }: ToldOffsetsDeps,
  { topic, group, timestamp, isForce }: Pick<ResetOffsetRequestHeader, 'topic' | 'group' | 'timestamp' | 'isForce'>,
  offsets: QueueOffsets,
): void {
  const offsetTable = offsetTableOf(identity, topic, offsets)
  for (const member of clients.consumers(group)) {
    relay.notify(member, {
      code: RequestCode.RESET_CONSUMER_CLIENT_OFFSET,
      header: { topic, group, timestamp, isForce },
      body:
        member.language === LanguageCode.CPP
          ? ResetOffsetBodyForC.encode({ offsetTable: offsetTable.map(([queue, offset]) => ({ ...queue, offset })) })
          : ResetOffsetBody.encode({ offsetTable }),
    })
  }
}

export function offsetTableOf(
  { brokerName }: Pick<BrokerIdentity, 'brokerName'>,
  topic: string,
  offsets: QueueOffsets,
): ResetOffsetBody['offsetTable'] {
  return [...offsets].map(([queueId, offset]) => [{ brokerName, queueId, topic }, offset])
}
