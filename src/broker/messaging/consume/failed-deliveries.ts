/**
 * Counts the failed deliveries of pulled messages that stay in their queue, for consumers that lose their own count
 * when they restart. The counts are only in the leader's memory. Losing one delays a dead letter, and never causes one.
 */
import { createHash } from 'node:crypto'
import { type LruCache, lruCache } from '../../../lib/lru-cache.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { ConsumeHandlers, consumeOperations } from './operations.ts'

type Request = RequestOf<typeof consumeOperations.countDelivery>

/** The number of failed attempts, and the consumer whose attempt is in progress, if any. */
interface Attempts {
  failures: number
  holder: Pick<Request, 'clientId' | 'instance'> | undefined
}

/**
 * The two counts of a message: attempts to deliver it, and attempts of a consumer that starts at this message to get
 * past it.
 */
interface Entry {
  readonly deliveries: Attempts
  readonly starts: Attempts
}

/** Each user has its own counts, so that it cannot displace those of others. */
const USERS_MAX = 64
const MESSAGES_PER_USER_MAX = 2_048

export function failedDeliveryHandlers({ authorizer, clients }: Foundation): Pick<ConsumeHandlers, 'countDelivery'> {
  const entriesByUser = lruCache<string, LruCache<string, Entry>>(USERS_MAX)

  function apply({ deliveries, starts }: Entry, { step, group, clientId, instance }: Request): void {
    const isOwn = ({ holder }: Attempts): boolean => holder?.clientId === clientId && holder.instance === instance
    const takeOver = (attempts: Attempts): void => {
      const { holder } = attempts
      if (holder === undefined || isOwn(attempts)) return
      // A holder that is still a member has only lost its queue in a rebalance.
      if (holder.clientId === clientId || clients.consumer(group, holder.clientId) === undefined) attempts.failures += 1
      attempts.holder = undefined
    }
    switch (step) {
      case 'start':
        takeOver(starts)
        takeOver(deliveries)
        starts.holder = { clientId, instance }
        return
      case 'endStart':
        if (isOwn(starts)) Object.assign(starts, noAttempts())
        return
      case 'begin':
      case 'beginAlone':
        takeOver(deliveries)
        if (step === 'beginAlone' || deliveries.failures === 0) deliveries.holder = { clientId, instance }
        return
      case 'end':
        if (isOwn(deliveries)) deliveries.holder = undefined
        return
      case 'fail':
        takeOver(deliveries)
        deliveries.failures += 1
        deliveries.holder = undefined
        return
      case 'forget':
        Object.assign(deliveries, noAttempts())
    }
  }

  return {
    countDelivery(request, context) {
      const { group, member, topic, queueId, queueOffset, storeTimestampMs } = request
      const user = authorizer.scopeOf(context)
      const entries = entriesByUser.get(user) ?? lruCache<string, Entry>(MESSAGES_PER_USER_MAX)
      const fields = JSON.stringify([group, member, topic, queueId, queueOffset, storeTimestampMs])
      const key = createHash('sha256').update(fields).digest('base64')
      const entry = entries.get(key) ?? { deliveries: noAttempts(), starts: noAttempts() }
      apply(entry, request)
      if (isUnused(entry.deliveries) && isUnused(entry.starts)) entries.delete(key)
      else entries.set(key, entry)
      entriesByUser.set(user, entries)
      return { failures: entry.deliveries.failures, restarts: entry.starts.failures }
    },
  }
}

const noAttempts = (): Attempts => ({ failures: 0, holder: undefined })

const isUnused = ({ failures, holder }: Attempts): boolean => failures === 0 && holder === undefined
