/**
 * Deletes several topics or groups (RocketMQ AdminBrokerProcessor). Each deletion is a call of the single operation, so
 * it has the same rules and its own entry in the audit log.
 */
import { pace, UNITS_PER_TURN } from '../../../lib/pacing.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'
import { DELETIONS_PER_TURN } from './usage.ts'

export function listDeletionHandlers({ broker, clock }: Foundation) {
  return {
    async deleteTopics({ topics }, context) {
      const names = distinct(topics, 'topic')
      await forEach(names, (topic) => callAsync(broker, adminOperations.checkTopicDeletion, context, { topic }))
      await forEach(names, (topic) => callAsync(broker, adminOperations.deleteTopic, context, { topic }))
    },

    deleteGroups: ({ groups, withOffsets }, context) =>
      forEach(distinct(groups, 'group name'), (group) =>
        callAsync(broker, adminOperations.deleteGroup, context, { group, withOffsets }),
      ),
  } satisfies Partial<AdminHandlers>

  /** Rejects with the first failure, once no call is running any more. */
  async function forEach(names: readonly string[], call: (name: string) => Promise<unknown>): Promise<void> {
    for (let at = 0; at < names.length; at += DELETIONS_PER_TURN) {
      if (at > 0) await pace(clock, UNITS_PER_TURN)
      const results = await Promise.allSettled(names.slice(at, at + DELETIONS_PER_TURN).map(call))
      for (const result of results) if (result.status === 'rejected') throw result.reason
    }
  }
}

/** The texts of the errors are RocketMQ's. */
function distinct(names: readonly string[], kind: string): string[] {
  if (names.length > 0 && names.every((name) => name.trim() !== '')) return [...new Set(names)]
  throw brokerError('BROKER_INVALID_PARAMETER', `The specified ${kind}${names.length === 0 ? ' list' : ''} is blank.`)
}
