/**
 * Makes a power loss in async flush undo commits, as it does at the previous feature level. At this level only damage
 * to several disks does that, which is too rare to test the gaps and the resynchronization that follow it.
 */
import { defineFeature } from '../../src/broker/foundation/api/feature.ts'
import type { Base } from '../../src/broker/foundation/base/base.ts'

export const lostCommitsFeature = defineFeature({
  directory: 'management/lost-commits',
  services({ replica }: Pick<Base, 'replica'>) {
    const setFlushPolicy = replica.setFlushPolicy.bind(replica)
    const status = replica.status.bind(replica)
    replica.setFlushPolicy = (policy) => setFlushPolicy(policy, 'held')
    replica.status = () => {
      const found = status()
      return { ...found, mayLackDurable: found.electedUncleanly }
    }
    return {}
  },
})
