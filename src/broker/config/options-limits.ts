/** Limits on the state that clients create (`limits/ledger.ts`). */
import { integer } from '../../lib/options.ts'

const MiB = 1024 * 1024

export const limitOptions = {
  maxStateBytes: integer({
    default: 192 * MiB,
    min: MiB,
    scope: 'group',
    isLive: true,
    doc: 'Memory for the replicated state that clients create, such as topics, offsets, locks and MQTT sessions. The budget of each table is a fraction of it (docs/operations/limits.md).',
  }),
  maxOwnerSharePercent: integer({
    default: 66,
    min: 1,
    max: 100,
    scope: 'group',
    isLive: true,
    doc: 'How much of a budget one user (without authentication, one address) may hold, in percent of what the others leave. Lower it if there are many tenants.',
  }),
} as const
