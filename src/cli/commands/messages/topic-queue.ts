import type { Command } from 'commander'
import { queueUnits } from '../../../client/admin/topics/queue-units.ts'
import { integerArgument } from '../../support/arguments.ts'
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
import { withOneBroker } from '../../support/broker-option.ts'

interface QueueFlags extends ClientFlags {
  readonly topic: string
  readonly broker: string
  readonly queue: number
  readonly from: number
  readonly count: number
}

export function addQueueCommand(parent: Command, io: ClientIo): void {
  const command = clientCommand(
    parent,
    'queue',
    'Show the consume queue entries on the leader: the CommitLog offset, size and tag hash of each message.',
  )
    .summary('show the entries of a consume queue')
    .requiredOption('-t, --topic <topic>', 'topic name')
  withOneBroker(command, io)
    .requiredOption('--queue <n>', 'queue ID', integerArgument(0, 65_535))
    .option('--from <n>', 'first queue offset', integerArgument(0), 0)
    .option('--count <n>', 'maximum number of entries', integerArgument(1, 10_000), 10)
    .action((flags: QueueFlags) => show(flags, io))
}

function show({ topic, broker, queue: queueId, from, count, json = false, ...flags }: QueueFlags, io: ClientIo) {
  return withConnection(flags, io, async (connection) => {
    const queue = { topic, brokerName: broker, queueId }
    const found = await queueUnits(connection, { queue, from, count })
    if (json) return printJson(io, { ...queue, ...found })
    const { minQueueOffset, maxQueueOffset, units } = found
    printStatus(io, `${topic}/${queueId} on ${broker}: min offset ${minQueueOffset}, max offset ${maxQueueOffset}`)
    if (units.length === 0) return printStatus(io, `no entries at offset ${from}`)
    const rows = units.map((unit) => [unit.queueOffset, unit.offset, unit.bytes, unit.tagsCode])
    await print(io, formatTable(['queue offset', 'offset', 'bytes', 'tags code'], rows))
  })
}
