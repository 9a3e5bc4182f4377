import type { Command } from 'commander'
import { NameServers } from '../../client/admin/name-servers.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  pluralize,
  reportChange,
  withConnection,
} from '../support/client-io.ts'

interface PermissionFlags extends ClientFlags {
  readonly broker: string
}

export function addPermissionCommands(parent: Command, io: ClientIo): void {
  const permission = parent
    .command('permission')
    .summary('revoke or restore writes to a broker group')
    .description(
      'Control whether name servers route producers to a broker group. Consumers are not affected. The change lasts until the next ' +
        'leader change or name server restart. To make it permanent, run: raftmq config set --broker NAME brokerPermission=4',
    )
  const command = (name: string, description: string, isAllowed: boolean): Command =>
    clientCommand(permission, name, description)
      .requiredOption('--broker <name>', 'broker group, for example broker-a')
      .action(({ broker, ...flags }: PermissionFlags) =>
        withConnection(flags, io, async (connection) => {
          const topics = await new NameServers(connection).allowWrites(broker, isAllowed)
          const line = `${broker}: ${isAllowed ? 'write permission restored' : 'write permission revoked'}, ${pluralize(topics, 'topic')}`
          await reportChange(io, flags, line, { command: `config permission ${name}`, broker, topics })
        }),
      )
  command('wipe', 'revoke write permission, so that producers use other broker groups', false)
  command('restore', 'restore write permission', true)
}
