/** The provider of consumer progress over a real store, without any kind of consumer. */
import { ConsumerOffsets } from '../../../../src/broker/foundation/metadata/consumer-offsets.ts'
import { ConsumerProgress } from '../../../../src/broker/foundation/progress/consumer-progress.ts'
import { SubscriptionMatches } from '../../../../src/broker/foundation/progress/subscription-matches.ts'
import type { Subscription } from '../../../../src/broker/foundation/sessions/subscription.ts'
import type { MessageStore } from '../../../../src/store/index.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'

export function progressOver(store: MessageStore) {
  const offsets = new ConsumerOffsets()
  /** Of the connected groups, by name. */
  const subscriptions = new Map<string, Subscription>()
  const clock = {
    elapsedMs: 0,
    monotonicMs: () => clock.elapsedMs,
    endOfTurn: (run: () => void) => void setImmediate(run),
  }
  const matches = new SubscriptionMatches(fakeDeps({ store, clock }))
  const progress = new ConsumerProgress(
    fakeDeps({
      mayConsume: () => true,
      store,
      offsets,
      matches,
      clock,
      clients: {
        consumerGroups: () => [],
        consumerGroup: () => undefined,
        hasMixedSubscriptions: () => false,
        subscription: (group) => subscriptions.get(group),
      },
      isQueueClosed: () => false,
      identity: { clusterName: 'cluster' },
      options: { msgTraceTopicName: 'traces' },
    }),
  )
  return { progress, matches, offsets, subscriptions, clock }
}
