/** Charges waiting pulls, pops and JMS consumers to their owners, so that one cannot keep the others from waiting. */
import type { MessageFilter } from '../api/shapes.ts'
import type { Budget } from '../limits/ledger.ts'
import { type OwnerSource, ownerOf } from '../limits/owner.ts'
import { POLL_BYTES } from '../limits/registries.ts'
import { expressionBytes } from '../sessions/subscription.ts'

/**
 * Calls `park` if the owner has room, and returns whether the request waits. `park` must arrange for `release` to be called
 * when the wait ends, or return false.
 */
export function parkCharged(
  budget: Budget,
  requester: OwnerSource,
  filter: MessageFilter | undefined,
  park: (release: () => void) => boolean,
): boolean {
  const owner = ownerOf(requester)
  const bytes = POLL_BYTES + expressionBytes(filter?.type, filter?.expression ?? '')
  if (budget.refusal(owner, bytes) !== undefined || !park(() => budget.release(owner, bytes))) return false
  budget.charge(owner, bytes)
  return true
}
