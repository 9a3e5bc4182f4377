/** Options for consuming lite topics. */
import { option } from '../../../lib/options.ts'
import { integer } from '../../../lib/value-types.ts'

export const liteOptions = {
  liteSubscriptionCheckTimeoutMills: option(integer(1_000), {
    default: 180_000,
    scope: 'replicated',
    isLive: true,
    doc: 'Milliseconds after which a silent client loses its subscriptions to lite topics. The official SDKs synchronize every 30 s.',
  }),
  liteTtlCheckInterval: option(integer(1_000), {
    default: 120_000,
    scope: 'replicated',
    isLive: true,
    unit: 'ms',
    doc: 'Milliseconds between checks for idle lite topics.',
  }),
  minLiteTTl: option(integer(0), {
    default: 900_000,
    scope: 'replicated',
    isLive: true,
    unit: 'ms',
    doc: 'A lite topic never expires within this many milliseconds of its last message, whatever its lite.topic.expiration.',
  }),
} as const
