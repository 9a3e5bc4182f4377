/** The durability mode of a group, and its spelling in configuration files. */
import type { BrokerOptions } from './options.ts'

export type SyncMode = 'sync' | 'async'

export interface Mode {
  /** When a replica counts an entry as stored: after fsync (`sync`) or after the write (`async`). */
  readonly flush: SyncMode
  /** Which replicas must store it before it is acknowledged: a majority (`sync`) or only the leader (`async`). */
  readonly replication: SyncMode
}

/** The mode in a node's configuration. */
export function modeOf(options: Pick<BrokerOptions, 'flushDiskType' | 'raftReplication'>): Mode {
  return { flush: flushOf(options.flushDiskType), replication: options.raftReplication }
}

export function flushOf(flushDiskType: BrokerOptions['flushDiskType']): SyncMode {
  return flushDiskType === 'SYNC_FLUSH' ? 'sync' : 'async'
}

export function flushDiskTypeOf(flush: SyncMode): BrokerOptions['flushDiskType'] {
  return flush === 'sync' ? 'SYNC_FLUSH' : 'ASYNC_FLUSH'
}
