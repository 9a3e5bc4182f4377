/** The operations of quotas. */
import { quotaContracts } from '../../../domain/contracts/quotas.ts'
import { defineOperations, type Handlers, operation, query } from '../api/operation.ts'
import { onCluster } from '../api/permissions.ts'

export const quotaOperations = defineOperations({
  setQuota: operation({
    ...quotaContracts.setQuota,
    runsOn: 'cluster',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: ({ type, name, messagesPerSecond, bytesPerSecond, connections }) => [
      'quota set',
      { type, entity: name, messagesPerSecond, bytesPerSecond, connections },
    ],
  }),
  deleteQuota: operation({
    ...quotaContracts.deleteQuota,
    runsOn: 'cluster',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: ({ type, name }) => ['quota deleted', { type, entity: name }],
  }),
  listQuotas: query({
    ...quotaContracts.listQuotas,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: onCluster('Get'),
  }),
})

export type QuotaHandlers = Handlers<typeof quotaOperations>
