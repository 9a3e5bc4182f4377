import { commandWord } from '../../lib/command-word.ts'
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { GroupSettings } from '../../client/admin/consumer-groups/group-settings.ts'
import { type ClientIo, printStatus } from './client-io.ts'

/** A user who may not look the name up is told nothing. */
function isUnknown(connection: AdminConnection, kind: 'topic' | 'group', name: string): Promise<boolean> {
  const lookup = kind === 'topic' ? connection.route(name) : new GroupSettings(connection).exists(name)
  return lookup.then(
    (found) => found === undefined || found === false,
    () => false,
  )
}

/** A quota may be set before its topic or consumer group exists, so a misspelled name cannot be an error. */
export async function warnIfUnknown(connection: AdminConnection, io: ClientIo, kind: 'topic' | 'group', name: string) {
  if (await isUnknown(connection, kind, name)) {
    printStatus(io, `warning: ${kind} ${name} does not exist yet; this applies once it does`)
  }
}

/** Brokers create the group of a request mode or filter if necessary, which would hide a misspelled name. */
export async function refuseUnknownGroup(connection: AdminConnection, group: string): Promise<void> {
  if (await isUnknown(connection, 'group', group)) {
    throw new Error(`consumer group ${group} does not exist; first run: raftmq group create ${commandWord(group)}`)
  }
}
