/** Limits on the state that clients create (`limits/ledger.ts`). */
import { option } from '../../lib/options.ts'
import { integer } from '../../lib/value-types.ts'

const MiB = 1024 * 1024

export const limitOptions = {
  maxStateBytes: option(integer(MiB), {
    default: 192 * MiB,
    scope: 'group',
    isLive: true,
    doc: 'Memory for the replicated state that clients create, such as topics, offsets, locks and MQTT sessions. The budget of each table is a fraction of it (docs/operations/limits.md).',
  }),
  maxOwnerSharePercent: option(integer(1, 100), {
    default: 66,
    scope: 'group',
    isLive: true,
    doc: 'How much of a budget one user (without authentication, one address) may hold, in percent of what the others leave. Lower it if there are many tenants.',
  }),
} as const
