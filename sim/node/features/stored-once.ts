/** Checks that every durable message is stored in its topic exactly once. */
import { idOf } from '../../../testkit/workloads/bodies.ts'
import type { ClientHost } from '../client-host.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import type { SendHistory } from '../../../testkit/workloads/send-history.ts'

export interface StoredOnceOptions {
  readonly topic: string
  readonly queues: number
  readonly sends: SendHistory
  /** Whether the message may be present. Default: true. */
  readonly isExpected?: (id: string) => boolean
  /** Whether the message may be missing. Default: false. */
  readonly isOptional?: (id: string) => boolean
}

/**
 * Throws if a durable message is missing, an unexpected one is present, or one is duplicated. Returns the minimum
 * queueOffset of each queue.
 */
export async function expectStoredOnce(
  host: ClientHost,
  machine: Machine,
  deps: StoredOnceOptions,
): Promise<ReadonlyMap<string, number>> {
  const { topic, queues, sends, isExpected, isOptional = () => false } = deps
  const stored: string[] = []
  const minimums = new Map<string, number>()
  for (let queueId = 0; queueId < queues; queueId++) {
    const { minimum, messages } = await readQueue(host, machine, { topic, queueId })
    minimums.set(`${topic}/${queueId}`, minimum)
    for (const { body } of messages) stored.push(idOf(body))
  }
  sends.checkStored({
    where: `${topic} on ${machine.id}`,
    stored,
    isExpected,
    isOptional: (id) => isOptional(id) || sends.isExpired(id),
  })
  return minimums
}
