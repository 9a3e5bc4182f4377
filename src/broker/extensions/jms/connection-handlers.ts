/** The operations on the lease of a JMS connection, and on the destinations that it opens or creates. */
import { MESSAGE_TYPE } from '../../../domain/topic-flags.ts'
import { topicNameError, isTemporaryTopic } from '../../../message/topic-name.ts'
import type { JmsHandlers } from './operations.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import { topicConfig } from '../../foundation/metadata/topics.ts'
import { destinationCommands } from './destinations-table.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import {
  checkBrowser,
  type DestinationHandlersDeps,
  existingOrCreated,
  inUse,
  leaseEnded,
  leaseOf,
  scoped,
} from './checks.ts'

export function connectionHandlers(deps: DestinationHandlersDeps) {
  const { destinations, jmsTable: table, topics, proposals, leadership } = deps
  return {
    openDestination: async ({ topic, toSend }, context) => {
      const { writeQueueNums, attributes } = await existingOrCreated(deps, topic, ownerOf(context))
      if (!toSend) checkBrowser(deps, topic, context)
      return {
        brokerName: deps.options.brokerName,
        writeQueueNums,
        hasPriorities: attributes[MESSAGE_TYPE] === 'PRIORITY',
      }
    },

    openLease: async ({ lease: id, clientId: requested, replaces, durationMs, waitedMs }, context) => {
      const { username } = context.principal
      const clientId = requested && scoped(deps, requested, context)
      await leadership.readBarrier()
      const existing = table.leases.get(id)
      if (existing !== undefined) {
        // After a move, the lease exists in both groups. The copy that the connection has not renewed may be expiring
        // at this moment.
        if (destinations.require().leases.isClosing(id)) {
          throw brokerError('BROKER_BUSY', 'an earlier copy of the lease is being closed')
        }
        return destinations.require().leases.renew(existing)
      }
      const other = table.leaseOfClient(clientId)
      if (other !== undefined) {
        if (replaces && other.username === username) await destinations.require().leases.closeLease(other.id)
        else throw inUse(deps, `the client id ${JSON.stringify(requested)}`, other.id, waitedMs)
      }
      const lease = { id, username, clientId, durationMs, commits: {} }
      if (!(await proposals.command(chargedTo(ownerOf(context), destinationCommands.openLease(lease))))) {
        throw brokerError('BROKER_BUSY', 'another connection has just taken the client id')
      }
    },

    renewLease: async ({ lease }, context) => {
      await destinations.require().leases.renew(await leaseOf(deps, lease, context))
    },

    closeLease: async ({ lease }) => {
      if (!table.leases.has(lease)) await leadership.readBarrier()
      if (!table.leases.has(lease)) return
      const owned = table.temporariesByLease.get(lease)
      await destinations.require().leases.closeLease(lease)
      // Failures are ignored, because the periodic clean-up deletes the temporary topics that remain.
      await Promise.allSettled(owned.map(async (topic) => destinations.require().deleteTemporary(topic)))
    },

    createTemporary: async ({ lease, topic }, context) => {
      if (!isTemporaryTopic(topic) || topicNameError(topic) !== undefined) {
        throw brokerError('BROKER_INVALID_PARAMETER', `${topic} is not the name of a temporary topic`)
      }
      await leaseOf(deps, lease, context)
      if (topics.has(topic) && !table.temporaries.has(topic)) {
        throw brokerError('BROKER_ILLEGAL_OPERATION', `topic ${topic} already exists`)
      }
      await proposals.command(chargedTo(ownerOf(context), destinationCommands.setTemporary({ topic, lease })))
      if (table.temporaries.get(topic) !== lease) throw leaseEnded()
      await deps.autoCreate.topic(topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 }), ownerOf(context))
    },

    deleteTemporary: async ({ lease, topic }, context) => {
      await leaseOf(deps, lease, context)
      if (table.temporaries.get(topic) === lease) await destinations.require().deleteTemporary(topic)
    },
  } satisfies Partial<JmsHandlers>
}
