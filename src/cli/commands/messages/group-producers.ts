import type { Command } from 'commander'
import { BrokerStats } from '../../../client/admin/brokers/broker-stats.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  printStatus,
  withConnection,
} from '../../support/client-io.ts'

interface ProducersFlags extends ClientFlags {
  readonly group?: string
}

export function addProducersCommand(parent: Command, io: ClientIo): void {
  clientCommand(parent, 'producers', 'List the connected producers and their producer groups.')
    .summary('list the connected producers')
    .option('-g, --group <group>', 'limit to this producer group')
    .action(({ group, json = false, ...flags }: ProducersFlags) =>
      withConnection(flags, io, async (connection) => {
        const all = await new BrokerStats(connection).producers()
        const found = all.filter((producer) => group === undefined || producer.group === group)
        if (json) return printJson(io, found)
        if (found.length === 0) return printStatus(io, 'no connected producers')
        const rows = found.map((row) => [row.group, row.clientId, row.address, row.language, row.brokerName])
        await print(io, formatTable(['group', 'client', 'address', 'language', 'broker'], rows))
      }),
    )
}
