/** Paging and versions for listings of topics and groups. */
import type { Clock } from '../../../lib/clock.ts'
import type { Guarded } from '../../../lib/guards.ts'
import { admitListing, collectPaced } from '../../../lib/pacing.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import type { MetadataVersion } from '../../foundation/api/shapes.ts'
import type { TableVersion } from '../../foundation/metadata/config-table.ts'
import type { adminOperations } from './operations.ts'

/** The cost of reporting on one queue, in the units of `pace`. */
export const QUEUE_UNITS = 5

/**
 * A page of the table sorted by name, or only the row `name`. If only the last row would be left for the next page,
 * this page includes it, because the tools of RocketMQ 5.4 and later stop one row early
 * (MQClientAPIImpl.getAllTopicConfig).
 */
export async function pageOf<Row>(
  table: { readonly names: Pick<readonly string[], 'length' | 'slice'>; get(name: string): Row | undefined },
  { name = '', from = 0, count }: RequestOf<typeof adminOperations.listTopics>,
  clock: Clock,
): Promise<{ readonly rows: readonly Row[]; readonly total: number }> {
  const names = name === '' ? table.names : [name].filter((only) => table.get(only) !== undefined)
  const total = names.length
  const end = Math.min(total, from + (count ?? total))
  const rows = await admitListing(clock, end - from, () =>
    collectPaced(clock, names.slice(from, end === total - 1 ? total : end), (each) => table.get(each), 0.25),
  )
  return { rows, total }
}

/**
 * A table's version in RocketMQ's form. `term` is the leader's Raft term, so this version is later than any that an
 * earlier leader reported, whatever its counter.
 */
export function dataVersion(version: TableVersion, term: number): Guarded<typeof MetadataVersion> {
  return { stateVersion: term, timestamp: version.timestampMs, counter: version.counter }
}
