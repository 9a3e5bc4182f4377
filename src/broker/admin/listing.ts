/** Paging and versions for listings of topics and groups. */
import type { Guarded } from '../../lib/guards.ts'
import type { RequestOf } from '../api/operations.ts'
import type { MetadataVersion } from '../api/shapes.ts'
import type { TableVersion } from '../metadata/config-table.ts'

/**
 * A page of the table sorted by name, or only the row `name`. A page includes the last row if that would be alone on the next
 * page: tools of RocketMQ 5.4 and later stop one row early (MQClientAPIImpl.getAllTopicConfig).
 */
export function pageOf<Row>(
  table: { all(): Iterable<Row>; get(name: string): Row | undefined },
  { name = '', from = 0, count }: RequestOf<'listTopics'>,
  nameOf: (row: Row) => string,
): { readonly rows: readonly Row[]; readonly total: number } {
  const found = name === '' ? [...table.all()] : [table.get(name)].filter((row) => row !== undefined)
  const rows = found.sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
  const end = from + (count ?? rows.length)
  return { rows: rows.slice(from, end === rows.length - 1 ? rows.length : end), total: rows.length }
}

/** `term` is the leader's, and takes precedence over any counter of an earlier leader. */
export function dataVersion(version: TableVersion, term: number): Guarded<typeof MetadataVersion> {
  return { stateVersion: term, timestamp: version.timestampMs, counter: version.counter }
}
