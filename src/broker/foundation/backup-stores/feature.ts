/**
 * Where the group's backups are. A store cannot tell whether it is new or only not mounted, and tiered storage must
 * keep the objects of a backup for as long as its store has it.
 */
import { defineFeature } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import { backupStoreOperations } from './operations.ts'
import { backupStoreCommands, BackupStores, STORES_MAX } from './table.ts'

export interface BackupStoreDeps extends Base {
  readonly backupStores: BackupStores
}

export const backupStoreFeature = defineFeature({
  directory: 'foundation/backup-stores',
  operations: backupStoreOperations,
  tables: () => ({ backupStores: new BackupStores() }),
  handlers: ({ backupStores, proposals }: BackupStoreDeps) => ({
    listBackupStores: () => ({ stores: backupStores.all() }),
    async recordBackupStore({ store, sinceMs }) {
      if (await proposals.command(backupStoreCommands.record({ store, sinceMs }))) return
      const remedy = `forget those that are gone: raftmq backup forget STORE, such as ${backupStores.all()[0]?.store}`
      throw brokerError('BROKER_ILLEGAL_OPERATION', `this group has backups in ${STORES_MAX} stores; ${remedy}`)
    },
    async forgetBackupStore({ store }) {
      await proposals.command(backupStoreCommands.forget(store))
    },
  }),
})
