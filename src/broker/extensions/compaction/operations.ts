import { retentionContracts } from '../../../domain/contracts/retention.ts'
import { defineOperations, operation } from '../../foundation/api/operation.ts'
import { onCluster } from '../../foundation/api/permissions.ts'

export const compactionOperations = defineOperations({
  compactTopic: operation({
    ...retentionContracts.compactTopic,
    runsOn: 'leader',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    targets: ({ topic }) => [[`Topic:${topic}`, 'the compaction']],
    audit: ({ topic }) => ['compaction requested', { topic }],
  }),
})
