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
import { keyMappingWarning } from '../../../client/admin/topics/key-mapping.ts'
import { withOneBroker } from '../../support/broker-option.ts'
import { warnDeprecated } from '../../support/deprecations.ts'

interface PermissionFlags extends ClientFlags {
  readonly broker: string
}

/** `cluster drain` is the one way to stop writes to a broker group. */
export function warnOfOtherWriteSwitch(io: ClientIo, old: string, broker: string, isAllowed: boolean): void {
  warnDeprecated(io, old, `raftmq cluster ${isAllowed ? `undrain ${broker}` : `drain ${broker} --routes-only`}`)
  printStatus(io, `warning: ${keyMappingWarning(`this changes which queues of ${broker} are writable`)}`)
}

/** Deprecated. They change the routes only until the next leader change or name server restart. */
export function addPermissionCommands(parent: Command, io: ClientIo): void {
  const permission = parent.command('permission', { hidden: true }).description('Deprecated; see raftmq cluster drain.')
  const command = (name: string, description: string, isAllowed: boolean): Command =>
    withOneBroker(clientCommand(permission, name, description), io).action(({ broker, ...flags }: PermissionFlags) =>
      withConnection(flags, io, async (connection) => {
        warnOfOtherWriteSwitch(io, `"config permission ${name}"`, broker, isAllowed)
        const topics = await new NameServers(connection).allowWrites(broker, isAllowed)
        const line = `${broker}: ${isAllowed ? 'write permission restored' : 'write permission revoked'}, ${pluralize(topics, 'topic')}`
        await reportChange(io, flags, line, { command: `config permission ${name}`, broker, topics })
      }),
    )
  command('wipe', 'revoke write permission in the routes, until the next leader change or name server restart', false)
  command('restore', 'restore write permission', true)
}
