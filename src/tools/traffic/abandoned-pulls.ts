/**
 * A client that replaces a waiting pull, as it does when the leader changes, cannot cancel it. Both are answered, but
 * it reads only one response.
 */
import type { RecordedDelivery } from '../../local-cluster/recording/events.ts'
import type { Recorded } from '../../local-cluster/recording/files.ts'

interface Response {
  readonly process: string
  readonly atMs: number
  readonly deliveries: readonly RecordedDelivery[]
}

/**
 * The old node's response can cross the pull that goes to the new one. A failover, after which a client may really read
 * messages again, takes longer than this.
 */
const CROSSING_MS = 250
/** A replaced pull is answered when the next message arrives, so few responses come between. */
const RESPONSES_PER_QUEUE = 16

export class AbandonedPulls {
  /** By client, group and queue. */
  readonly #recent = new Map<string, Response[]>()

  /** The messages of a response, without those of the responses that the client could not have seen when it asked. */
  readOf(client: string, { process, atMs, event }: Recorded<'deliveries'>): readonly RecordedDelivery[] {
    const [, , , group, topic, deliveries, pull] = event
    if (pull === null) return deliveries
    const [queue, waitedMs] = pull
    const recent = this.#recent.getOrInsertComputed(`${client} ${group} ${topic} ${queue}`, () => [])
    const concurrent = recent.filter((one) => one.atMs + (one.process === process ? 0 : CROSSING_MS) > atMs - waitedMs)
    if (recent.push({ process, atMs, deliveries }) > RESPONSES_PER_QUEUE) recent.shift()
    if (concurrent.length === 0) return deliveries
    const known = new Set(concurrent.flatMap((one) => one.deliveries.map(nameOf)))
    return deliveries.filter((delivery) => !known.has(nameOf(delivery)))
  }
}

const nameOf = ([id, , position]: RecordedDelivery): string => `${position} ${id}`
