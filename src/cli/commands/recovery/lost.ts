import type { Command } from 'commander'
import { directoryArgument } from '../../support/arguments.ts'
import { groupOfDirectory, lostMessagesIn } from '../../../broker/foundation/group/lost-directory.ts'
import { isClientError } from '../../../client/core/errors.ts'
import { decodeProperties, PropertyName } from '../../../message/properties.ts'
import type { StoredMessage } from '../../../message/record.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  print,
  printJson,
  printStatus,
  processIo,
  reportChange,
} from '../../support/client-io.ts'
import type { LostFile } from '../../../store/index.ts'
import { isInSystemTopic, originalDestination } from './lost-message.ts'
import { LostMessageSender } from './lost-sender.ts'

const BATCH_MESSAGES = 256
const BATCH_BYTES = 4 * 1024 * 1024

interface LostFlags extends ClientFlags {
  readonly dir: string
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const lost = program
    .command('lost')
    .description(
      'With async replication, a leader change can truncate acknowledged messages from the log of the former leader. That node saves ' +
        'them in the "lost" subdirectory of its data directory (docs/concepts/durability.md).',
    )
  clientCommand(lost, 'list', 'list the messages saved on a node, and whether each is still lost or has been resent')
    .requiredOption('--dir <dir>', 'data directory of the node (storePathRootDir)', directoryArgument)
    .action((flags: LostFlags) => list(flags, io))
  clientCommand(
    lost,
    'resend',
    'resend the lost messages that their producers have not retried, and mark them as resent',
  )
    .requiredOption('--dir <dir>', 'data directory of the node (storePathRootDir)', directoryArgument)
    .action((flags: LostFlags) => resend(flags, io))
}

function warnOfCorruption(files: readonly LostFile[], { dir }: LostFlags, io: ClientIo): readonly LostFile[] {
  for (const { name, term } of files.filter(({ isCorrupt }) => isCorrupt)) {
    const remedy = `no other node has them, so their producers must resend what they sent at the end of term ${term}`
    printStatus(io, `WARNING: ${dir}/lost/${name} is corrupt and some of its messages cannot be read; ${remedy}`)
  }
  return files
}

async function list(flags: LostFlags, io: ClientIo): Promise<void> {
  const lost = await lostMessagesIn(flags.dir)
  const files = warnOfCorruption(await lost.list(), flags, io)
  const retried = await retriedIn(files, flags, io).catch((error: unknown) => {
    if (!isClientError(error)) throw error
    printStatus(io, `warning: cannot ask the cluster which messages their producers have resent: ${error.message}`)
    return undefined
  })
  const rows = files.flatMap((file) =>
    file.messages.map((message) => {
      const isResent = file.resent.has(message.offset) || retried?.get(file)?.has(message.offset) === true
      return toRow(message, isResent ? 'resent' : retried === undefined ? 'unknown' : 'lost')
    }),
  )
  if (flags.json === true) return printJson(io, rows)
  if (rows.length === 0) return print(io, 'no lost messages\n')
  await print(
    io,
    formatTable(
      ['topic', 'queue', 'offset', 'keys', 'stored', 'state'],
      rows.map((row) => [row.topic, row.queue, row.queueOffset ?? '–', row.keys, row.stored, row.state]),
    ),
  )
}

const unmarked = ({ messages, resent }: LostFile): StoredMessage[] =>
  messages.filter(({ offset }) => !resent.has(offset))

/** The offsets of the unmarked messages that the cluster has, by the rule with which `resend` skips them. */
async function retriedIn(
  files: readonly LostFile[],
  flags: LostFlags,
  io: ClientIo,
): Promise<Map<LostFile, Set<number>>> {
  const retried = new Map<LostFile, Set<number>>()
  if (files.every((file) => unmarked(file).length === 0)) return retried
  await using sender = new LostMessageSender({ ...flags, group: await groupOfDirectory(flags.dir) }, io)
  await sender.start()
  for (const file of files) retried.set(file, new Set(await sender.findStored(unmarked(file), file.offset)))
  return retried
}

interface Row {
  readonly topic: string
  readonly queue: number
  /** The original queue offset, which may have been reused. Null for delayed, timer and half messages. */
  readonly queueOffset: number | null
  readonly keys: string
  readonly messageId: string
  readonly stored: string
  /** `resent`: by its producer or by `lost resend`. `unknown`: the cluster could not be asked. */
  readonly state: 'lost' | 'resent' | 'unknown'
  readonly isResent: boolean
}

function toRow(message: StoredMessage, state: Row['state']): Row {
  const { topic, queueId } = originalDestination(message)
  const properties = decodeProperties(message.properties)
  return {
    topic,
    queue: queueId,
    queueOffset: isInSystemTopic(message) ? null : message.queueOffset,
    keys: properties.get(PropertyName.KEYS) ?? '',
    messageId: properties.get(PropertyName.UNIQ_KEY) ?? '',
    stored: new Date(message.storeTimestampMs).toISOString(),
    state,
    isResent: state === 'resent',
  }
}

async function resend(flags: LostFlags, io: ClientIo): Promise<void> {
  const lost = await lostMessagesIn(flags.dir)
  const files = warnOfCorruption(await lost.list(), flags, io).map((file) => ({
    ...file,
    messages: unmarked(file),
  }))
  await using sender = new LostMessageSender({ ...flags, group: await groupOfDirectory(flags.dir) }, io)
  const rejections = new Map<string, number>()
  const counts = { sent: 0, stored: 0 }
  try {
    await sender.start()
    // A batch is marked after it is sent, so an interruption skips nothing. The next run finds what was sent but not
    // marked.
    for (const file of files) {
      for (const batch of batchesOf(file.messages)) {
        const outcomes = await sender.send(batch, file.offset)
        const done: number[] = []
        for (const outcome of outcomes) {
          if (outcome.kind === 'rejected') rejections.set(outcome.reason, (rejections.get(outcome.reason) ?? 0) + 1)
          else if (outcome.kind !== 'failed') {
            counts[outcome.kind]++
            done.push(outcome.offset)
          }
        }
        if (done.length > 0) await lost.markResent(file.name, done)
        for (const outcome of outcomes) if (outcome.kind === 'failed') throw outcome.error
      }
    }
  } catch (error) {
    const pending = files.reduce((sum, { messages }) => sum + messages.length, 0) - counts.stored
    printStatus(io, `resent ${counts.sent} of ${pluralize(pending, 'message')}; repeat the command to resend the rest`)
    throw error
  }
  const { sent: count, stored: skipped } = counts
  const skips = skipped === 0 ? '' : `; skipped ${skipped} that ${skipped === 1 ? 'is' : 'are'} already stored`
  await reportChange(io, flags, `resent ${pluralize(count, 'message')}${skips}`, {
    command: 'lost resend',
    count,
    skipped,
  })
  if (rejections.size === 0) return
  const reasons = [...rejections].map(([reason, times]) => `${pluralize(times, 'message')} not sent: ${reason}`)
  throw new Error(reasons.join('; '))
}

function* batchesOf(messages: readonly StoredMessage[]): Generator<readonly StoredMessage[]> {
  let start = 0
  let bytes = 0
  for (const [at, { size }] of messages.entries()) {
    bytes += size
    if (at + 1 - start < BATCH_MESSAGES && bytes < BATCH_BYTES && at + 1 < messages.length) continue
    yield messages.slice(start, at + 1)
    start = at + 1
    bytes = 0
  }
}
