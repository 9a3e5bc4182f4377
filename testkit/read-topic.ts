/** Reads a topic from beginning to end. */
import { Admin, PushConsumer, type ReceivedMessage } from '../src/client/index.ts'
import { type Clock, sleep } from '../src/lib/clock.ts'
import { retryUntilSuccess } from '../src/tools/load/retry-until.ts'
import type { ClusterAccess } from '../src/tools/load/topic-follower.ts'

export interface ReadTopicDeps extends ClusterAccess {
  readonly clock: Clock
  readonly topic: string
  /** A consumer group without committed offsets. */
  readonly group: string
  readonly onMessage: (message: ReceivedMessage) => void
  /** Fail if no message arrives for this long. Default 30,000. */
  readonly idleTimeoutMs?: number
  readonly signal?: AbortSignal
}

const POLL_INTERVAL_MS = 10
const IDLE_TIMEOUT_MS = 30_000

/**
 * Resolves with the message count when every queue has been read up to the leader's max offset. Rejects if reading
 * stalls.
 */
export async function readTopic(deps: ReadTopicDeps): Promise<number> {
  const { clock, topic, group, onMessage, idleTimeoutMs = IDLE_TIMEOUT_MS, signal } = deps
  const { namesrv, tls, accessKey, secretKey, securityToken } = deps
  const access = { namesrv, tls, accessKey, secretKey, securityToken }
  /** queue → next offset to read. */
  const nextOffsets = new Map<string, number>()
  let count = 0
  let lastMs = clock.monotonicMs()
  await using consumer = new PushConsumer({ ...access, group, from: 'first', clock }).subscribe(topic)
  using admin = new Admin({ ...access, clock })
  await consumer.run((message) => {
    count += 1
    lastMs = clock.monotonicMs()
    const key = queueName(message)
    nextOffsets.set(key, Math.max(nextOffsets.get(key) ?? 0, message.queueOffset + 1))
    onMessage(message)
  })
  for (;;) {
    const ends = await retryUntilSuccess(clock, () => admin.topicStats(topic), signal)
    const unread = (): boolean =>
      ends.some((end) => end.maxOffset > (nextOffsets.get(queueName(end.queue)) ?? end.minOffset))
    // Fetch the max offsets again after catching up, to include messages committed in the meantime.
    if (!unread()) return count
    while (unread()) {
      if (clock.monotonicMs() - lastMs > idleTimeoutMs) {
        throw new Error(`failed to read ${topic} to the end: no messages for ${idleTimeoutMs} ms`)
      }
      await sleep(clock, POLL_INTERVAL_MS, signal)
    }
  }
}

const queueName = ({ brokerName, queueId }: { readonly brokerName: string; readonly queueId: number }): string =>
  `${brokerName}@${queueId}`
