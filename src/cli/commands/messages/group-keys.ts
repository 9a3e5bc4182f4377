import { commandWord } from '../../../lib/command-word.ts'
import { type Command, Option } from 'commander'
import { GroupSettings } from '../../../client/admin/consumer-groups/group-settings.ts'
import { liteBindingOf, liteLag, type LiteGroupLag } from '../../../client/admin/consumer-groups/lite-groups.ts'
import { integerArgument } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  withConnection,
} from '../../support/client-io.ts'
import { warnOfMissingGroups } from '../../support/missing-groups.ts'

interface KeysFlags extends ClientFlags {
  readonly liteTopic?: string
  readonly sort: 'lag' | 'age'
  readonly limit: number
}

export function addKeysCommand(parent: Command, io: ClientIo): void {
  clientCommand(parent, 'keys <group>', 'show the lite topics in which a lite group is furthest behind')
    .option('--lite-topic <name>', 'show only this lite topic')
    .addOption(
      new Option('--sort <order>', 'by the number of unconsumed messages, or by the age of the first')
        .choices(['lag', 'age'])
        .default('lag'),
    )
    .option('--limit <n>', 'number of lite topics', integerArgument(1, 1_000), 20)
    .action((group: string, flags: KeysFlags) =>
      withConnection(flags, io, async (connection) => {
        const binding = liteBindingOf(await new GroupSettings(connection).get(group))
        if (binding === undefined) {
          throw new Error(
            `${group} is not a lite group; bind it with: raftmq group set ${commandWord(group)} --lite TOPIC`,
          )
        }
        const { liteTopic, sort, limit } = flags
        const found = await liteLag(connection, { group, topic: binding.topic, liteTopic, sort, limit })
        await warnOfMissingGroups(connection, io, binding.topic)
        if (flags.json === true) return printJson(io, { group, ...binding, ...found })
        await print(io, `${group}: ${binding.mode} group of ${binding.topic}, lag ${found.lag}\n${liteLagTable(found)}`)
      }),
    )
}

export function liteLagTable({ liteTopics }: LiteGroupLag): string {
  if (liteTopics.length === 0) return ''
  const rows = liteTopics.map(({ liteTopic, broker, lag, inFlight, retries, oldestMs }) => [
    liteTopic,
    broker,
    lag,
    inFlight,
    retries,
    oldestMs === undefined ? '–' : new Date(oldestMs).toISOString(),
  ])
  return formatTable(['lite topic', 'broker', 'lag', 'in flight', 'retries', 'oldest message'], rows)
}
