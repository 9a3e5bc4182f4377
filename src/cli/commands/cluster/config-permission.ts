import type { Command } from 'commander'
import { NameServers } from '../../../client/admin/base/name-servers.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  pluralize,
  printStatus,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'

interface PermissionFlags extends ClientFlags {
  readonly broker: string
}

export function addPermissionCommands(parent: Command, io: ClientIo): void {
  const permission = parent
    .command('permission')
    .summary('steer producers away from a broker group for a while')
    .description(
      'Control whether name servers route producers to a broker group. Consumers are not affected. The change lasts until the next ' +
        'leader change or name server restart. The group itself keeps accepting sends. To retire a group, run: raftmq cluster drain NAME',
    )
  const command = (name: string, description: string, isAllowed: boolean): Command =>
    clientCommand(permission, name, description)
      .requiredOption('--broker <name>', 'broker group, for example broker-a')
      .action(({ broker, ...flags }: PermissionFlags) =>
        withConnection(flags, io, async (connection) => {
          const topics = await new NameServers(connection).allowWrites(broker, isAllowed)
          const line = `${broker}: ${isAllowed ? 'write permission restored' : 'write permission revoked'}, ${pluralize(topics, 'topic')}`
          await reportChange(io, flags, line, { command: `config permission ${name}`, broker, topics })
          if (isAllowed) return
          printStatus(
            io,
            'warning: this changes only the routes, until the next leader change or name server restart; ' +
              `to stop writes for good, run: raftmq cluster drain ${broker}`,
          )
        }),
      )
  command('wipe', 'revoke write permission in the routes, until the next leader change or name server restart', false)
  command('restore', 'restore write permission', true)
}
