/**
 * What users may do where access is controlled: a replicated table (RocketMQ AuthorizationMetadataManager). Row: the user's
 * name.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `update` | name, policies | an entry takes the place of the one for the same resource; the others stay |
 * | `delete` | name, type of policy, resource | removes that entry; without a resource all that the user may do |
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { TableRows, unknownOperation } from './table-rows.ts'

/** One line of what a user may do, in RocketMQ's words (PolicyEntry). */
export interface PolicyEntry {
  /** `Topic:orders`, `Group:app-*`, `Cluster:*` or `*`, in its one form: entries are found by it. */
  readonly resource: string
  readonly actions: readonly string[]
  /** Addresses and ranges; empty: from anywhere. */
  readonly sourceIps: readonly string[]
  readonly decision: 'Allow' | 'Deny'
}

export interface Policy {
  /** Default ones count where no custom one speaks of what is asked for. */
  readonly policyType: 'Custom' | 'Default'
  readonly entries: readonly PolicyEntry[]
}

/** `missing`: there is no such user. */
export type AclOutcome = 'done' | 'missing'

const TABLE = 'acls'

export class Acls implements ReplicatedTable {
  readonly name = TABLE
  readonly #rows = new TableRows<readonly Policy[]>()
  readonly #isUser: (username: string) => boolean

  constructor(isUser: (username: string) => boolean) {
    this.#isUser = isUser
  }

  /** A row is never changed in place: another one says that something changed. */
  get(username: string): readonly Policy[] | undefined {
    return this.#rows.get(username)
  }

  /** Sorted by name. */
  all(): { readonly username: string; readonly policies: readonly Policy[] }[] {
    return Array.from(this.#rows.sorted(same), ([username, policies]) => ({ username, policies: decode(policies) }))
  }

  apply(op: string, args: readonly unknown[]): AclOutcome {
    const [username, ...rest] = args
    assert(typeof username === 'string', 'a command names its user')
    if (op !== 'update' && op !== 'delete') return unknownOperation(TABLE, op)
    if (!this.#isUser(username)) return 'missing'
    const policies = this.get(username) ?? []
    if (op === 'update') this.#set(username, decode(rest[0]).reduce(merged, policies))
    else if (typeof rest[1] === 'string') this.#set(username, without(policies, rest[0], rest[1]))
    else this.#rows.delete(username)
    return 'done'
  }

  /** As part of the entry that deletes the user. */
  forget(username: string): void {
    this.#rows.delete(username)
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges(same)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted(same)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, decode)
  }

  #set(username: string, policies: readonly Policy[]): void {
    if (policies.length === 0) this.#rows.delete(username)
    else this.#rows.set(username, policies)
  }
}

export const aclCommands = {
  update: (username: string, policies: readonly Policy[]): Command => ({
    table: TABLE,
    op: 'update',
    args: [username, policies],
  }),
  delete: (username: string, policyType: Policy['policyType'], resource: string | undefined): Command => ({
    table: TABLE,
    op: 'delete',
    args: [username, policyType, resource ?? null],
  }),
}

function merged(policies: readonly Policy[], { policyType, entries }: Policy): readonly Policy[] {
  const of = policies.find((policy) => policy.policyType === policyType)
  const byResource = new Map((of?.entries ?? []).map((entry) => [entry.resource, entry]))
  for (const entry of entries) byResource.set(entry.resource, entry)
  const changed = { policyType, entries: [...byResource.values()] }
  return of === undefined ? [...policies, changed] : policies.map((policy) => (policy === of ? changed : policy))
}

function without(policies: readonly Policy[], policyType: unknown, resource: string): readonly Policy[] {
  return policies
    .map((policy) =>
      policy.policyType === policyType
        ? { ...policy, entries: policy.entries.filter((entry) => entry.resource !== resource) }
        : policy,
    )
    .filter(({ entries }) => entries.length > 0)
}

function same(policies: readonly Policy[]): readonly Policy[] {
  return policies
}

/** Log and snapshot hold what this table wrote: a wrong shape is our bug. */
function decode(value: unknown): readonly Policy[] {
  assert(Array.isArray(value), 'policies are a list')
  return value.map((policy: unknown) => {
    assert(typeof policy === 'object' && policy !== null && 'policyType' in policy, 'a policy has its type')
    assert('entries' in policy && Array.isArray(policy.entries), 'a policy has entries')
    return { policyType: policy.policyType === 'Default' ? 'Default' : 'Custom', entries: policy.entries.map(entryOf) }
  })
}

function entryOf(value: unknown): PolicyEntry {
  assert(typeof value === 'object' && value !== null, 'an entry is an object')
  assert('resource' in value && typeof value.resource === 'string', 'an entry has its resource')
  return {
    resource: value.resource,
    actions: 'actions' in value ? textsOf(value.actions) : [],
    sourceIps: 'sourceIps' in value ? textsOf(value.sourceIps) : [],
    decision: 'decision' in value && value.decision === 'Allow' ? 'Allow' : 'Deny',
  }
}

function textsOf(value: unknown): string[] {
  assert(Array.isArray(value), 'an entry has lists of texts')
  return value.map(String)
}
