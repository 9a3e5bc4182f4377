/** The order of the attempts to move a placement. */
import { type Guarded, isCount, tupleOf } from '../../../lib/guards.ts'

/**
 * Identifies one attempt to copy the state: the term of the source's leader, and a counter of that leader. The target
 * accepts only the steps of the latest attempt.
 */
export const Attempt = tupleOf(isCount, isCount)
export type Attempt = Guarded<typeof Attempt>

export const compareAttempts = (a: Attempt, b: Attempt = [0, 0]): number => a[0] - b[0] || a[1] - b[1]
