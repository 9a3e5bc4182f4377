/** Name servers do not list a broker group that is down, so a report over "all groups" would omit it without notice. */
import { missingGroups } from '../../client/admin/base/change-groups.ts'
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { type ClientIo, printStatus } from './client-io.ts'

export async function warnOfMissingGroups(connection: AdminConnection, io: ClientIo, topic?: string): Promise<void> {
  const missing = await missingGroups(connection, { topic })
  if (missing.length > 0) {
    printStatus(
      io,
      `warning: the output is incomplete, because of missing broker groups: ${missing.join(', ')}; see raftmq status`,
    )
  }
}
