/** How `raftmq backup` tells a group where its backups are. */
import { maintenanceContracts } from '../../../domain/contracts/maintenance.ts'
import { defineOperations, operation, query } from '../api/operation.ts'
import { onCluster } from '../api/permissions.ts'

const policy = { runsOn: 'leader', permissions: onCluster('Update') } as const

export const backupStoreOperations = defineOperations({
  listBackupStores: query({ ...maintenanceContracts.listBackupStores, ...policy }),
  recordBackupStore: operation({
    ...maintenanceContracts.recordBackupStore,
    ...policy,
    expires: 'withTerm',
    targets: ({ store }) => [[`the backup store ${store}`]],
    audit: ({ store, sinceMs }) => ['backup store recorded', { store, sinceMs }],
  }),
  forgetBackupStore: operation({
    ...maintenanceContracts.forgetBackupStore,
    ...policy,
    expires: 'withTerm',
    targets: ({ store }) => [[`the backup store ${store}`]],
    audit: ({ store }) => ['backup store forgotten', { store }],
  }),
})
