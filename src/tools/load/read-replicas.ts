/** Reads the same range of each queue from every node, so that the replicas can be compared. */
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { pull } from '../../client/core/broker-client.ts'
import { type MessageQueue, queueKey } from '../../client/core/message-queue.ts'
import { type ReceivedMessage, receivedMessages } from '../../client/core/received-message.ts'
import { subscriptionOf } from '../../client/core/subscription.ts'
import { sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { retryUntilSuccess } from './retry-until.ts'
import type { ClusterDeps } from './topic-follower.ts'

/** From `from` up to, but excluding, `to`. */
interface QueueRange {
  readonly queue: MessageQueue
  readonly from: number
  to: number
}

export interface ReadReplicasDeps extends ClusterDeps {
  readonly topic: string
  readonly group: string
  /** How long a node may return nothing, for example while it catches up. */
  readonly idleTimeoutMs: number
  readonly onMessage: (replica: string, message: ReceivedMessage) => void
}

export interface ReplicaRead {
  /** `brokerName (host:port)`. */
  readonly replica: string
  /** Why the node could not be read to the end. */
  readonly error: string | null
}

const RETRY_INTERVAL_MS = 100
const PULL_MESSAGES = 1_024
const SUSPEND_MS = 500

export class ReplicaReader {
  readonly #ranges = new Map<string, QueueRange>()

  /** Extends the range to read. Call it in queue order. */
  include(message: ReceivedMessage): void {
    const { topic, brokerName, queueId, queueOffset } = message
    const range = this.#ranges.get(queueKey(message))
    if (range !== undefined) range.to = queueOffset + 1
    else {
      const queue = { topic, brokerName, queueId }
      this.#ranges.set(queueKey(queue), { queue, from: queueOffset, to: queueOffset + 1 })
    }
  }

  /** Reads every node that is in the topic's route. Rejects if there is no route. */
  async read(deps: ReadReplicasDeps): Promise<readonly ReplicaRead[]> {
    const { clock, access, topic } = deps
    using connection = new AdminConnection({ ...access, clock, log: silentLog })
    const route = await retryUntilSuccess(clock, () => connection.requireRoute(topic))
    const nodes = [...route.brokers.values()].flatMap(({ brokerName, addresses }) =>
      [...addresses.values()].map((address) => ({ brokerName, address, replica: `${brokerName} (${address})` })),
    )
    return await Promise.all(
      nodes.map(async (node): Promise<ReplicaRead> => {
        try {
          for (const range of this.#ranges.values()) {
            if (range.queue.brokerName === node.brokerName) await readRange(deps, connection, node, range)
          }
          return { replica: node.replica, error: null }
        } catch (error) {
          return { replica: node.replica, error: errorMessage(error) }
        }
      }),
    )
  }
}

async function readRange(
  { clock, topic, group, idleTimeoutMs, onMessage }: ReadReplicasDeps,
  { invoke }: AdminConnection,
  { address, replica }: { readonly address: string; readonly replica: string },
  { queue, from, to }: QueueRange,
): Promise<void> {
  const subscription = subscriptionOf(topic, '*', clock.nowMs())
  const request = { group, queue, subscription, maxMessages: PULL_MESSAGES, suspendTimeoutMs: SUSPEND_MS }
  let progressMs = clock.monotonicMs()
  let redirectedTo: number | undefined
  for (let queueOffset = from; queueOffset < to;) {
    let problem = 'it returned no messages; a RocketMQ slave needs slaveReadEnable=true'
    const before = queueOffset
    try {
      const response = await pull(invoke, address, { queueOffset: redirectedTo ?? queueOffset, ...request })
      const { status, body, minOffset, nextOffset } = response
      // After a loss, a broker serves a connection only once it has pulled from the position that the broker names.
      redirectedTo = status === 'offsetMoved' && nextOffset < queueOffset ? nextOffset : undefined
      for (const message of status === 'found' ? receivedMessages(body, queue, true) : []) {
        if (message.queueOffset >= queueOffset && message.queueOffset < to) onMessage(replica, message)
        queueOffset = Math.max(queueOffset, message.queueOffset + 1)
      }
      if (status !== 'found') queueOffset = Math.max(queueOffset, minOffset)
    } catch (error) {
      problem = errorMessage(error)
    }
    if (queueOffset > before) progressMs = clock.monotonicMs()
    else if (clock.monotonicMs() - progressMs <= idleTimeoutMs) await sleep(clock, RETRY_INTERVAL_MS)
    else throw new Error(`cannot read ${queueKey(queue)} at ${queueOffset}: ${problem}`)
  }
}
