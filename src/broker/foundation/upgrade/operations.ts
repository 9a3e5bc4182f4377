/** The operations of rolling upgrades (docs/operations/upgrades.md). */
import { maintenanceContracts } from '../../../domain/contracts/maintenance.ts'
import { defineOperations, operation, query } from '../api/operation.ts'
import { onCluster } from '../api/permissions.ts'

export const upgradeOperations = defineOperations({
  describeUpgrade: query({ ...maintenanceContracts.describeUpgrade, runsOn: 'leader', permissions: onCluster('Get') }),

  finalizeUpgrade: operation({
    ...maintenanceContracts.finalizeUpgrade,
    runsOn: 'leader',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: (request) => ['upgrade finalized', request],
  }),
})
