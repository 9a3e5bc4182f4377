/** Limits on the state that clients create (`limits/ledger.ts`). */
import { option } from '../../../lib/options.ts'
import { integer } from '../../../lib/value-types.ts'

const MiB = 1024 * 1024

export const limitOptions = {
  maxStateBytes: option(integer(MiB), {
    default: 192 * MiB,
    scope: 'replicated',
    isLive: true,
    doc: 'Memory for the replicated state that clients create (docs/operations/limits.md).',
  }),
  maxOwnerSharePercent: option(integer(1, 100), {
    default: 66,
    scope: 'replicated',
    isLive: true,
    doc: 'How much of a budget one owner may hold, in percent of what the others leave. Lower it if there are many tenants.',
  }),
  maxCompactedBytes: option(integer(0), {
    default: 0,
    scope: 'replicated',
    isLive: true,
    doc: "Size of the messages in all compacted topics, which never expire. The topics' owners share it. 0 means a quarter of the leader's CommitLog disk.",
  }),
  maxPendingMessageBytes: option(integer(0), {
    default: 0,
    scope: 'replicated',
    isLive: true,
    doc: "Size of all delayed and timer messages that are not due yet, plus 1 KiB each. Open transactions may take a sixteenth of it in addition. The topics' owners share it. 0 means a quarter of the leader's CommitLog disk, and at least 256 MiB.",
  }),
  maxLogicalQueueBytes: option(integer(0), {
    default: 192 * MiB,
    scope: 'replicated',
    isLive: true,
    doc: "Memory for the keys of lite topics and the light message queues that have messages. The topics' owners share it.",
  }),
  compactionScheduleInternal: option(integer(1_000), {
    default: 900_000,
    scope: 'replicated',
    isLive: true,
    unit: 'ms',
    doc: 'Milliseconds between compactions. Younger messages are not compacted.',
  }),
  maxOffsetMapSize: option(integer(100, 2 ** 31), {
    default: 32 * MiB,
    isLive: true,
    unit: 'bytes',
    doc: 'Memory for the keys of one compaction pass, at 25 bytes per key.',
  }),
} as const
