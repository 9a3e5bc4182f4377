import { Argument, type Command } from 'commander'
import { type BudgetReport, Usage } from '../../../client/admin/access/usage.ts'
import { integerArgument, usageError } from '../../support/arguments.ts'
import {
  type ClientFlags,
  type ClientIo,
  formatTable,
  jsonOption,
  namesrvOption,
  pluralize,
  print,
  printStatus,
  processIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import { escapeControls } from '../../../lib/printable.ts'
import { brokerOption } from '../../support/broker-option.ts'
import { confirm, confirming } from '../../support/confirm.ts'
import { formatBytes } from '../../../lib/format-bytes.ts'

interface UsageFlags extends ClientFlags {
  readonly broker?: string
  readonly owner?: string
}

const OWNERS_MAX = 100
const CHARACTERS_SHOWN = 200

const table = (): Argument => new Argument('<table>', 'the name of its budget')

export function register(program: Command, io: ClientIo = processIo()): void {
  const usage = program
    .command('usage')
    .description(
      'Show how much of each memory budget is used and by whom, and list or delete what clients have created. ' +
        'An owner is a user or, without authentication, a source address.',
    )
  const command = (name: string, description: string, isDefault = false): Command =>
    usage
      .command(name, { isDefault })
      .description(description)
      .addOption(namesrvOption())
      .addOption(brokerOption())
      .addOption(jsonOption())
  const withUsage = (flags: UsageFlags, use: (usage: Usage) => Promise<void>): Promise<void> =>
    withConnection(flags, io, (connection) => use(new Usage(connection)))

  command('show', 'print the budgets that are in use, with their largest owners', true)
    .option('--owners <count>', 'owners to show for each budget', integerArgument(1, OWNERS_MAX), 3)
    .action((flags: UsageFlags & { readonly owners: number }) =>
      withUsage(flags, async (client) => {
        const budgets = await client.budgets(flags.owners, { broker: flags.broker })
        await print(io, flags.json === true ? `${JSON.stringify(budgets)}\n` : describe(budgets))
      }),
    )

  command('list', 'list the rows of a table in key order; with --json, one object per line')
    .addArgument(table())
    .option('--owner <owner>', 'only the rows of this owner')
    .option('--after <key>', 'start after this key')
    .option('--limit <count>', 'stop after this many rows', integerArgument(1), 1_000)
    .action((budget: string, flags: UsageFlags & { readonly after?: string; readonly limit: number }) =>
      withUsage(flags, async (client) => {
        const { owner, after, limit, json } = flags
        const listed = []
        for await (const { broker, rows } of client.rows({ budget, owner, after }, { broker: flags.broker })) {
          if (listed.push(...rows.map((row) => ({ broker, ...row }))) > limit) break
        }
        const shown = listed.slice(0, limit)
        const cells = shown.map((row) => [row.broker, ownerName(row.owner), row.bytes, printable(row.key)])
        if (json === true) await print(io, shown.map((row) => `${JSON.stringify(row)}\n`).join(''))
        else if (shown.length > 0) await print(io, formatTable(['broker', 'owner', 'bytes', 'key'], cells))
        if (shown.length === 0) printStatus(io, `no rows in ${budget}`)
        else if (listed.length > limit) printStatus(io, 'there are more rows; use --after or --limit')
      }),
    )

  confirming(command('delete', 'delete rows of a table by key, or all rows of an owner'))
    .addArgument(table())
    .argument('[keys...]', 'keys as "usage list" prints them')
    .option('--owner <owner>', 'delete all rows of this owner')
    .addHelpText(
      'after',
      '\nDeleting a topic, a group or an MQTT session also deletes its messages, offsets or subscriptions. ' +
        'See docs/reference/limits.md for each table.\n  raftmq usage delete mqttSessions --owner mallory',
    )
    .action((budget: string, keys: string[], flags: UsageFlags, self: Command) => {
      const { owner, broker } = flags
      if ((keys.length === 0) === (owner === undefined)) usageError(self, 'give either keys or --owner')
      return withUsage(flags, async (client) => {
        const preview = async () => {
          const wanted = new Set(keys)
          let count = 0
          for await (const { rows } of client.rows({ budget, owner }, { broker })) {
            count += rows.filter(({ key }) => owner !== undefined || wanted.has(key)).length
          }
          if (count === 0 && owner === undefined) throw new Error(`${budget} has no such rows`)
          return { plan: [`would delete ${pluralize(count, 'row')} of ${budget}`], table: budget, rows: count }
        }
        if (!(await confirm(io, flags, { command: 'usage delete', preview }))) return
        const { deleted, failures } = await (owner === undefined
          ? client.delete(budget, keys, { broker })
          : client.deleteOwned(budget, owner, { broker }))
        const line = `deleted ${pluralize(deleted, 'row')} of ${budget}`
        await reportChange(io, flags, line, { command: 'usage delete', table: budget, deleted, failures })
        const [first] = failures
        if (first !== undefined) {
          throw new Error(
            `${pluralize(failures.length, 'row')} failed, such as ${printable(first.key)}: ${first.reason}`,
          )
        }
        if (deleted === 0 && owner === undefined) throw new Error(`${budget} has no such rows`)
      })
    })
}

const ownerName = (owner: string): string => (owner === '' ? '(broker)' : printable(owner))

/** Escapes and shortens a key. */
function printable(key: string): string {
  const shown = key.length > CHARACTERS_SHOWN ? `${key.slice(0, CHARACTERS_SHOWN)}…` : key
  return escapeControls(shown)
}

const amounts = ({ rows, bytes, maxBytes }: Pick<BudgetReport, 'rows' | 'bytes' | 'maxBytes'>) => [
  rows,
  formatBytes(bytes),
  formatBytes(maxBytes),
  `${Math.round((100 * bytes) / Math.max(1, maxBytes))}%`,
]

function describe(budgets: readonly BudgetReport[]): string {
  return formatTable(
    ['broker', 'budget', 'owner', 'rows', 'size', 'limit', 'used', 'refusals'],
    budgets
      .filter(({ rows, refusals }) => rows + refusals > 0)
      .flatMap((budget) => [
        [budget.broker, budget.name, '(all)', ...amounts(budget), String(budget.refusals)],
        ...budget.owners.map((usage) => ['', '', ownerName(usage.owner), ...amounts(usage), '']),
      ]),
  )
}
