/** What the broker stores once, in its topic's queues: everything that lasts, and nothing twice. */
import { checkStoredOnce } from '../../../testkit/checkers/stored-once.ts'
import { idOf } from '../bodies.ts'
import type { ClientHost } from '../client-host.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import type { Sends } from './sends.ts'

export interface OnceDeps {
  readonly topic: string
  readonly queues: number
  readonly sends: Sends
  /** False: what is not there may still come. */
  readonly isSettled: boolean
  /** Whether the message is to be there; all are, where nothing is said. */
  readonly isWanted?: (id: string) => boolean
  /** Whether the message may be missing; none may, where nothing is said. */
  readonly isOptional?: (id: string) => boolean
}

/**
 * Throws where a message that lasts is missing, one that must not be is there, or one is there too often. Resolves with the places
 * where the queues begin.
 */
export async function expectOnce(
  host: ClientHost,
  machine: Machine,
  deps: OnceDeps,
): Promise<ReadonlyMap<string, number>> {
  const { topic, queues, sends, isSettled, isWanted: isExpected, isOptional = () => false } = deps
  const stored: string[] = []
  const minimums = new Map<string, number>()
  for (let queueId = 0; queueId < queues; queueId++) {
    const { minimum, messages } = await readQueue(host, machine, { topic, queueId })
    minimums.set(`${topic}/${queueId}`, minimum)
    for (const { body } of messages) stored.push(idOf(body))
  }
  checkStoredOnce({
    where: `${topic} on ${machine.id}`,
    stored,
    sent: sends.all,
    isWanted: isExpected,
    isOptional: (id) => !isSettled || isOptional(id) || sends.isDropped(id),
  })
  return minimums
}
