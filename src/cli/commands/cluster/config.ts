import { type Command, Option } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import { BrokerStats } from '../../../client/admin/brokers/broker-stats.ts'
import { changeGroups } from '../../../client/admin/base/change-groups.ts'
import { NameServers } from '../../../client/admin/base/name-servers.ts'
import { type Setting, settingsArgument } from '../../support/arguments.ts'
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
import { brokerOption, oneBrokerOption, onlyBroker } from '../../support/broker-option.ts'
import { addKvCommands } from './config-kv.ts'
import { Perm } from '../../../domain/topic-flags.ts'

interface ConfigFlags extends ClientFlags {
  readonly broker?: string
  readonly nameServers?: boolean
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const config = program
    .command('config')
    .description(
      'Show or change the configuration of a broker group or of the name servers (docs/reference/options.md).',
    )
  const command = (name: string, description: string, broker: Option): Command =>
    clientCommand(config, name, description)
      .addOption(broker)
      .addOption(new Option('--name-servers', 'the name servers, instead of a broker group').conflicts('broker'))
  command('show', 'show all settings', oneBrokerOption()).action((flags: ConfigFlags, self: Command) =>
    show(self, flags, io),
  )
  command('set', 'change settings at runtime on every node', brokerOption())
    .argument('<key=value...>', 'settings to change', settingsArgument)
    .action((changes: readonly Setting[], flags: ConfigFlags) => set(changes, flags, io))
  addKvCommands(config, io)
}

function show(
  command: Command,
  { broker, nameServers, json = false, ...flags }: ConfigFlags,
  io: ClientIo,
): Promise<void> {
  return withConnection(flags, io, async (connection) => {
    const config =
      nameServers === true
        ? await new NameServers(connection).config()
        : await new BrokerStats(connection).config(broker ?? (await onlyBroker(command, connection)))
    const rows = [...config].sort(([a], [b]) => (a < b ? -1 : 1))
    if (json) return printJson(io, Object.fromEntries(rows))
    await print(io, rows.map(([key, value]) => `${key}=${value}\n`).join(''))
  })
}

function set(pairs: readonly Setting[], { broker, nameServers, ...flags }: ConfigFlags, io: ClientIo): Promise<void> {
  const changes = Object.fromEntries(pairs)
  const { brokerPermission } = changes
  if (nameServers !== true && Number(brokerPermission) === Perm.read) {
    throw new Error(
      `brokerPermission=${brokerPermission} would stop the writes to ${broker ?? 'every broker group'}; to do that, run: raftmq cluster drain ${broker ?? 'GROUP'} --routes-only`,
    )
  }
  return withConnection(flags, io, async (connection) => {
    const texts = pairs.map(([key, value]) => `${key}=${value}`)
    let target = `name servers ${connection.options.namesrv.join(', ')}`
    if (nameServers === true) await new NameServers(connection).updateConfig(`${texts.join('\n')}\n`)
    else {
      const admin = new Admin(connection)
      const changed = await changeGroups(connection, { broker }, ({ brokerName }) =>
        admin.updateConfig(brokerName, changes),
      )
      target = changed.map((group) => group.broker).join(', ')
    }
    const line = `${target}: ${texts.join(', ')}`
    await reportChange(io, flags, line, { command: 'config set', broker: broker ?? null, changes })
  })
}
