import { type Command, Option } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import { BrokerStats } from '../../../client/admin/brokers/broker-stats.ts'
import { NameServers } from '../../../client/admin/base/name-servers.ts'
import { type Setting, settingsArgument, usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  print,
  printJson,
  processIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import { addKvCommands } from './config-kv.ts'
import { Perm } from '../../../lib/topic-flags.ts'

interface ConfigFlags extends ClientFlags {
  /** Undefined selects the name servers. */
  readonly broker?: string
  readonly nameServers?: boolean
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const config = program
    .command('config')
    .description(
      'Show or change the configuration of a broker group or of the name servers (docs/reference/options.md).',
    )
  const command = (name: string, description: string): Command =>
    clientCommand(config, name, description)
      .option('--broker <name>', 'broker group')
      .addOption(new Option('--name-servers', 'the name servers, instead of a broker group').conflicts('broker'))
      .hook('preAction', (self) => {
        const { broker, nameServers } = self.opts<ConfigFlags>()
        if (broker === undefined && nameServers !== true) usageError(self, 'specify --broker or --name-servers')
      })
  command('show', 'show all settings').action((flags: ConfigFlags) => show(flags, io))
  command('set', 'change settings at runtime on every node')
    .argument('<key=value...>', 'settings to change', settingsArgument)
    .action((changes: readonly Setting[], flags: ConfigFlags) => set(changes, flags, io))
  addKvCommands(config, io)
}

function show({ broker, json = false, ...flags }: ConfigFlags, io: ClientIo): Promise<void> {
  return withConnection(flags, io, async (connection) => {
    const config =
      broker === undefined
        ? await new NameServers(connection).config()
        : await new BrokerStats(connection).config(broker)
    const rows = [...config].sort(([a], [b]) => (a < b ? -1 : 1))
    if (json) return printJson(io, Object.fromEntries(rows))
    await print(io, rows.map(([key, value]) => `${key}=${value}\n`).join(''))
  })
}

function set(pairs: readonly Setting[], { broker, ...flags }: ConfigFlags, io: ClientIo): Promise<void> {
  const changes = Object.fromEntries(pairs)
  const { brokerPermission } = changes
  if (broker !== undefined && Number(brokerPermission) === Perm.read)
    throw new Error(
      `brokerPermission=${brokerPermission} would stop the writes to ${broker}; to do that, run: raftmq cluster drain ${broker} --routes-only`,
    )
  return withConnection(flags, io, async (connection) => {
    if (broker !== undefined) await new Admin(connection).updateConfig(broker, changes)
    else await new NameServers(connection).updateConfig(pairs.map(([key, value]) => `${key}=${value}\n`).join(''))
    const line = `${broker ?? `name servers ${connection.options.namesrv.join(', ')}`}: ${pairs.map(([key, value]) => `${key}=${value}`).join(', ')}`
    await reportChange(io, flags, line, { command: 'config set', broker: broker ?? null, changes })
  })
}
