import type { Command } from 'commander'
import { jsonOption, namesrvOption, reportChange, withAdmin } from '../support/client-io.ts'
import type { ClientIo } from '../support/client-io.ts'

interface TransferFlags {
  readonly namesrv: string
  readonly broker: string
  readonly to: string
  readonly json?: boolean
}

export function addTransferLeaderCommand(parent: Command, io: ClientIo): void {
  parent
    .command('transfer-leader')
    .summary('transfer leadership to another node')
    .description('Transfer the leadership of a broker group to another node without failing client requests.')
    .addOption(namesrvOption())
    .requiredOption('--broker <name>', 'broker group, for example broker-a')
    .requiredOption('--to <node>', 'ID of the new leader, for example n1')
    .addOption(jsonOption())
    .action((flags: TransferFlags) => transfer(flags, io))
}

function transfer({ broker, to, ...flags }: TransferFlags, io: ClientIo): Promise<void> {
  return withAdmin(flags, io, async (admin) => {
    const startMs = io.clock.monotonicMs()
    await admin.transferLeader({ broker, to })
    const tookMs = Math.round(io.clock.monotonicMs() - startMs)
    await reportChange(io, flags, `${broker}: leadership transferred to ${to} in ${tookMs} ms`, {
      command: 'member transfer-leader',
      broker,
      to,
      tookMs,
    })
  })
}
