/** The operations of limits per topic. Each concerns one broker group. */
import { retentionContracts } from '../../../domain/contracts/retention.ts'
import { arrayOf, isCount, shape, tupleOf } from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, operation, query } from '../../foundation/api/operation.ts'
import { noPermissions, onCluster, onNamed, onTopic } from '../../foundation/api/permissions.ts'
import { none } from '../../foundation/api/shapes.ts'

export const COUNTED_RETRIES_MAX = 200

export const topicLimitOperations = defineOperations({
  purgeTopic: operation({
    ...retentionContracts.purgeTopic,
    runsOn: 'leader',
    expires: 'withTerm',
    // A second attempt would remove the messages that have arrived since the first.
    isUnsafeToRetry: true,
    permissions: onNamed('Delete'),
    audit: ({ isDryRun, ...request }) => (isDryRun === true ? undefined : ['topic purged', request]),
  }),
  getTopicStorage: query({
    ...retentionContracts.getTopicStorage,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: ({ topics }) => topics.flatMap((topic) => onTopic(topic, 'Get')),
  }),
  /** Counts the expired retries that a follower has skipped. */
  countExpiredRetries: operation({
    request: shape({
      counts: arrayOf(
        tupleOf<[topic: string, group: string, messages: number]>(field.name, field.name, isCount),
        COUNTED_RETRIES_MAX,
      ),
    }),
    result: none,
    runsOn: 'leader',
    expires: 'never',
    isUnsafeToRetry: true,
    isInternal: true,
    permissions: noPermissions,
  }),
  getRetentionReport: query({
    ...retentionContracts.getRetentionReport,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: onCluster('Get'),
  }),
})
