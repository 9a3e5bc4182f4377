import { readFileSync } from 'node:fs'
import type { Command } from 'commander'
import { type ScriptFilterListing, ScriptFilters } from '../../../client/admin/consumer-groups/script-filters.ts'
import { usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  printStatus,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { brokerOption } from '../../support/broker-option.ts'
import { confirm, confirming } from '../../support/confirm.ts'
import { refuseUnknownGroup } from '../../support/unknown-names.ts'

interface FilterFlags extends ClientFlags {
  readonly broker?: string
  readonly file?: string
}

export function addFilterCommands(parent: Command, io: ClientIo): void {
  const filter = parent
    .command('filter')
    .summary('manage the script filters of consumer groups')
    .description(
      'Manage script filters: JavaScript predicates that brokers apply to every consumer of a group. ' +
        'Brokers need enableScriptFilter=true (raftmq up --script-filters).',
    )
  const command = (usage: string, description: string): Command =>
    clientCommand(filter, usage, description).addOption(brokerOption())
  const withFilters = (
    flags: FilterFlags,
    use: (filters: ScriptFilters, connection: AdminConnection) => Promise<void>,
  ): Promise<void> => withConnection(flags, io, (connection) => use(new ScriptFilters(connection), connection))

  command('set <group> [source]', 'set or replace the filter of a group')
    .option('-f, --file <path>', 'read the source from a file')
    .addHelpText(
      'after',
      '\nThe function receives { topic, tag, keys, properties, body, bytes } and returns true or false:' +
        "\n  raftmq group filter set billing '(message) => JSON.parse(message.body).amount > 100'",
    )
    .action((group: string, text: string | undefined, flags: FilterFlags, self: Command) => {
      if ((text === undefined) === (flags.file === undefined)) usageError(self, 'give either the source or --file')
      const source = text ?? readFileSync(flags.file ?? '', 'utf8')
      return withFilters(flags, async (filters, connection) => {
        await refuseUnknownGroup(connection, group)
        const brokers = await filters.set(group, source, { broker: flags.broker })
        const line = `set the filter of group ${group} on ${brokers.join(', ')}`
        await reportChange(io, flags, line, { command: 'group filter set', group, brokers })
      })
    })
  command('show <group>', 'print the filter of a group and its statistics').action(
    (group: string, flags: FilterFlags) =>
      withFilters(flags, async (filters) => {
        const listing = await filters.list(group, { broker: flags.broker })
        if (listing.filters.length === 0) throw new Error(`group ${group} has no filter`)
        if (flags.json === true) return printJson(io, listing)
        const sources = new Set(listing.filters.map(({ source }) => source.trimEnd()))
        await print(io, `${[...sources].join('\n\n')}\n\n${describe(listing)}`)
      }),
  )
  command('list', 'list the filters of all groups').action((flags: FilterFlags) =>
    withFilters(flags, async (filters) => {
      const listing = await filters.list(undefined, { broker: flags.broker })
      if (flags.json === true) return printJson(io, listing)
      return listing.filters.length === 0 ? printStatus(io, 'no group has a filter') : print(io, describe(listing))
    }),
  )
  confirming(command('delete <group>', 'remove the filter of a group')).action((group: string, flags: FilterFlags) =>
    withFilters(flags, async (filters) => {
      const preview = async () => {
        if ((await filters.list(group, { broker: flags.broker })).filters.length === 0) {
          throw new Error(`group ${group} has no filter`)
        }
        return {
          plan: [`would delete the filter of group ${group}, which then receives what the filter rejects`],
          group,
        }
      }
      if (!(await confirm(io, flags, { command: 'group filter delete', preview }))) return
      const brokers = await filters.delete(group, { broker: flags.broker })
      if (brokers.length === 0) throw new Error(`group ${group} has no filter`)
      const line = `deleted the filter of group ${group} on ${brokers.join(', ')}`
      await reportChange(io, flags, line, { command: 'group filter delete', group, brokers })
    }),
  )
}

function describe({ filters, brokers }: ScriptFilterListing): string {
  const table = formatTable(
    ['group', 'broker', 'updated', 'accepted', 'rejected', 'failed', 'last error'],
    filters.map(({ group, broker, updatedAtMs, accepted, rejected, failed, lastError = '' }) => [
      group,
      broker,
      new Date(updatedAtMs).toISOString(),
      ...[accepted, rejected, failed].map(String),
      lastError,
    ]),
  )
  const warnings = brokers.flatMap(({ broker, isEnabled }) => {
    if (!isEnabled) return [`${broker} applies no filters, because enableScriptFilter is false`]
    return [...new Map(filters.map(({ group, source }) => [group, source]))]
      .filter(
        ([group, source]) => !filters.some((f) => f.broker === broker && f.group === group && f.source === source),
      )
      .map(([group]) => `the filter of group ${group} is missing or different on ${broker}; set it again`)
  })
  return table + warnings.map((warning) => `warning: ${warning}\n`).join('')
}
