import type { Command } from 'commander'
import { traceOf } from '../../client/admin/message-traces.ts'
import { Messages } from '../../client/admin/messages.ts'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import { integerArgument, misused, timeArgument } from '../support/arguments.ts'
import { bodyBytes, messageJson } from '../support/message-json.ts'
import { counted, jsonOption, namesrvOption, note, print, processIo, table, withConnection } from './client-io.ts'
import type { ClientIo } from './client-io.ts'

interface Flags {
  readonly namesrv: string
  readonly json?: boolean
}

interface SpanFlags extends Flags {
  readonly topic: string
  readonly from?: Date
  readonly to?: Date
  readonly count: number
}

interface FindFlags extends SpanFlags {
  readonly key?: string
  readonly tag?: string
}

interface PlaceFlags extends Flags {
  readonly topic: string
  readonly broker: string
  readonly queue: number
  readonly offset: number
}

const OFFSETS = integerArgument(0, Number.MAX_SAFE_INTEGER)

export function register(program: Command, io: ClientIo = processIo()): void {
  const message = program.command('message').description('Look up stored messages without consuming them.')
  const command = (words: string, description: string): Command =>
    message.command(words).description(description).addOption(namesrvOption())
  command('show <id>', 'show the properties and body of a message by ID')
    .option('-t, --topic <topic>', 'topic of the message; required for a producer-generated message ID')
    .addOption(jsonOption())
    .action((id: string, flags: Flags & { readonly topic?: string }) => showById(id, flags, io))
  command('get', 'show the message at a queue offset')
    .requiredOption('-t, --topic <topic>', 'topic name')
    .requiredOption('--broker <name>', 'broker group, for example broker-a')
    .requiredOption('--queue <n>', 'queue ID', OFFSETS)
    .requiredOption('--offset <n>', 'queue offset', OFFSETS)
    .addOption(jsonOption())
    .action((flags: PlaceFlags) => showAt(flags, io))
  command('trace <id>', 'show the trace of a message; requires clients with trace: true')
    .addOption(jsonOption())
    .action((id: string, flags: Flags) => trace(id, flags, io))
  span(command('find', 'find messages by key or tag'), 64)
    .option('-k, --key <key>', 'message key')
    .option('--tag <tag>', 'message tag')
    .action((flags: FindFlags, self: Command) => find(flags, self, io))
  span(command('print', 'print the messages of a topic, one queue at a time'), 1_000).action((flags: SpanFlags) =>
    printAll(flags, io),
  )
}

function span(command: Command, count: number): Command {
  return command
    .requiredOption('-t, --topic <topic>', 'topic name')
    .option('--from <time>', 'earliest store time, inclusive (ISO 8601)', timeArgument)
    .option('--to <time>', 'latest store time, exclusive (ISO 8601)', timeArgument)
    .option('--count <n>', 'maximum number of messages', integerArgument(1, 1_000_000), count)
    .option('--json', 'print one JSON object per message')
}

function showById(id: string, { topic, ...flags }: Flags & { readonly topic?: string }, io: ClientIo): Promise<void> {
  return withConnection(flags, io, async (at) => {
    const found = await new Messages(at).byId(id, topic)
    if (found === undefined) {
      const hint = topic === undefined ? '; specify --topic to look up a producer-generated ID' : ` in topic ${topic}`
      throw new Error(`message ${id} not found${hint}`)
    }
    await show(found, flags, io)
  })
}

function showAt({ topic, broker, queue, offset, ...flags }: PlaceFlags, io: ClientIo): Promise<void> {
  return withConnection(flags, io, async (at) => {
    const found = await new Messages(at).byOffset({ topic, brokerName: broker, queueId: queue }, offset)
    if (found === undefined) throw new Error(`no message at offset ${offset} of queue ${topic}/${queue} on ${broker}`)
    await show(found, flags, io)
  })
}

async function find(asked: FindFlags, command: Command, io: ClientIo): Promise<void> {
  const { topic, key, tag, from, to, count, ...flags } = asked
  if ((key === undefined) === (tag === undefined)) misused(command, 'specify exactly one of --key and --tag')
  return withConnection(flags, io, async (at) => {
    const query = { topic, fromMs: from?.getTime(), toMs: to?.getTime(), max: count }
    const messages = new Messages(at)
    const found = key === undefined ? messages.byTag({ ...query, tag: tag ?? '' }) : messages.byKey({ ...query, key })
    if (flags.json !== true && (await found).length === 0) {
      return note(io, `no messages found with that ${key === undefined ? 'tag' : 'key'}`)
    }
    await list(await found, flags, io)
  })
}

function printAll({ topic, from, to, count, ...flags }: SpanFlags, io: ClientIo): Promise<void> {
  return withConnection(flags, io, async (at) => {
    let printed = 0
    const query = { topic, fromMs: from?.getTime(), toMs: to?.getTime() }
    for await (const message of new Messages(at).range(query)) {
      if (printed === count) return note(io, `output limited to ${count} messages; use --count to see more`)
      await print(io, flags.json === true ? `${messageJson(message)}\n` : `${placeOf(message)}  ${textOf(message)}\n`)
      printed += 1
    }
    note(io, counted(printed, 'message'))
  })
}

function trace(id: string, { json = false, ...flags }: Flags, io: ClientIo): Promise<void> {
  return withConnection(flags, io, async (at) => {
    const events = await traceOf(at, id)
    if (json)
      return print(io, `${JSON.stringify(events.map(({ type: event, ...details }) => ({ event, ...details })))}\n`)
    if (events.length === 0)
      return note(io, `no trace found for ${id}; only clients created with trace: true record traces`)
    const rows = events.map(({ type, atMs, group, isSuccess, costMs, redeliveries, storeHost }) => [
      new Date(atMs).toISOString(),
      type,
      group,
      isSuccess === undefined ? '–' : isSuccess ? 'success' : 'failure',
      costMs === undefined ? '–' : `${costMs} ms`,
      storeHost ?? (redeliveries === undefined ? '–' : `redeliveries: ${redeliveries}`),
    ])
    await print(io, table(['time', 'event', 'group', 'result', 'duration', 'details'], rows))
  })
}

async function list(messages: readonly ReceivedMessage[], { json = false }: Flags, io: ClientIo): Promise<void> {
  if (json) return print(io, messages.map((message) => `${messageJson(message)}\n`).join(''))
  const rows = messages.map((message) => [
    message.messageId,
    message.brokerName,
    message.queueId,
    message.queueOffset,
    message.tag ?? '–',
    new Date(message.storeTimestampMs).toISOString(),
    message.storedBodyBytes,
  ])
  await print(io, table(['id', 'broker', 'queue', 'offset', 'tag', 'stored', 'bytes'], rows))
}

async function show(message: ReceivedMessage, { json = false }: Flags, io: ClientIo): Promise<void> {
  if (json) return print(io, `${messageJson(message)}\n`)
  const rows = [
    ['id', message.messageId],
    ['position', `${message.storedTopic}/${message.queueId} on ${message.brokerName}, offset ${message.queueOffset}`],
    ['offset id', message.offsetMessageId],
    ['born', new Date(message.bornTimestampMs).toISOString()],
    ['stored', new Date(message.storeTimestampMs).toISOString()],
    ['redeliveries', `${message.reconsumeTimes}`],
    ...[...message.properties].map(([name, value]) => [`property ${name}`, value]),
  ]
  await print(io, table(['', ''], rows).trimStart())
  await print(io, `\n${bodyBytes(message).toString()}\n`)
}

function placeOf({ brokerName, queueId, queueOffset }: ReceivedMessage): string {
  return `${brokerName}/${queueId}/${queueOffset}`
}

/** Escapes the body so that it prints on one line. */
function textOf(message: ReceivedMessage): string {
  return JSON.stringify(bodyBytes(message).toString()).slice(1, -1)
}
