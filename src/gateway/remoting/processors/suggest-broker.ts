/**
 * Which node of its group a consumer should pull from next (RocketMQ PullMessageProcessor.composeResponseHeader,
 * DefaultMessageStore.getMessage). Far behind the end of the log a slave serves it as well, and the memory of the master is
 * left to those that keep up. A subscription group names a node for each case: `whichBrokerWhenConsumeSlowly`, and
 * `brokerId` for consumers that have caught up.
 */
import { recordOffset } from '../../../message/record.ts'
import type { PullResult } from '../../../store/consumequeue/consume-queue-pull.ts'
import type { MessageStore } from '../../../store/message-store.ts'
import type { SubscriptionGroup } from '../../../broker/metadata/subscription-groups.ts'

export interface SuggestDeps {
  readonly store: Pick<MessageStore, 'endOffset'>
  readonly members: { followerFor(told: number): number }
  readonly options: { readonly slaveReadEnable: boolean; readonly slowPullBytes: number }
}

const MASTER_ID = 0

/** The brokerId to pull from after `result`. */
export function suggestBroker(deps: SuggestDeps, group: SubscriptionGroup, { slices }: PullResult): number {
  const { slaveReadEnable, slowPullBytes } = deps.options
  if (!slaveReadEnable) return MASTER_ID
  const [first] = slices
  const isFarBehind = first !== undefined && deps.store.endOffset - recordOffset(first, 0) > slowPullBytes
  const told = isFarBehind ? group.whichBrokerWhenConsumeSlowly : group.brokerId
  return told === MASTER_ID ? told : deps.members.followerFor(told)
}
