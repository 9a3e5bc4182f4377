/** What a broker group knows about the stores of its backups (`broker/foundation/backup-stores`). */
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import type { BrokerGroup } from '../../client/core/topic-route.ts'
import { maintenanceContracts } from '../../domain/contracts/maintenance.ts'

const { listBackupStores, recordBackupStore, forgetBackupStore } = maintenanceContracts

/** By store, the time of the oldest backup. */
export async function knownStores(connection: AdminConnection, group: BrokerGroup): Promise<Map<string, number>> {
  const { stores } = await connection.call(group, listBackupStores, {})
  return new Map(stores.map(({ store, sinceMs }) => [store, sinceMs]))
}

export async function recordStore(
  connection: AdminConnection,
  broker: string,
  store: string,
  sinceMs: number,
): Promise<void> {
  await connection.call(broker, recordBackupStore, { store, sinceMs })
}

export async function forgetStore(connection: AdminConnection, group: BrokerGroup, store: string): Promise<void> {
  await connection.call(group, forgetBackupStore, { store })
}
