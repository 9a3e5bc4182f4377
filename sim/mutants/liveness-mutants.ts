/** Mutants that fail only while a fault lasts. */
import type { Mutant } from './mutant.ts'

export const livenessMutants: readonly Mutant[] = [
  {
    name: 'a stale node keeps serving pulls',
    seed: 1,
    file: 'broker/foundation/api/operation',
    find: 'leadership.isStale === true',
    replace: 'false',
    scope: 'liveness',
    reference: 'past RaftMQ bug: stock consumers received nothing while the disk of the former leader hung',
  },
]
