/** What all ways of consuming share. */
import { type BasicDeps, defineFeature } from '../../foundation/api/feature.ts'
import { CorruptMessages, type CorruptMessagesDeps } from '../../foundation/maintenance/corrupt-messages.ts'
import type { ClientSessions } from '../../foundation/sessions/client-sessions.ts'
import { LongPolls, type LongPollsDeps } from './long-polls.ts'
import { RetryExpiry } from './retry-ages.ts'

export const deliveryFeature = defineFeature({
  directory: 'messaging/delivery',
  extensionPoints: () => ({ retryExpiry: new RetryExpiry() }),
  services(
    deps: BasicDeps &
      LongPollsDeps &
      CorruptMessagesDeps & { readonly sessions: Pick<ClientSessions, 'onConsumerLeft'> },
  ) {
    const polls = deps.listen(new LongPolls(deps))
    deps.sessions.onConsumerLeft((session) => polls.endCompetitors(session))
    return { polls, corruptMessages: new CorruptMessages(deps) }
  },
})
