/**
 * Gives queues a gap after their first message, as a recovery would. Recoveries are rare, so a feature that takes the
 * difference of two queue offsets for a count would otherwise pass almost every seed.
 */
import { defineFeature } from '../../src/broker/foundation/api/feature.ts'
import type { Recoveries } from '../../src/broker/messaging/consume/recoveries.ts'
import { isLiteQueue } from '../../src/message/logical-queues.ts'
import { isBookkeepingTopic } from '../../src/message/topic-name.ts'
import { GAP_STEP } from './reference-queues.ts'

export const earlyGapsFeature = defineFeature({
  directory: 'management/early-gaps',
  services({ recoveries }: { readonly recoveries: Recoveries }) {
    const nextOffset = recoveries.nextOffset.bind(recoveries)
    recoveries.nextOffset = (topic, end) => {
      const skips = end === 1 && !isBookkeepingTopic(topic) && !isLiteQueue(topic)
      return Math.max(nextOffset(topic, end), skips ? GAP_STEP : 0)
    }
    return {}
  },
})
