/** Options that control when a send is acknowledged and bound the loss window (`docs/concepts/durability.md`). */
import { boolean, integer, oneOf } from '../../lib/options.ts'

const KiB = 1024
const MiB = 1024 * KiB

export const durability = {
  flushDiskType: oneOf(['SYNC_FLUSH', 'ASYNC_FLUSH'], {
    default: 'SYNC_FLUSH',
    scope: 'group',
    isLive: true,
    doc: 'When a replica counts an entry as stored: after fsync (SYNC_FLUSH), or after the write, within maxUnflushedBytes and maxUnflushedMs (ASYNC_FLUSH). The file sets only the initial value of a new group; change it with `raftmq mode`.',
  }),
  raftReplication: oneOf(['sync', 'async'], {
    default: 'sync',
    scope: 'group',
    isLive: true,
    doc: 'When a send is acknowledged: after a majority has stored it (sync), or after the leader has, within maxUnreplicatedBytes and maxUnreplicatedMs (async). The file sets only the initial value of a new group; change it with `raftmq mode`.',
  }),
  raftFlushWhenPeerDown: boolean({
    default: true,
    scope: 'group',
    doc: 'With ASYNC_FLUSH, falls back to SYNC_FLUSH while a member is down and one more failure would lose the quorum.',
  }),
  maxUnflushedBytes: integer({
    default: 64 * MiB,
    min: 64 * KiB,
    scope: 'group',
    doc: 'With ASYNC_FLUSH, the maximum bytes written but not yet fsynced. At the limit, acknowledgements wait for fsync.',
  }),
  maxUnflushedMs: integer({
    default: 500,
    min: 10,
    max: 60_000,
    scope: 'group',
    doc: 'With ASYNC_FLUSH, the maximum age of data not yet fsynced. If unset, a shorter flushIntervalCommitLog or flushCommitLogThoroughInterval lowers it.',
  }),
  maxUnreplicatedBytes: integer({
    default: 64 * MiB,
    min: 64 * KiB,
    scope: 'group',
    doc: 'With raftReplication=async, the maximum bytes acknowledged but not yet committed. At the limit, acknowledgements wait for the commit.',
  }),
  maxUnreplicatedMs: integer({
    default: 1000,
    min: 10,
    max: 60_000,
    scope: 'group',
    doc: 'With raftReplication=async, the maximum age of an acknowledged but uncommitted send.',
  }),
  slowDiskLimitMs: integer({
    default: 500,
    min: 1,
    doc: 'A leader transfers leadership if its 99th percentile fsync latency exceeds this for 2 seconds.',
  }),
} as const
