/** Recognizes the commands of `queue-commands.ts`, in whichever table they are. */

import { defineCommands } from '../common/commands.ts'
import {
  advanceQueue,
  type LogicalQueueEnds,
  type QueueStart,
  removeLogicalQueues,
  restartQueue,
  sealQueue,
  startOf,
} from '../common/queue-commands.ts'
import type { Command } from '../common/ports.ts'

const ofAnyTable = defineCommands('', {
  restart: restartQueue({}),
  advance: advanceQueue({}),
  seal: sealQueue({}),
  remove: removeLogicalQueues,
})

/** The queue that `command` restarts, if any. */
export function restartedQueue(command: Command | undefined): QueueStart | undefined {
  const args = ofAnyTable.restart.argsInAnyTable(command)
  return args && startOf(args.start)
}

/** The queue that `command` advances, if any. */
export function advancedQueue(command: Command | undefined): QueueStart | undefined {
  const args = ofAnyTable.advance.argsInAnyTable(command)
  return args && startOf(args.start)
}

/** The queue that `command` empties in the store, if any. */
export const emptiedQueue = (command: Command | undefined): QueueStart | undefined =>
  restartedQueue(command) ?? advancedQueue(command)

/** The queue that `command` seals, if any. */
export const sealedQueue = (command: Command | undefined): Omit<QueueStart, 'queueOffset'> | undefined =>
  ofAnyTable.seal.argsInAnyTable(command)

export const sealsQueue = (command: Command | undefined): command is Command => sealedQueue(command) !== undefined

/** The logical queues that `command` removes, if any. */
export const removedLogicalQueues = (command: Command | undefined): LogicalQueueEnds | undefined =>
  ofAnyTable.remove.argsInAnyTable(command)?.queues
