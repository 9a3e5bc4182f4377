import { createTables, type Tables } from '../../src/broker/features.ts'
import type { AnyFeature } from '../../src/broker/foundation/api/feature.ts'
import type { ReplicatedState } from '../../src/broker/foundation/node/replicated-state.ts'
import type { Clock } from '../../src/lib/clock.ts'
import { defaultLimits } from './limits.ts'

/** The tables of a node that is not running: they can only apply commands. */
export function detachedTables(clock: Clock, features?: readonly AnyFeature[]): ReplicatedState<Tables> {
  const proposals = { commandWithRecords: () => Promise.reject(new Error('there is no leader')) }
  return createTables(
    {
      options: defaultLimits,
      clock,
      proposals,
      timerIndex: () => undefined,
      deletingTopic() {},
      topicDeleted() {},
    },
    features,
  )
}
