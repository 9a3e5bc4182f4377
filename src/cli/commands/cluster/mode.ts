import { type Command, Option } from 'commander'
import type { Admin } from '../../../client/admin/admin.ts'
import { groupModes, setGroupMode, type GroupModeChange } from '../../../client/admin/group-modes.ts'
import { usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  processIo,
  reportChange,
  withAdmin,
} from '../../support/client-io.ts'
import { brokerOption, withOneBroker } from '../../support/broker-option.ts'

interface ShowFlags extends ClientFlags {
  readonly broker?: string
}

interface SetFlags extends GroupModeChange {
  readonly namesrv: string
  readonly broker: string
  readonly json?: boolean
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const mode = program
    .command('mode')
    .description(
      'The flush and replication modes of a broker group determine when a send is acknowledged (docs/concepts/durability.md).',
    )
  clientCommand(mode, 'show', 'show the modes of each broker group')
    .addOption(brokerOption())
    .action((flags: ShowFlags) => withAdmin(flags, io, (admin) => show(admin, flags, io)))
  withOneBroker(clientCommand(mode, 'set', 'change the modes on all nodes of a broker group'), io)
    .addOption(
      new Option(
        '--flush <mode>',
        'acknowledge after fsync (sync) or after the write to the page cache (async)',
      ).choices(['sync', 'async']),
    )
    .addOption(
      new Option(
        '--replication <mode>',
        'wait for a majority of the nodes (sync) or only for the leader (async)',
      ).choices(['sync', 'async']),
    )
    .action((flags: SetFlags, command: Command) => {
      if (flags.flush === undefined && flags.replication === undefined) {
        usageError(command, 'specify --flush, --replication or both')
      }
      return withAdmin(flags, io, (admin) => set(admin, flags, io))
    })
}

async function show(admin: Admin, { broker, json = false }: ShowFlags, io: ClientIo): Promise<void> {
  const modes = await groupModes(admin, broker)
  if (json) return printJson(io, modes)
  const rows = modes.map(({ brokerName, flush, replication, isFlushing, returnsTo }) => [
    brokerName,
    `${flush}${flush === 'async' && isFlushing ? ' (temporarily sync: the group cannot tolerate another node failure)' : ''}`,
    `${replication}${returnsTo === undefined ? '' : ` (temporary; returns to ${returnsTo})`}`,
  ])
  await print(io, formatTable(['broker', 'flush', 'replication'], rows))
}

async function set(admin: Admin, { broker, flush, replication, json = false }: SetFlags, io: ClientIo): Promise<void> {
  const change = { ...(flush && { flush }), ...(replication && { replication }) }
  await setGroupMode(admin, broker, change)
  // The change is complete, so a failure to read the other mode must not fail the command.
  const [mode] = await groupModes(admin, broker).catch(() => [])
  const current = { flush: mode?.flush ?? flush ?? '?', replication: mode?.replication ?? replication ?? '?' }
  const line = `${broker}: flush ${current.flush}, replication ${current.replication}`
  await reportChange(io, { json }, line, { command: 'mode set', broker, ...current })
}
