/**
 * The commands that the log treats specially when a queue moves between groups. One empties the queue and gives it a new start, so
 * that it can take a copy: `NodeCore` applies that to the store, as it does a topic deletion. Another ends the writes to a queue.
 * Any table may declare them, with further arguments of its own, and apply them to its rows too.
 */
import { arrayOf, isCount, isString, tupleOf } from '../../../lib/guards.ts'
import { command, type Guards, isAnyNumber, trusted } from './commands.ts'

export interface QueueStart {
  readonly topic: string
  readonly queueId: number
  /** What the next message gets. */
  readonly queueOffset: number
}

type List = readonly unknown[]
type EncodedStart = readonly [topic: string, queueId: number, queueOffset: number]
export type LogicalQueueEnds = readonly (readonly [name: string, max: number])[]

export const startOf = ([topic, queueId, queueOffset]: EncodedStart): QueueStart => ({ topic, queueId, queueOffset })

function withStart<More extends List>(more: Guards<More>) {
  const guards: Guards<[start: EncodedStart, ...More]> = trusted([tupleOf(isString, isCount, isCount), ...more])
  return command<[start: EncodedStart, ...More]>(...guards).from(
    ({ topic, queueId, queueOffset }: QueueStart, ...rest: More) => [[topic, queueId, queueOffset], ...rest],
  )
}

/** Empties a queue and gives it a new start. The entry must not have records. */
export const restartQueue = <More extends List = []>(...more: Guards<More>) =>
  withStart<More>(more).storedAs('restartQueue')

/**
 * Moves the end of a compacted queue to `queueOffset`. The store empties the queue as in a restart, but the tables keep their rows: the
 * queue's messages must be survivors by then, like the records of this entry.
 */
export const advanceQueue = <More extends List = []>(...more: Guards<More>) =>
  withStart<More>(more).storedAs('advanceQueue')

/**
 * No record of the queue follows this command in the log until it is resolved. The table must then keep the queue closed
 * (`ReplicatedTable.closesQueue`).
 */
export function sealQueue<More extends List = []>(...more: Guards<More>) {
  const guards: Guards<[topic: string, queueId: number, ...More]> = trusted([isString, isAnyNumber, ...more])
  return command<[topic: string, queueId: number, ...More]>(...guards)
    .from(({ topic, queueId }: Omit<QueueStart, 'queueOffset'>, ...rest: More) => [topic, queueId, ...rest])
    .storedAs('sealQueue')
}

/** After the table, the store forgets each of the logical queues that still ends at its `max`. */
export const removeLogicalQueues = command<[queues: LogicalQueueEnds]>(arrayOf(tupleOf(isString, isCount))).storedAs(
  'removeLogicalQueues',
)
