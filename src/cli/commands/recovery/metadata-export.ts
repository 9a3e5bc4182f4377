import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PRIVATE_FILE } from '../../../lib/private-files.ts'
import type { Command } from 'commander'
import { directoryArgument } from '../../support/arguments.ts'
import { Access } from '../../../client/admin/access/access.ts'
import { exportUsers } from '../../../client/admin/migration/user-transfer.ts'
import { exportTables } from '../../../client/admin/migration/table-export.ts'
import { makeDirectory, syncDirectory } from '../../../lib/directories.ts'
import { type ClientIo, namesrvOption, pluralize, printStatus, withConnection } from '../../support/client-io.ts'
import { withOneBroker } from '../../support/broker-option.ts'

interface ExportFlags {
  readonly namesrv: string
  readonly broker: string
  readonly dir: string
  readonly users?: boolean
}

export function addExportCommand(parent: Command, io: ClientIo): void {
  const command = parent
    .command('export')
    .summary('write the files of a broker group')
    .description(
      "Export topics.json, subscriptionGroup.json and consumerOffset.json in the format of RocketMQ's store/config directory.",
    )
    .addOption(namesrvOption())
  withOneBroker(command, io)
    .requiredOption('--dir <dir>', 'output directory; created if it does not exist', directoryArgument)
    .option('--users', 'also write users.json, with the users, their passwords and their ACLs')
    .action(({ broker, dir, users = false, ...flags }: ExportFlags) =>
      withConnection(flags, io, async (connection) => {
        const files = await exportTables(connection, broker)
        if (users) files.push(await exportUsers(connection, broker))
        makeDirectory(dir)
        for (const { name, text } of files) {
          await writeFile(join(dir, name), text, { mode: PRIVATE_FILE, flush: true })
          // `mode` does not apply to a file that already existed.
          await chmod(join(dir, name), PRIVATE_FILE)
        }
        syncDirectory(dir)
        printStatus(io, `wrote ${files.map(({ name }) => name).join(', ')} to ${dir}`)
        // A broker that cannot list users has none to leave out.
        const omitted = users ? [] : await new Access(connection).users({ broker }).catch(() => [])
        if (omitted.length > 0) {
          printStatus(io, `warning: ${broker} has ${pluralize(omitted.length, 'user')}; add --users to export them`)
        }
      }),
    )
}
