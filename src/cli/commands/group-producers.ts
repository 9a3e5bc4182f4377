import type { Command } from 'commander'
import { BrokerStats } from '../../client/admin/broker-stats.ts'
import { jsonOption, namesrvOption, printStatus, print, formatTable, withConnection } from '../support/client-io.ts'
import type { ClientIo } from '../support/client-io.ts'

interface ProducersFlags {
  readonly namesrv: string
  readonly group?: string
  readonly json?: boolean
}

export function addProducersCommand(parent: Command, io: ClientIo): void {
  parent
    .command('producers')
    .summary('list the connected producers')
    .description('List the connected producers and their producer groups.')
    .addOption(namesrvOption())
    .option('-g, --group <group>', 'limit to this producer group')
    .addOption(jsonOption())
    .action(({ group, json = false, ...flags }: ProducersFlags) =>
      withConnection(flags, io, async (connection) => {
        const all = await new BrokerStats(connection).producers()
        const found = all.filter((producer) => group === undefined || producer.group === group)
        if (json) return print(io, `${JSON.stringify(found)}\n`)
        if (found.length === 0) return printStatus(io, 'no connected producers')
        const rows = found.map((row) => [row.group, row.clientId, row.address, row.language, row.brokerName])
        await print(io, formatTable(['group', 'client', 'address', 'language', 'broker'], rows))
      }),
    )
}
