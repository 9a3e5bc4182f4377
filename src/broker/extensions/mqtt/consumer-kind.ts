/**
 * Reports all sessions and shared subscriptions as one reader of the topic `MQTT`. Its position is that of the slowest
 * of them. Each is a member of that reader, so one that is abandoned loses only its own messages to a full disk.
 */
import { MQTT_TOPIC } from '../../../message/topic-name.ts'
import type { ConsumerKind } from '../../foundation/progress/consumer-kind.ts'
import { sessionMember, shareMember } from './receivable.ts'
import type { MqttTable, Session, Share } from './table.ts'

export interface MqttConsumersDeps {
  readonly mqttTable: MqttTable
}

/** No consumer group can have this name. */
export const MQTT_SESSIONS = 'MQTT sessions'

export function mqttConsumers({ mqttTable }: MqttConsumersDeps): ConsumerKind {
  return {
    readersOf: (topic) => (topic === MQTT_TOPIC ? [MQTT_SESSIONS] : []),
    *membersOf(topic) {
      if (topic !== MQTT_TOPIC) return
      const group = MQTT_SESSIONS
      for (const session of mqttTable.sessions.values()) {
        const first = firstOfSession(session)
        const { clientId, owner, detachedAtMs: mark } = session
        if (first === Infinity) continue
        yield { group, name: sessionMember(clientId), isConnected: owner !== undefined, mark, firstOf: () => first }
      }
      for (const [key, share] of mqttTable.shares.entries()) {
        const first = firstOfShare(share)
        // The cursor of a shared subscription moves while any of its sessions is connected.
        yield { group, name: shareMember(key), isConnected: false, mark: share.cursor, firstOf: () => first }
      }
    },
    nextOf({ group }, mustBeReplicated) {
      if (group !== MQTT_SESSIONS) return undefined
      let lowest = Infinity
      for (const session of mqttTable.sessions.values()) {
        if (mustBeReplicated) lowest = Math.min(lowest, firstOfSession(session))
        // The stored cursor of a connected session trails its deliveries, so it does not count as a backlog.
        else if (session.owner === undefined && session.subscriptions.size > 0) {
          lowest = Math.min(lowest, session.cursor)
        }
      }
      for (const share of mqttTable.shares.values()) lowest = Math.min(lowest, firstOfShare(share))
      return lowest
    },
  }
}

function firstOfSession({ cursor, subscriptions, inflight, assignments }: Session): number {
  let lowest = subscriptions.size > 0 ? cursor : Infinity
  for (const { queueOffset, retain } of inflight.values()) if (!retain) lowest = Math.min(lowest, queueOffset)
  for (const { queueOffset } of assignments) lowest = Math.min(lowest, queueOffset)
  return lowest
}

const firstOfShare = ({ cursor, returned }: Share): number =>
  returned.reduce((lowest, [queueOffset]) => Math.min(lowest, queueOffset), cursor)
