/** What all ways of consuming share. */
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { CorruptMessages, type CorruptMessagesDeps } from '../../foundation/maintenance/corrupt-messages.ts'
import { LongPolls } from './long-polls.ts'
import { RetryExpiry } from './retry-ages.ts'

export const deliveryFeature = defineFeature({
  directory: 'messaging/delivery',
  extensionPoints: () => ({ retryExpiry: new RetryExpiry() }),
  services(deps: Foundation & CorruptMessagesDeps) {
    const polls = deps.listen(new LongPolls(deps))
    deps.sessions.onConsumerLeft((session) => polls.endCompetitors(session))
    return { polls, corruptMessages: new CorruptMessages(deps) }
  },
})
