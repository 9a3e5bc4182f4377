import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { GroupSettings } from '../../client/admin/consumer-groups/group-settings.ts'
import { type ClientIo, printStatus } from './client-io.ts'

/**
 * A quota, filter or mode may be set before its topic or consumer group exists, so a misspelled name cannot be an error. A user who may
 * not look the name up gets no warning.
 */
export async function warnIfUnknown(connection: AdminConnection, io: ClientIo, kind: 'topic' | 'group', name: string) {
  const lookup = kind === 'topic' ? connection.route(name).then(Boolean) : new GroupSettings(connection).exists(name)
  if (!(await lookup.catch(() => true)))
    printStatus(io, `warning: ${kind} ${name} does not exist yet; this applies once it does`)
}
