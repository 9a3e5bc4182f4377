/** Helpers for the budgets that charge the owner of a topic for the memory that the topic's messages take. */
import type { MessagesDraft } from '../../../message/batch-draft.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { Ledger } from './ledger.ts'
import { BROKER_OWNER } from './owner.ts'
import type { RowOwners } from './row-owners.ts'

export interface TopicOwnerDeps {
  readonly ledger: Ledger
  readonly owners: RowOwners
}

/** Longer than the checks of a transaction take by default. */
const TRANSACTION_MS = 600_000

/**
 * The owner that is charged for a topic's messages. A topic of an administrator or of the broker gets an account of its
 * own, `topic NAME`: administrators create topics for others, whose producers must not share one account or use an
 * administrator's reserve.
 */
export function ownerOfTopic({ owners, ledger }: TopicOwnerDeps, topic: string): string {
  const owner = owners.ownerOf('staticTopics', topic) || owners.ownerOf('topics', topic)
  return owner === BROKER_OWNER || ledger.isAdministrator(owner) ? `topic ${topic}` : owner
}

/**
 * The time by which a delayed or transactional message will have reached its topic. It is rounded up by at most a
 * quarter of the delay, which bounds the number of distinct times.
 */
export function arrivalMs(
  draft: Pick<MessagesDraft, 'topic' | 'queueId'>,
  timerMs: number,
  levelsMs: readonly number[],
  nowMs: number,
): number {
  const levelMs = draft.topic === SystemTopic.schedule ? levelsMs[draft.queueId] : undefined
  const delayMs = timerMs > 0 ? timerMs - nowMs : (levelMs ?? TRANSACTION_MS)
  const stepMs = 2 ** Math.floor(Math.log2(Math.max(1_024, delayMs / 4)))
  return Math.ceil((nowMs + delayMs) / stepMs) * stepMs
}
