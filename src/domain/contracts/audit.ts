/**
 * The entries of the audit log (docs/operations/security.md#audit-log), as brokers store them and clients read them.
 */
import {
  arrayOf,
  between,
  type Guarded,
  isBoolean,
  isCount,
  literal,
  maybe,
  shape,
  stringOf,
} from '../../lib/guards.ts'
import { defineContracts } from './contract.ts'

export const AUDIT_OUTCOMES = ['succeeded', 'failed', 'denied', 'unknown'] as const
export const AUDIT_NAME_BYTES_MAX = 255
export const AUDIT_INPUT_BYTES_MAX = 1_024
export const AUDIT_PAGE_MAX = 1_000

const name = stringOf(AUDIT_NAME_BYTES_MAX)

export const AuditEntry = shape({
  /** Unique in the cluster. Ids sort by time. */
  id: name,
  /** When the request began, by the clock of `node`. */
  atMs: isCount,
  node: name,
  /** Empty for an anonymous client. */
  user: name,
  /** False if no signature was checked, so that the client could claim any name. */
  userVerified: isBoolean,
  address: name,
  /** The name of the operation. */
  action: name,
  summary: name,
  /** JSON without secrets. It ends with `…` if it was truncated. */
  input: stringOf(AUDIT_INPUT_BYTES_MAX),
  outcome: literal(...AUDIT_OUTCOMES),
  /** An error code, or empty. Messages are left out because they may quote a secret. */
  error: name,
  /** How many older entries with this user, action and outcome were evicted. */
  droppedBefore: isCount,
})
export type AuditEntry = Guarded<typeof AuditEntry>

export const AuditQuery = shape({
  user: maybe(name),
  outcome: maybe(AuditEntry.fields.outcome),
  /** See `hasWords`. */
  search: maybe(name),
  sinceMs: maybe(isCount),
  /** Only entries with a lower id. */
  before: maybe(name),
  limit: between(1, AUDIT_PAGE_MAX),
})
export type AuditQuery = Guarded<typeof AuditQuery>

export const searchWords = (search: string): string[] => [...new Set(search.toLowerCase().match(/\S+/g))]

/** The rule of every audit search: each word occurs somewhere in what is shown of an entry, ignoring case. */
export function hasWords(texts: readonly string[], words: readonly string[]): boolean {
  const text = words.length === 0 ? '' : texts.join('\n').toLowerCase()
  return words.every((word) => text.includes(word))
}

/** Newest first. */
export const AuditPage = shape({ entries: arrayOf(AuditEntry), hasMore: isBoolean })
export type AuditPage = Guarded<typeof AuditPage>

export const auditContracts = defineContracts({ listAuditEntries: { request: AuditQuery, result: AuditPage } })
