/** Reads the audit log, of which each broker group keeps its own part (docs/operations/security.md#audit-log). */
import {
  auditContracts,
  type AuditEntry,
  type AuditQuery,
  hasWords,
  searchWords,
} from '../../../domain/contracts/audit.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { responseCodeOf } from '../../core/errors.ts'
import { missingGroups } from '../base/change-groups.ts'
import type { AdminConnection } from '../base/connection.ts'

export interface AuditListing {
  /** Newest first. */
  readonly entries: readonly (AuditEntry & { readonly broker: string })[]
  /** The `before` of the next page, if there is one. */
  readonly cursor: string | undefined
  /** The broker groups whose entries are missing from the listing. */
  readonly unavailable: readonly { readonly broker: string; readonly error: unknown }[]
}

/**
 * Merges the entries of all broker groups, or reads those of `broker`.
 * @throws `CLIENT_REJECTED` without the permission `Get` on the cluster.
 */
export async function readAuditLog(
  connection: AdminConnection,
  { broker: selected, ...query }: AuditQuery & { readonly broker?: string | undefined },
): Promise<AuditListing> {
  const groups = await connection.brokersOf({ broker: selected })
  const unavailable = (selected === undefined ? await missingGroups(connection) : []).map(
    (broker): AuditListing['unavailable'][number] => ({
      broker,
      error: new Error('it is missing from the name server'),
    }),
  )
  const pages = await Promise.all(
    groups.map(async (group) => {
      const broker = group.brokerName
      try {
        // An entry is shown with the name of its broker group, but does not store it.
        const words = searchWords(query.search ?? '')
        const rest = words.filter((word) => !hasWords([broker], [word]))
        const search = rest.length === words.length ? query.search : rest.join(' ')
        const { entries, hasMore } = await connection.call(group, auditContracts.listAuditEntries, { ...query, search })
        return { entries: entries.map((entry) => ({ broker, ...entry })), hasMore }
      } catch (error) {
        if (responseCodeOf(error) === ResponseCode.NO_PERMISSION) throw error
        unavailable.push({ broker, error })
        return { entries: [], hasMore: false }
      }
    }),
  )
  const merged = pages.flatMap(({ entries }) => entries).sort((a, b) => (a.id < b.id ? 1 : -1))
  const entries = merged.slice(0, query.limit)
  const hasMore = merged.length > entries.length || pages.some((page) => page.hasMore)
  return { entries, cursor: hasMore ? entries.at(-1)?.id : undefined, unavailable }
}
