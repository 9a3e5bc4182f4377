import fs from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Command } from 'commander'
import type { ConsumeFrom, GroupOptions } from '../../../client/consumer/group-options.ts'
import { PushConsumer } from '../../../client/consumer/push-consumer.ts'
import { silentLog } from '../../../lib/log.ts'
import { argument, integerArgument } from '../../support/arguments.ts'
import { parseTime, TIME_FORMS } from '../../support/times.ts'
import { bodyBytes, messageJson } from '../../support/message-json.ts'
import {
  type ClientFlags,
  type ClientIo,
  findTopic,
  namesrvOption,
  pluralize,
  printStatus,
  processIo,
  stderrLog,
} from '../../support/client-io.ts'
import { escapeControls, escapeLines } from '../../../lib/printable.ts'
import { errorCode } from '../../../lib/errors.ts'
import { oneOf } from '../../../lib/value-types.ts'

interface ConsumeFlags extends ClientFlags {
  readonly topic: string
  readonly group?: string
  readonly from: ConsumeFrom
  readonly filter: string
  readonly count?: number
}

/** Brokers require a group name even if no offsets are committed. */
export const DEFAULT_GROUP = 'raftmq_consume'
const LINE_END = Buffer.from('\n')

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('consume')
    .description(
      'Print the messages of a topic, one per line, until Ctrl-C or --count is reached. With --group, the next run resumes from the committed offsets. Without it, no offsets are committed.',
    )
    .addOption(namesrvOption())
    .requiredOption('-t, --topic <topic>', 'topic name')
    .option('-g, --group <group>', 'consumer group to join and commit offsets for')
    .option(
      '--from <position>',
      'start position if there are no committed offsets: first, last, or an ISO 8601 time',
      startPositionArgument,
      'first',
    )
    .option('--filter <tags>', "tag expression, e.g. 'A || B'", '*')
    .option('--count <n>', 'exit after this many messages', integerArgument(1))
    .option('--json', 'print one JSON object per message')
    .action((flags: ConsumeFlags) => consume(flags, io))
}

const startPositionArgument = argument<ConsumeFrom>({
  allowed: `first, last, or ${TIME_FORMS}`,
  fromText: (text) => oneOf(['first', 'last']).fromText(text) ?? parseTime(text),
})

async function consume(flags: ConsumeFlags, io: ClientIo): Promise<void> {
  const { group } = flags
  if (group !== undefined) {
    const printed = await printMessages(flags, { group }, io)
    return printStatus(io, `${pluralize(printed, 'message')} consumed by group ${group}`)
  }
  // A broadcast consumer reads every queue and stores its offsets in a local file, which is discarded here.
  await using dir = await fs.mkdtempDisposable(join(tmpdir(), 'raftmq-consume-'))
  const membership = { group: DEFAULT_GROUP, model: 'broadcast', offsetFile: join(dir.path, 'offsets.json') } as const
  printStatus(io, `${pluralize(await printMessages(flags, membership, io), 'message')} consumed`)
}

/** Resolves with the number of messages printed. */
async function printMessages(
  flags: ConsumeFlags,
  membership: Pick<GroupOptions, 'group' | 'model' | 'offsetFile'>,
  io: ClientIo,
): Promise<number> {
  const { namesrv, topic, from, count = Number.POSITIVE_INFINITY, json = false } = flags
  const topicExists = (await findTopic(flags, io)) !== undefined
  const log = topicExists ? stderrLog(io) : silentLog
  await using consumer = new PushConsumer({
    namesrv,
    ...membership,
    from,
    log,
    clock: io.clock,
    ...io.connectionOptions,
  })
  consumer.subscribe(topic, flags.filter)
  const interrupted = io.interrupted()
  interrupted.addEventListener('abort', () => void consumer.close(), { once: true })
  let printed = 0
  try {
    await consumer.start()
    // Waiting can end an outage or bring a missing topic, but it never corrects credentials or permissions.
    await consumer.checkHealth().catch((error: unknown) => {
      if (errorCode(error) === 'CLIENT_REJECTED') throw error
    })
    if (!topicExists) printStatus(io, `topic ${topic} does not exist yet; waiting for it to be created`)
    const messages = consumer[Symbol.asyncIterator]()
    while (printed < count) {
      const { done, value } = await messages.next()
      if (done === true) break
      await write(io, json ? `${escapeControls(messageJson(value))}\n` : bodyLine(io, bodyBytes(value)))
      printed += 1
    }
    // Requesting the next message acknowledges the last printed one. Any message it yields remains unacknowledged.
    if (!interrupted.aborted) void messages.next()
  } catch (error) {
    // An interruption closes the consumer, which may still be starting.
    if (!interrupted.aborted || errorCode(error) !== 'CLIENT_CLOSED') throw error
  }
  return printed
}

/** A pipe or file gets the bytes as they are. */
function bodyLine({ output }: ClientIo, body: Buffer): string | Buffer {
  return 'isTTY' in output && output.isTTY === true
    ? `${escapeLines(body.toString())}\n`
    : Buffer.concat([body, LINE_END])
}

/** Resolves when the line has left this process, because a message that is only buffered must not be committed. */
function write({ output }: ClientIo, line: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => output.write(line, (error) => (error ? reject(error) : resolve())))
}
