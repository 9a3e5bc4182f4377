/** What all ways of consuming share. */
import { type BasicDeps, defineFeature } from '../../foundation/api/feature.ts'
import { CorruptMessages, type CorruptMessagesDeps } from '../../foundation/maintenance/corrupt-messages.ts'
import { LongPolls, type LongPollsDeps } from './long-polls.ts'
import { RetryExpiry } from './retry-ages.ts'

export const deliveryFeature = defineFeature({
  directory: 'messaging/delivery',
  featureLevel: 1,
  extensionPoints: () => ({ retryExpiry: new RetryExpiry() }),
  services: (deps: BasicDeps & LongPollsDeps & CorruptMessagesDeps) => ({
    polls: deps.listen(new LongPolls(deps)),
    corruptMessages: new CorruptMessages(deps),
  }),
})
