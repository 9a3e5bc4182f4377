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
  {
    name: 'a leader hands over to a member that is only briefly better',
    seed: 10,
    file: 'broker/foundation/group/handover',
    find: 'fasterMs : wellMs) >= requiredMs',
    replace: 'wellMs : wellMs) > 0',
    scope: 'liveness',
    reference: 'past RaftMQ bug: six terms in 45 s on shared storage whose latency varied',
  },
  {
    name: 'no disk ever counts as faster than that of the leader',
    seed: 2,
    file: 'broker/foundation/group/handover',
    find: 'factor >= FASTER.min',
    replace: 'false',
    scope: 'liveness',
    reference: 'docs/concepts/failover.md#unfit-nodes',
  },
]
