import { Argument } from 'commander'
import type { Command } from 'commander'
import { clean, cleanupTargets } from '../../../client/admin/brokers/cleanup.ts'
import type { CleanupTarget } from '../../../client/admin/brokers/cleanup.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  processIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'

interface CleanFlags extends ClientFlags {
  readonly broker?: string
  readonly cluster?: string
}

const descriptions: Readonly<Record<CleanupTarget, string>> = {
  log: 'expired CommitLog segments deleted',
  queues: 'expired consume queues deleted',
  topics: 'queues of deleted topics removed',
}

export function register(program: Command, io: ClientIo = processIo()): void {
  clientCommand(
    program,
    'clean',
    'Run retention now instead of waiting for deleteWhen. "log" deletes expired CommitLog segments. "queues" and "topics" only affect ' +
      'stock RocketMQ brokers in the same cluster, because RaftMQ removes that data automatically.',
  )
    .addArgument(new Argument('<target>', 'data to clean up').choices(cleanupTargets))
    .option('--broker <name>', 'limit to this broker group')
    .option('--cluster <name>', 'limit to this cluster')
    .action((target: CleanupTarget, { broker, cluster, ...flags }: CleanFlags) =>
      withConnection(flags, io, async (connection) => {
        const brokers = await clean(connection, target, { broker, cluster })
        await reportChange(io, flags, `${brokers.join(', ')}: ${descriptions[target]}`, {
          command: 'clean',
          target,
          brokers,
        })
      }),
    )
}
