import type { Round } from '../../src/client/consumer/assignment.ts'

/** A rebalance round of a group whose members subscribe alike. */
export const uniformRound = (): Round => ({
  memberLists: new Map(),
  shares: () => Promise.resolve({ isMixed: false, subscribersOf: () => undefined, holderOf: () => undefined }),
})
