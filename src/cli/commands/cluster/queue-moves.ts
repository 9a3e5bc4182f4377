/**
 * `raftmq topic move` and `raftmq cluster rebalance`. The groups' leaders do the work, so interrupting a command stops
 * nothing.
 */

import type { Command } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import { planRebalance, type StaticTopic } from '../../../client/admin/topics/static-topics.ts'
import type { QueueMove } from '../../../domain/contracts/static-topics.ts'
import { mapInChunks } from '../../../lib/chunks.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { sleep } from '../../../lib/clock.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { integerArgument } from '../../support/arguments.ts'
import {
  type ClientFlags,
  type ClientIo,
  clientCommand,
  formatTable,
  pluralize,
  print,
  printStatus,
  reportChange,
  withAdmin,
} from '../../support/client-io.ts'
import { confirm, type ConfirmFlags, confirming } from '../../support/confirm.ts'

interface WaitFlags extends ClientFlags {
  readonly wait: boolean
  readonly cluster?: string
}

const POLL_MS = 250
const REPORT_MS = 2_000
/** The command gives up once the cluster has not responded for this long. */
const SILENCE_MS = 60_000

const withWaitOptions = (command: Command): Command =>
  command
    .option('--no-wait', 'return once the moves are recorded')
    .option('--cluster <name>', 'the cluster, if the name servers know several')

export function addMoveCommand(parent: Command, io: ClientIo): void {
  const command = clientCommand(parent, 'move <topic>', 'move a queue of a static topic to another broker group')
  withWaitOptions(command)
    .requiredOption('--queue <n>', 'queue ID', integerArgument(0, 65_535))
    .requiredOption('--to-broker <name>', 'the new home; the present one cancels a move')
    .action((topic: string, flags: WaitFlags & { readonly queue: number; readonly toBroker: string }) =>
      withAdmin(flags, io, async (admin) => {
        const move = { topic, queueId: flags.queue, brokerName: flags.toBroker }
        await admin.moveQueues([move], { cluster: flags.cluster })
        if (flags.wait) await follow(admin, [move], flags, io)
        const line = `queue ${move.queueId} of ${topic} is ${flags.wait ? 'in' : 'moving to'} ${move.brokerName}`
        await reportChange(io, flags, line, { command: 'topic move', ...move, isFinished: flags.wait })
      }),
    )
}

export function addRebalanceCommand(parent: Command, io: ClientIo): void {
  withWaitOptions(
    confirming(clientCommand(parent, 'rebalance', 'spread the static queues evenly over the active groups')),
  )
    .option('-t, --topic <topic>', 'limit to this topic')
    .action((flags: RebalanceFlags) => withAdmin(flags, io, (admin) => rebalance(admin, flags, io)))
}

interface RebalanceFlags extends WaitFlags, ConfirmFlags {
  readonly topic?: string
}

const movesOf = (topics: readonly StaticTopic[]): QueueMove[] =>
  topics.flatMap(({ topic, queues }) =>
    queues.flatMap(({ queueId, movingTo }) => (movingTo === undefined ? [] : { topic, queueId, brokerName: movingTo })),
  )

async function rebalance(admin: Admin, flags: RebalanceFlags, io: ClientIo): Promise<void> {
  const { topic, cluster, json = false } = flags
  const topics = await admin.staticTopics({ topic, cluster })
  if (topic !== undefined && topics.length === 0) {
    throw new Error(
      `${topic} is not a static topic; to make it one, run raftmq topic set ${commandWord(topic)} --static`,
    )
  }
  const active = (await admin.describeCluster({ cluster }))?.groups.filter(({ state }) => state === 'active') ?? []
  const down = active.filter(({ metadataVersion }) => metadataVersion === undefined).map(({ name }) => name)
  if (down.length > 0) {
    throw new Error(`${down.join(' and ')} did not respond; start or remove every missing group first`)
  }
  const underway = movesOf(topics)
  const planned = planRebalance(
    topics,
    active.map(({ name }) => name),
  )
  const queuesOf = new Map(topics.map((one) => [one.topic, one.queues]))
  const sizes = new Map<string, Map<number, number>>()
  await mapInChunks([...new Set(planned.map((move) => move.topic))], async (name) => {
    const stats = await admin.topicStats(name)
    sizes.set(name, new Map(stats.map(({ queue, messages }) => [queue.queueId, messages])))
  })
  const moves = planned.map(({ topic: name, queueId, brokerName: to }) => {
    const from = queuesOf.get(name)?.[queueId]?.brokerName ?? ''
    const messages = sizes.get(name)?.get(queueId) ?? 0
    return { topic: name, queueId, from, to, messages }
  })
  if (!json && moves.length > 0) {
    await print(io, formatTable(['topic', 'queue', 'from', 'to', 'messages'], moves.map(Object.values)))
  }
  const what = pluralize(planned.length, 'queue')
  const still = underway.length > 0 ? `; ${pluralize(underway.length, 'queue')} already moving` : ''
  const balanced =
    topics.length === 0
      ? 'there are no static topics, and only their queues can move'
      : 'the static queues are balanced'
  const plan = [(planned.length === 0 ? balanced : `${what} would move`) + still]
  const preview = async () => ({ plan, moves, isStarted: false, isFinished: false })
  if (!(await confirm(io, flags, { command: 'cluster rebalance', asks: planned.length > 0, preview }))) return
  await admin.moveQueues(planned, { cluster })
  if (flags.wait) await follow(admin, [...underway, ...planned], flags, io)
  const outcome = planned.length === 0 ? balanced : `${flags.wait ? 'moved' : 'moving'} ${what}`
  await reportChange(io, flags, outcome + (flags.wait ? '' : still), {
    command: 'cluster rebalance',
    moves,
    isStarted: true,
    isFinished: flags.wait,
  })
}

/** Reports progress until none of the queues is moving. Throws if one has ended up elsewhere. */
async function follow(admin: Admin, moves: readonly QueueMove[], { cluster }: WaitFlags, io: ClientIo): Promise<void> {
  const wanted = new Map(moves.map((move) => [`${move.topic}@${move.queueId}`, move]))
  const names = new Set(moves.map(({ topic }) => topic))
  const topic = names.size === 1 ? moves[0]?.topic : undefined
  let respondedMs = io.clock.monotonicMs()
  let reportedMs = io.clock.monotonicMs()
  // Listing many queues must not take the time that the groups need to move them.
  for (; ; await sleep(io.clock, POLL_MS + wanted.size / 10)) {
    // An election must not end the command.
    const topics = await admin.staticTopics({ topic, cluster }).catch((error: unknown) => {
      if (io.clock.monotonicMs() - respondedMs > SILENCE_MS) {
        throw new Error(`the moves continue, but their progress is unknown: ${errorMessage(error)}`)
      }
    })
    if (topics === undefined) continue
    respondedMs = io.clock.monotonicMs()
    const queuesOf = new Map(topics.map((one) => [one.topic, one.queues]))
    const queueOf = ({ topic: name, queueId }: QueueMove) => queuesOf.get(name)?.[queueId]
    const left = [...wanted.values()].filter((move) => queueOf(move)?.movingTo !== undefined).length
    if (left === 0) {
      const stray = [...wanted.values()].find((move) => queueOf(move)?.brokerName !== move.brokerName)
      if (stray === undefined) return
      const where = queueOf(stray) === undefined ? 'was deleted' : `was redirected to ${queueOf(stray)?.brokerName}`
      throw new Error(`queue ${stray.queueId} of ${stray.topic} ${where} meanwhile`)
    }
    if (respondedMs - reportedMs < REPORT_MS) continue
    reportedMs = respondedMs
    const details = (await admin.queueMoves({ cluster }).catch(() => [])).slice(0, 4).map((move) => {
      const state =
        move.problem === undefined ? `${move.copied ?? 0} of ${move.total} messages` : `retrying, ${move.problem}`
      return `; ${move.topic}${move.queueId === undefined ? '' : `/${move.queueId}`}: ${state}`
    })
    printStatus(io, `${wanted.size - left} of ${pluralize(wanted.size, 'queue')} moved${details.join('')}`)
  }
}
