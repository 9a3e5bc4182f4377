import { Argument, type Command } from 'commander'
import { clean, type CleanupTarget, cleanupTargets } from '../../../client/admin/brokers/cleanup.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  processIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import { brokerOption } from '../../support/broker-option.ts'
import { confirm, confirming } from '../../support/confirm.ts'

interface CleanFlags extends ClientFlags {
  readonly broker?: string
  readonly cluster?: string
}

const descriptions: Readonly<Record<CleanupTarget, string>> = {
  log: 'expired CommitLog segments',
  queues: 'expired consume queues',
  topics: 'queues of deleted topics',
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const command = clientCommand(
    program,
    'clean',
    'Run retention now instead of waiting for deleteWhen. "log" deletes expired CommitLog segments. "queues" and "topics" only affect ' +
      'stock RocketMQ brokers in the same cluster, because RaftMQ removes that data automatically.',
  )
  confirming(command)
    .addArgument(new Argument('<target>', 'data to clean up').choices(cleanupTargets))
    .addOption(brokerOption())
    .option('--cluster <name>', 'limit to this cluster')
    .action((target: CleanupTarget, { broker, cluster, ...flags }: CleanFlags) =>
      withConnection(flags, io, async (connection) => {
        const preview = async () => {
          const names = (await connection.brokersOf({ broker, cluster })).map(({ brokerName }) => brokerName)
          return { plan: [`would delete the ${descriptions[target]} of ${names.join(', ')}`], target, brokers: names }
        }
        if (!(await confirm(io, flags, { command: 'clean', preview }))) return
        const brokers = await clean(connection, target, { broker, cluster })
        const except = target === 'log' ? ', except those with messages that must be kept' : ''
        await reportChange(io, flags, `${brokers.join(', ')}: ${descriptions[target]} deleted${except}`, {
          command: 'clean',
          target,
          brokers,
        })
      }),
    )
}
