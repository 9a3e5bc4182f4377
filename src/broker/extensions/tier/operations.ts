/** The operation behind `raftmq tier release`. */
import { maintenanceContracts } from '../../../domain/contracts/maintenance.ts'
import { defineOperations, operation, query } from '../../foundation/api/operation.ts'
import { onCluster } from '../../foundation/api/permissions.ts'

const release = { runsOn: 'leader', permissions: onCluster('Update') } as const

export const tierOperations = defineOperations({
  releaseTierWriter: operation({
    ...maintenanceContracts.releaseTierWriter,
    ...release,
    expires: 'withTerm',
    audit: ({ writer }) => ['claim on tiered storage released', { writer }],
  }),
  checkTierRelease: query({ ...maintenanceContracts.checkTierRelease, ...release }),
})
