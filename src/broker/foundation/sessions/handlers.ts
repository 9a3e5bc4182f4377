/** Client registration and group membership (RocketMQ ClientManageProcessor, ConsumerManageProcessor). */
import { pace } from '../../../lib/pacing.ts'
import type { Base } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import { ownerOf, type OwnerSource } from '../limits/owner.ts'
import type { ClientSessions } from './client-sessions.ts'
import type { Clients } from './clients.ts'
import type { SessionHandlers } from './operations.ts'
import {
  isTagExpression,
  checkExpressionType,
  classFilterError,
  compileFilter,
  usesClassFilter,
} from './subscription.ts'

export interface SessionHandlersDeps extends Base {
  readonly sessions: ClientSessions
  readonly clients: Clients
}

const UNPACED_MEMBERS_MAX = 100
const ENCODED_IDS_PER_UNIT = 8

export function sessionHandlers({ sessions, clients, leadership, options, clock }: SessionHandlersDeps) {
  /** A notification makes all n members ask, and one barrier releases their responses, which have n² ids to encode. */
  async function untilListable(group: string, context: OwnerSource): Promise<void> {
    await leadership.readBarrier()
    const { length } = clients.clientIds(group)
    if (length > UNPACED_MEMBERS_MAX) await pace(clock, length / ENCODED_IDS_PER_UNIT, ownerOf(context))
  }
  return {
    heartbeat(heartbeat, context) {
      const result = sessions.heartbeat(context, heartbeat)
      // Without a filter server, this is the only request in which a Java client mentions its class filter. The client
      // is registered first, so that its other groups keep working.
      return heartbeat.consumers.some(usesClassFilter)
        ? Promise.resolve(result).then(() => Promise.reject(classFilterError()))
        : result
    },

    unregisterClient: ({ clientId, producerGroup, consumerGroup }, { session, principal: { username } }) =>
      sessions.unregister(session, { username, clientId, producerGroup, consumerGroup }),

    ping: () => undefined,

    checkFilter({ type = '', expression = '' }) {
      if (isTagExpression(type)) return
      checkExpressionType(type, options)
      compileFilter(type, expression)
    },

    async listConsumerIds({ group }, context) {
      await untilListable(group, context)
      const ids = clients.clientIds(group)
      if (ids.length === 0) throw brokerError('BROKER_REJECTED', `no consumer for this group, ${group}`)
      return ids
    },

    async getGroupShares({ group, clientId }, context) {
      await untilListable(group, context)
      return clients.filtersOf(group)?.sharesOf(clientId) ?? { members: [], otherFilters: [], passedQueues: [] }
    },

    passQueue: ({ group, ...passed }, context) => clients.passQueue(group, { ...passed, owner: ownerOf(context) }),
  } satisfies Partial<SessionHandlers>
}
