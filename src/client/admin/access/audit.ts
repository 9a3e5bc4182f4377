/** Reads the audit log, of which each broker group keeps its own part (docs/operations/security.md#audit-log). */
import {
  auditContracts,
  type AuditEntry,
  type AuditQuery,
  hasWords,
  searchWords,
} from '../../../domain/contracts/audit.ts'
import { readGroups, type Unavailable } from '../base/change-groups.ts'
import type { AdminConnection } from '../base/connection.ts'

export interface AuditListing {
  /** Newest first. */
  readonly entries: readonly (AuditEntry & { readonly broker: string })[]
  /** The `before` of the next page, if there is one. */
  readonly cursor: string | undefined
  /** The broker groups whose entries are missing from the listing. */
  readonly unavailable: readonly Unavailable[]
}

/**
 * Merges the entries of all broker groups, or reads those of `broker`.
 * @throws `CLIENT_REJECTED` without the permission `Get` on the cluster.
 */
export async function readAuditLog(
  connection: AdminConnection,
  { broker: selected, ...query }: AuditQuery & { readonly broker?: string | undefined },
): Promise<AuditListing> {
  const words = searchWords(query.search ?? '')
  const { results: pages, unavailable } = await readGroups(connection, { broker: selected }, (group) => {
    // An entry is shown with the name of its broker group, but does not store it.
    const rest = words.filter((word) => !hasWords([group.brokerName], [word]))
    const search = rest.length === words.length ? query.search : rest.join(' ')
    return connection.call(group, auditContracts.listAuditEntries, { ...query, search })
  })
  const merged = pages
    .flatMap(({ broker, entries }) => entries.map((entry) => ({ broker, ...entry })))
    .sort((a, b) => (a.id < b.id ? 1 : -1))
  const entries = merged.slice(0, query.limit)
  const hasMore = merged.length > entries.length || pages.some((page) => page.hasMore)
  return { entries, cursor: hasMore ? entries.at(-1)?.id : undefined, unavailable }
}
