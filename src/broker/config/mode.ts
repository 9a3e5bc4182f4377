/** The durability mode of a group, and its spelling in configuration files. */
import type { BrokerOptions } from './options.ts'

export type Promptness = 'sync' | 'async'

export interface Mode {
  /** When a node holds an entry: `sync` once it is on stable storage, `async` once it is written. */
  readonly flush: Promptness
  /** Who must hold it before it is acknowledged: `sync` a majority, `async` the leader. */
  readonly replication: Promptness
}

/** The mode that a node's configuration asks for. */
export function modeOf(options: Pick<BrokerOptions, 'flushDiskType' | 'raftReplication'>): Mode {
  return { flush: flushOf(options.flushDiskType), replication: options.raftReplication }
}

export function flushOf(flushDiskType: BrokerOptions['flushDiskType']): Promptness {
  return flushDiskType === 'SYNC_FLUSH' ? 'sync' : 'async'
}

export function flushDiskTypeOf(flush: Promptness): BrokerOptions['flushDiskType'] {
  return flush === 'sync' ? 'SYNC_FLUSH' : 'ASYNC_FLUSH'
}
