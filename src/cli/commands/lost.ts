import type { Command } from 'commander'
import { folderArgument } from '../support/arguments.ts'
import { groupOfFolder, lostMessagesIn } from '../../broker/cluster/lost-directory.ts'
import { decodeProperties, PropertyName } from '../../message/properties.ts'
import type { StoredMessage } from '../../message/record.ts'
import { counted, jsonOption, namesrvOption, note, print, processIo, table, tell } from './client-io.ts'
import type { ClientIo } from './client-io.ts'
import { isWaiting, meantPlace } from './lost-message.ts'
import { LostSender } from './lost-sender.ts'

interface LostFlags {
  readonly dir: string
  readonly json?: boolean
}

interface ResendFlags extends LostFlags {
  readonly namesrv: string
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const lost = program
    .command('lost')
    .summary('list or resend messages that a former leader had to cut off its log')
    .description(
      'With async replication, a leader change can truncate acknowledged messages from the log of the former leader. That node saves ' +
        'them in the "lost" subdirectory of its data directory (docs/concepts/durability.md).',
    )
  lost
    .command('list')
    .description('list the lost messages saved on a node')
    .requiredOption('--dir <folder>', 'data directory of the node (storePathRootDir)', folderArgument)
    .addOption(jsonOption())
    .action((flags: LostFlags) => list(flags, io))
  lost
    .command('resend')
    .description('resend lost messages and mark them as resent')
    .requiredOption('--dir <folder>', 'data directory of the node (storePathRootDir)', folderArgument)
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action((flags: ResendFlags) => resend(flags, io))
}

async function list(flags: LostFlags, io: ClientIo): Promise<void> {
  const lost = await lostMessagesIn(flags.dir)
  const rows = (await lost.list()).flatMap(({ messages, resent }) =>
    messages.map((message) => rowOf(message, resent.has(message.offset))),
  )
  if (flags.json === true) return print(io, `${JSON.stringify(rows)}\n`)
  if (rows.length === 0) return print(io, 'no lost messages\n')
  await print(
    io,
    table(
      ['topic', 'queue', 'queueOffset', 'keys', 'stored', 'state'],
      rows.map((row) => [
        row.topic,
        row.queue,
        row.queueOffset ?? '–',
        row.keys,
        row.stored,
        row.isResent ? 'resent' : 'lost',
      ]),
    ),
  )
}

interface Row {
  readonly topic: string
  readonly queue: number
  /** The original queue offset, which may have been reused. Null for delayed, timer and half messages. */
  readonly queueOffset: number | null
  readonly keys: string
  readonly messageId: string
  readonly stored: string
  readonly isResent: boolean
}

function rowOf(message: StoredMessage, isResent: boolean): Row {
  const { topic, queueId } = meantPlace(message)
  const properties = decodeProperties(message.properties)
  return {
    topic,
    queue: queueId,
    queueOffset: isWaiting(message) ? null : message.queueOffset,
    keys: properties.get(PropertyName.KEYS) ?? '',
    messageId: properties.get(PropertyName.UNIQ_KEY) ?? '',
    stored: new Date(message.storeTimestampMs).toISOString(),
    isResent,
  }
}

async function resend(flags: ResendFlags, io: ClientIo): Promise<void> {
  const lost = await lostMessagesIn(flags.dir)
  const left = (await lost.list()).flatMap(({ name, messages, resent }) =>
    messages.filter(({ offset }) => !resent.has(offset)).map((message) => ({ name, message })),
  )
  const sender = new LostSender({ ...flags, group: await groupOfFolder(flags.dir) }, io)
  const refused = new Map<string, number>()
  let count = 0
  await sender.start()
  try {
    // Send in log order and mark each message after sending, so that an interruption duplicates at most one message and
    // skips none.
    for (const { name, message } of left) {
      const refusal = await sender.send(message)
      if (refusal === undefined) {
        await lost.markResent(name, message.offset)
        count++
      } else {
        refused.set(refusal, (refused.get(refusal) ?? 0) + 1)
      }
    }
  } catch (error) {
    note(io, `resent ${count} of ${counted(left.length, 'message')}; repeat the command to resend the rest`)
    throw error
  } finally {
    await sender.close()
  }
  await tell(io, flags, `resent ${counted(count, 'message')}`, { command: 'lost resend', count })
  if (refused.size === 0) return
  const reasons = [...refused].map(([reason, times]) => `${counted(times, 'message')} not sent: ${reason}`)
  throw new Error(reasons.join('; '))
}
