/** Compacts a topic on request. */
import { retentionContracts } from '../../../domain/contracts/retention.ts'
import { sleep, systemClock, withKeepAlive } from '../../../lib/clock.ts'
import type { AdminConnection } from '../base/connection.ts'

const POLL_MIN_MS = 20
const POLL_MAX_MS = 2_000

export async function compactTopic(connection: AdminConnection, topic: string) {
  const { brokers } = await connection.requireRoute(topic)
  return Promise.all(
    [...brokers.values()].map(async (group) => {
      let untilMs: number | undefined
      // Each call repeats the request, so a new leader continues the work.
      for (let pollMs = POLL_MIN_MS; ; pollMs = Math.min(POLL_MAX_MS, 2 * pollMs)) {
        const progress = await connection.call(group, retentionContracts.compactTopic, { topic, untilMs })
        const { pendingQueues, messages, bytes } = progress
        if (pendingQueues === 0) return { broker: group.brokerName, messages, bytes }
        untilMs = progress.untilMs
        await withKeepAlive(systemClock, () => sleep(systemClock, pollMs))
      }
    }),
  )
}
