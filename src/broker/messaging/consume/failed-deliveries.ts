/**
 * Counts the failed deliveries of pulled messages that stay in their queue, for consumers that lose their own count when they restart.
 * The counts are only in the leader's memory. Losing one delays a dead letter, and never causes one.
 */
import { createHash } from 'node:crypto'
import { evictOldest } from '../../../lib/evict-oldest.ts'
import type { Authorizer } from '../../foundation/auth/authorizer.ts'
import type { ConsumeHandlers } from './operations.ts'

export interface FailedDeliveriesDeps {
  readonly authorizer: Pick<Authorizer, 'scopeOf'>
}

/** Each user has its own counts, so that it cannot displace those of others. */
const USERS_MAX = 64
const COUNTS_PER_USER_MAX = 1_024

export function failedDeliveryHandlers({
  authorizer,
}: FailedDeliveriesDeps): Pick<ConsumeHandlers, 'countFailedDelivery'> {
  const countsByUser = new Map<string, Map<string, number>>()
  return {
    countFailedDelivery({ group, member, topic, queueId, queueOffset, storeTimestampMs }, context) {
      const user = authorizer.scopeOf(context)
      const counts = countsByUser.get(user) ?? new Map<string, number>()
      const fields = JSON.stringify([group, member, topic, queueId, queueOffset, storeTimestampMs])
      const key = createHash('sha256').update(fields).digest('base64')
      const count = (counts.get(key) ?? 0) + 1
      setNewest(counts, key, count, COUNTS_PER_USER_MAX)
      setNewest(countsByUser, user, counts, USERS_MAX)
      return count
    },
  }
}

function setNewest<Value>(entries: Map<string, Value>, key: string, value: Value, max: number): void {
  entries.delete(key)
  entries.set(key, value)
  evictOldest(entries, max)
}
