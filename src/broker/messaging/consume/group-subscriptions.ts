/**
 * Subscriptions that another protocol keeps for a consumer group, and that accompany its offsets to the other broker
 * groups of its topic (`offset-inheritance.ts`). Without a provider, no group has one.
 */
import type { Growth } from '../../foundation/common/budgets.ts'

/** A replicated table. */
export interface SubscriptionProvider {
  /**
   * The subscription as JSON data, if the group has one. A transient one ends with its consumers, and must not be
   * copied.
   */
  describe(group: string): { readonly subscription: unknown; readonly isTransient: boolean } | undefined
  /**
   * Takes over a subscription while an entry is applied. Returns false if it is invalid, or a different one has its
   * name.
   */
  adopt(subscription: unknown): boolean
  /** What `adopt` would add to the provider's budget. */
  growth(subscription: unknown): Growth
}

export class GroupSubscriptions {
  provider: SubscriptionProvider | undefined
}
