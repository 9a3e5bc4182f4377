/** The operations with which `raftmq compare` holds a running group in another durability mode. */
import { maintenanceContracts } from '../../../domain/contracts/maintenance.ts'
import { defineOperations, operation, query } from '../../foundation/api/operation.ts'
import { onCluster } from '../../foundation/api/permissions.ts'

const policy = { runsOn: 'leader', permissions: onCluster('Update') } as const

export const temporaryModeOperations = defineOperations({
  checkTemporaryMode: query({
    ...maintenanceContracts.checkTemporaryMode,
    ...policy,
    audit: ({ isForced }) => ['temporary mode previewed', { isForced }],
  }),
  beginTemporaryMode: operation({
    ...maintenanceContracts.beginTemporaryMode,
    ...policy,
    expires: 'withTerm',
    audit: ({ id, flush, replication, isForced }) => ['temporary mode begun', { id, flush, replication, isForced }],
  }),
  renewTemporaryMode: operation({ ...maintenanceContracts.renewTemporaryMode, ...policy, expires: 'atDeadline' }),
  endTemporaryMode: operation({
    ...maintenanceContracts.endTemporaryMode,
    ...policy,
    expires: 'withTerm',
    audit: ({ id }) => ['temporary mode ended', { id }],
  }),
})
