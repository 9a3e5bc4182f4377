/**
 * The commands that the log treats specially when a queue moves between groups. `restartQueue` empties the queue and
 * gives it a new start, so that the queue can take a copy: `NodeCore` applies that to the store, as it does a topic
 * deletion. `sealQueue` ends the writes to a queue. Any table may declare these commands, with further arguments of its
 * own, and apply them to its rows too.
 */
import { arrayOf, isCount, isString, type ShapeOf, tupleOf } from '../../../lib/guards.ts'
import { command, type CommandSpec, type Fields, isAnyNumber, trusted } from './commands.ts'

export interface QueueStart {
  readonly topic: string
  readonly queueId: number
  /** The queueOffset that the next message of the queue gets. */
  readonly queueOffset: number
}

type EncodedStart = readonly [topic: string, queueId: number, queueOffset: number]
export type LogicalQueueEnds = readonly (readonly [name: string, max: number])[]

export const startOf = ([topic, queueId, queueOffset]: EncodedStart): QueueStart => ({ topic, queueId, queueOffset })

/** The constructor takes a `QueueStart` with the further fields. */
function withStart<More extends Fields>(
  more: More,
): CommandSpec<[args: QueueStart & ShapeOf<More>], { readonly start: EncodedStart } & ShapeOf<More>, void> {
  const fields: Fields = { start: tupleOf(isString, isCount, isCount), ...more }
  const argsOf = (args: QueueStart) => ({ ...args, start: [args.topic, args.queueId, args.queueOffset] })
  return trusted(command(fields).from(argsOf))
}

/** Empties a queue and gives it a new start. The entry must not have records. */
export const restartQueue = <More extends Fields>(more: More) => withStart(more).storedAs('restartQueue')

/**
 * Moves the end of a compacted queue to `queueOffset`. The store empties the queue as in a restart, but the tables keep
 * their rows. Only survivors remain readable, so the queue's earlier messages must be survivors by then, and so must
 * the records of this entry.
 */
export const advanceQueue = <More extends Fields>(more: More) => withStart(more).storedAs('advanceQueue')

/**
 * Ends the writes to a queue. While the command is queued or in flight, the leader refuses new records for the queue.
 * Once the command is applied, the table must keep the queue closed (`ReplicatedTable.closesQueue`).
 */
export const sealQueue = <More extends Fields>(more: More) =>
  command({ topic: isString, queueId: isAnyNumber, ...more }).storedAs('sealQueue')

/**
 * Removes logical queues. The table applies the command first. The store then forgets each listed queue that still ends
 * at its `max`, and so keeps a queue that has received messages in the meantime.
 */
export const removeLogicalQueues = command({
  queues: arrayOf(tupleOf<[name: string, max: number]>(isString, isCount)),
}).storedAs('removeLogicalQueues')
