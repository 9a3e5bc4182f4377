import type { Command } from 'commander'
import { clientCommand, type ClientFlags, type ClientIo, reportChange, withAdmin } from '../../support/client-io.ts'
import { withOneBroker } from '../../support/broker-option.ts'

interface TransferFlags extends ClientFlags {
  readonly broker: string
  readonly toNode: string
}

export function addTransferLeaderCommand(parent: Command, io: ClientIo): void {
  const command = clientCommand(
    parent,
    'transfer-leader',
    'Transfer the leadership of a broker group to another node without failing client requests.',
  ).summary('transfer leadership to another node')
  withOneBroker(command, io)
    .requiredOption('--to-node <id>', 'ID of the new leader, for example n1')
    .action((flags: TransferFlags) => transfer(flags, io))
}

function transfer({ broker, toNode: to, ...flags }: TransferFlags, io: ClientIo): Promise<void> {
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
