import type { Command } from 'commander'
import { directoryArgument } from '../../support/arguments.ts'
import { groupOfDirectory, lostMessagesIn } from '../../../broker/foundation/group/lost-directory.ts'
import { decodeProperties, PropertyName } from '../../../message/properties.ts'
import type { StoredMessage } from '../../../message/record.ts'
import { confirmed } from '../../../client/core/errors.ts'
import { Producer } from '../../../client/producer/producer.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import {
  clientCommand,
  type ClientIo,
  findTopic,
  formatTable,
  jsonOption,
  pluralize,
  print,
  printJson,
  printStatus,
  processIo,
  reportChange,
} from '../../support/client-io.ts'
import type { LostFile } from '../../../store/index.ts'
import { isInSystemTopic, originalDestination, messageToResend } from './lost-message.ts'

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
    .description(
      'With async replication, a leader change can truncate acknowledged messages from the log of the former leader. That node saves ' +
        'them in the "lost" subdirectory of its data directory (docs/concepts/durability.md).',
    )
  lost
    .command('list')
    .description('list the lost messages saved on a node')
    .requiredOption('--dir <dir>', 'data directory of the node (storePathRootDir)', directoryArgument)
    .addOption(jsonOption())
    .action((flags: LostFlags) => list(flags, io))
  clientCommand(lost, 'resend', 'resend lost messages and mark them as resent')
    .requiredOption('--dir <dir>', 'data directory of the node (storePathRootDir)', directoryArgument)
    .action((flags: ResendFlags) => resend(flags, io))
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
  const rows = warnOfCorruption(await lost.list(), flags, io).flatMap(({ messages, resent }) =>
    messages.map((message) => toRow(message, resent.has(message.offset))),
  )
  if (flags.json === true) return printJson(io, rows)
  if (rows.length === 0) return print(io, 'no lost messages\n')
  await print(
    io,
    formatTable(
      ['topic', 'queue', 'offset', 'keys', 'stored', 'state'],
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

function toRow(message: StoredMessage, isResent: boolean): Row {
  const { topic, queueId } = originalDestination(message)
  const properties = decodeProperties(message.properties)
  return {
    topic,
    queue: queueId,
    queueOffset: isInSystemTopic(message) ? null : message.queueOffset,
    keys: properties.get(PropertyName.KEYS) ?? '',
    messageId: properties.get(PropertyName.UNIQ_KEY) ?? '',
    stored: new Date(message.storeTimestampMs).toISOString(),
    isResent,
  }
}

async function resend(flags: ResendFlags, io: ClientIo): Promise<void> {
  const lost = await lostMessagesIn(flags.dir)
  const pending = warnOfCorruption(await lost.list(), flags, io).flatMap(({ name, messages, resent }) =>
    messages.filter(({ offset }) => !resent.has(offset)).map((message) => ({ name, message })),
  )
  const sender = new LostMessageSender({ ...flags, group: await groupOfDirectory(flags.dir) }, io)
  const rejections = new Map<string, number>()
  let count = 0
  await sender.start()
  try {
    // Send in log order and mark each message after sending, so that an interruption duplicates at most one message and
    // skips none.
    for (const { name, message } of pending) {
      const rejection = await sender.send(message)
      if (rejection === undefined) {
        await lost.markResent(name, message.offset)
        count++
      } else {
        rejections.set(rejection, (rejections.get(rejection) ?? 0) + 1)
      }
    }
  } catch (error) {
    printStatus(io, `resent ${count} of ${pluralize(pending.length, 'message')}; repeat the command to resend the rest`)
    throw error
  } finally {
    await sender.close()
  }
  await reportChange(io, flags, `resent ${pluralize(count, 'message')}`, { command: 'lost resend', count })
  if (rejections.size === 0) return
  const reasons = [...rejections].map(([reason, times]) => `${pluralize(times, 'message')} not sent: ${reason}`)
  throw new Error(reasons.join('; '))
}

interface LostMessageSenderDeps {
  readonly namesrv: string
  /** The broker group that originally stored the messages, if known. */
  readonly group: string | undefined
}

/** Errors specific to one message. Resending continues with the next message. */
const permanentErrors: ReadonlySet<string | undefined> = new Set([
  'CLIENT_REJECTED',
  'CLIENT_MESSAGE_ILLEGAL',
  'MESSAGE_BAD_COMPRESSION',
  'MESSAGE_COMPRESSION_UNSUPPORTED',
])

class LostMessageSender {
  readonly #producer: Producer
  readonly #deps: LostMessageSenderDeps
  readonly #io: ClientIo
  /** Caches whether topics exist. Sending to a deleted topic would auto-create it. */
  readonly #topics = new Map<string, boolean>()

  constructor(deps: LostMessageSenderDeps, io: ClientIo) {
    this.#deps = deps
    this.#io = io
    this.#producer = new Producer({
      namesrv: deps.namesrv,
      group: 'raftmq_lost',
      clock: io.clock,
      ...io.connectionOptions,
    })
  }

  start(): Promise<void> {
    return this.#producer.start()
  }

  close(): Promise<void> {
    return this.#producer.close()
  }

  /** Resolves with undefined on success, or with the reason for a permanent rejection. Throws on transient errors. */
  async send(message: StoredMessage): Promise<string | undefined> {
    const { topic, queueId } = originalDestination(message)
    if (!(await this.#topicExists(topic))) return `topic ${topic} does not exist`
    try {
      // Use the original queue to preserve message order.
      const queues = await this.#producer.queues(topic)
      const queue = queues.find(
        (candidate) => candidate.brokerName === this.#deps.group && candidate.queueId === queueId,
      )
      confirmed(await this.#producer.send({ ...messageToResend(message), ...(queue && { queue }) }))
      return undefined
    } catch (error) {
      if (permanentErrors.has(errorCode(error))) return errorMessage(error)
      throw error
    }
  }

  async #topicExists(topic: string): Promise<boolean> {
    const exists = this.#topics.get(topic) ?? (await findTopic({ ...this.#deps, topic }, this.#io)) !== undefined
    this.#topics.set(topic, exists)
    return exists
  }
}
