/**
 * The commands that the log treats specially when a queue moves between groups. One empties the queue and gives it a new start, so
 * that it can take a copy: `NodeCore` applies that to the store, as it does a topic deletion. The other ends the writes to a queue.
 */

import { assert } from '../../../lib/assert.ts'
import { arrayOf, isCount, isString, tupleOf } from '../../../lib/guards.ts'
import type { Command } from '../common/ports.ts'

export interface QueueStart {
  readonly topic: string
  readonly queueId: number
  /** What the next message gets. */
  readonly queueOffset: number
}

const OP = 'restartQueue'
const isStart = tupleOf(isString, isCount, isCount)

/**
 * Any table may have this operation, and apply it to its own rows too. `more` follows the queue in the arguments. The entry must not
 * have records.
 */
export const restartQueueCommand = (
  table: string,
  { topic, queueId, queueOffset }: QueueStart,
  ...more: readonly unknown[]
): Command => ({ table, op: OP, args: [[topic, queueId, queueOffset], ...more] })

/** The queue that `command` restarts, if any. */
export function restartedQueue(command: Command | undefined): QueueStart | undefined {
  if (command?.op !== OP) return undefined
  const [start] = command.args
  assert(isStart(start), 'restartQueue must have a topic, a queue id and a queue offset')
  return { topic: start[0], queueId: start[1], queueOffset: start[2] }
}

const ADVANCE_OP = 'advanceQueue'

/**
 * Moves the end of a compacted queue to `queueOffset`. The store empties the queue as in a restart, but the tables keep their rows: the
 * queue's messages must be survivors by then, like the records of this entry.
 */
export const advanceQueueCommand = (table: string, start: QueueStart, ...more: readonly unknown[]): Command => ({
  ...restartQueueCommand(table, start, ...more),
  op: ADVANCE_OP,
})

/** The queue that `command` advances, if any. */
export const advancedQueue = (command: Command | undefined): QueueStart | undefined =>
  command?.op === ADVANCE_OP ? restartedQueue({ ...command, op: OP }) : undefined

/** The queue that `command` empties in the store, if any. */
export const emptiedQueue = (command: Command | undefined): QueueStart | undefined =>
  restartedQueue(command) ?? advancedQueue(command)

/**
 * No record of the queue follows this command in the log until it is resolved. The table must then keep the queue closed
 * (`ReplicatedTable.closesQueue`). Its arguments are the topic, the queue id and `more`.
 */
export const sealQueueCommand = (
  table: string,
  { topic, queueId }: Omit<QueueStart, 'queueOffset'>,
  ...more: readonly unknown[]
): Command => ({ table, op: 'sealQueue', args: [topic, queueId, ...more] })

export const sealsQueue = (command: Command | undefined): command is Command => command?.op === 'sealQueue'

type LogicalQueueEnds = readonly (readonly [name: string, max: number])[]

const REMOVE_OP = 'removeLogicalQueues'

/** Any table may have this operation. After the table, the store forgets each of the logical queues that still ends at its `max`. */
export const removeLogicalQueuesCommand = (
  table: string,
  queues: LogicalQueueEnds,
  ...more: readonly unknown[]
): Command => ({
  table,
  op: REMOVE_OP,
  args: [queues, ...more],
})

/** The logical queues that `command` removes, if any. */
export function removedLogicalQueues(command: Command | undefined): LogicalQueueEnds | undefined {
  if (command?.op !== REMOVE_OP) return undefined
  const [queues] = command.args
  assert(arrayOf(tupleOf(isString, isCount))(queues), 'removeLogicalQueues must have a list of names and queue offsets')
  return queues
}
