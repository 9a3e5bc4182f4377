/** Options that control when a send is acknowledged and bound the loss window (`docs/concepts/durability.md`). */
import { option } from '../../../lib/options.ts'
import { boolean, integer, oneOf } from '../../../lib/value-types.ts'

const KiB = 1024
const MiB = 1024 * KiB

export const durability = {
  flushDiskType: option(oneOf(['SYNC_FLUSH', 'ASYNC_FLUSH']), {
    default: 'SYNC_FLUSH',
    scope: 'group',
    isLive: true,
    doc: 'Whether a send waits for fsync (SYNC_FLUSH) or only for the write (ASYNC_FLUSH). Only an initial value; change it with `raftmq mode`.',
  }),
  raftReplication: option(oneOf(['sync', 'async']), {
    default: 'sync',
    scope: 'group',
    isLive: true,
    doc: 'Whether a send waits for a majority (sync) or only for the leader (async). Only an initial value; change it with `raftmq mode`.',
  }),
  raftFlushWhenPeerDown: option(boolean, {
    default: true,
    scope: 'group',
    doc: 'With ASYNC_FLUSH, falls back to SYNC_FLUSH while a member is down and one more failure would lose the quorum.',
  }),
  maxUnflushedBytes: option(integer(64 * KiB), {
    default: 64 * MiB,
    scope: 'group',
    doc: 'With ASYNC_FLUSH, the maximum bytes written but not yet fsynced.',
  }),
  maxUnflushedMs: option(integer(10, 60_000), {
    default: 500,
    scope: 'group',
    doc: 'With ASYNC_FLUSH, the maximum age of data not yet fsynced. If unset, a shorter flushIntervalCommitLog or flushCommitLogThoroughInterval lowers it.',
  }),
  maxUnreplicatedBytes: option(integer(64 * KiB), {
    default: 64 * MiB,
    scope: 'group',
    doc: 'With raftReplication=async, the maximum bytes acknowledged but not yet committed.',
  }),
  maxUnreplicatedMs: option(integer(10, 60_000), {
    default: 1000,
    scope: 'group',
    doc: 'With raftReplication=async, the maximum age of an acknowledged but uncommitted send.',
  }),
  slowDiskLimitMs: option(integer(1), {
    default: 500,
    doc: 'The 99th percentile of fsync latency above which a disk is slow (docs/concepts/failover.md#slow-and-full-disks).',
  }),
} as const
