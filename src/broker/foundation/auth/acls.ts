/** The cluster-wide table of ACL policies, keyed by user name (RocketMQ AuthorizationMetadataManager). */
import { assert } from '../../../lib/assert.ts'
import { command, commandGrowth, commandHandlers, defineCommands, unchecked } from '../common/commands.ts'
import { isString } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'
import { dataBytes, type TableBudget } from '../common/budgets.ts'

/** One ACL rule, with RocketMQ's field names (PolicyEntry). */
export interface PolicyEntry {
  /** `Topic:orders`, `Group:app-*`, `Cluster:*` or `*`. In canonical form, because it is the entry's key. */
  readonly resource: string
  readonly actions: readonly string[]
  /** IP addresses and ranges. Empty matches any source. */
  readonly sourceIps: readonly string[]
  readonly decision: 'Allow' | 'Deny'
}

export interface Policy {
  /** Default policies apply only if no custom policy matches the resource. */
  readonly policyType: 'Custom' | 'Default'
  readonly entries: readonly PolicyEntry[]
}

/** `missing` means that the user does not exist. */
export type AclOutcome = 'done' | 'missing' | 'tooLarge'

/** About 35,000 rules. A row must fit in the command that caches it in another broker group. */
export const ACL_BYTES_MAX = 12 << 20

const TABLE = 'acls'

export const aclCommands = defineCommands(TABLE, {
  /** Replaces the entries for the same resources and keeps the others. `decode` checks the policies. */
  update: command({ username: isString, policies: unchecked<readonly Policy[]> }).returns<AclOutcome>(),
  /** Removes that entry, or all of the user's policies if no resource is given. */
  delete: command({
    username: isString,
    policyType: unchecked<Policy['policyType']>,
    resource: unchecked<string | null>,
  })
    .returns<AclOutcome>()
    .from((username: string, policyType: Policy['policyType'], resource: string | undefined) => ({
      username,
      policyType,
      resource: resource ?? null,
    })),
})

export class Acls extends RowTable<readonly Policy[]> implements ReplicatedTable {
  readonly name = TABLE
  readonly clusterWide = this.share()
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(aclCommands, {
      update: ({ username, policies }) => ({
        acls: this.stored.growth(username, decode(policies).reduce(merged, this.get(username) ?? [])),
      }),
    }),
  }
  readonly #isUser: (username: string) => boolean

  constructor(isUser: (username: string) => boolean) {
    super({ name: 'acls', bytes: dataBytes }, { decode })
    this.#isUser = isUser
  }

  /** Rows are immutable, so callers can detect a change by identity. */
  get(username: string): readonly Policy[] | undefined {
    return this.stored.get(username)
  }

  /** Whether `aclCommands.delete` would remove the user's last entry. */
  isEmptiedBy(username: string, policyType: Policy['policyType'], resource: string | undefined): boolean {
    const policies = this.get(username)
    return policies !== undefined && (resource === undefined || without(policies, policyType, resource).length === 0)
  }

  /** Sorted by name. */
  all(): { readonly username: string; readonly policies: readonly Policy[] }[] {
    return Array.from(this.stored.sorted(identity), ([username, policies]) => ({
      username,
      policies: decode(policies),
    }))
  }

  readonly apply = commandHandlers(aclCommands, {
    update: ({ username, policies }) => {
      if (!this.#isUser(username)) return 'missing'
      const updated = decode(policies).reduce(merged, this.get(username) ?? [])
      if (dataBytes(updated) > ACL_BYTES_MAX) return 'tooLarge'
      this.#set(username, updated)
      return 'done'
    },
    delete: ({ username, policyType, resource }) => {
      if (!this.#isUser(username)) return 'missing'
      this.#set(username, typeof resource === 'string' ? without(this.get(username) ?? [], policyType, resource) : [])
      return 'done'
    },
  })

  /** Called while applying the entry that deletes the user. */
  forget(username: string): void {
    this.stored.delete(username)
  }

  #set(username: string, policies: readonly Policy[]): void {
    if (policies.length === 0) this.stored.delete(username)
    else this.stored.set(username, policies)
  }
}

function merged(policies: readonly Policy[], { policyType, entries }: Policy): readonly Policy[] {
  const existing = policies.find((policy) => policy.policyType === policyType)
  const byResource = new Map((existing?.entries ?? []).map((entry) => [entry.resource, entry]))
  for (const entry of entries) byResource.set(entry.resource, entry)
  const changed = { policyType, entries: [...byResource.values()] }
  return existing === undefined
    ? [...policies, changed]
    : policies.map((policy) => (policy === existing ? changed : policy))
}

function without(policies: readonly Policy[], policyType: string, resource: string): readonly Policy[] {
  return policies
    .map((policy) =>
      policy.policyType === policyType
        ? { ...policy, entries: policy.entries.filter((entry) => entry.resource !== resource) }
        : policy,
    )
    .filter(({ entries }) => entries.length > 0)
}

function identity(policies: readonly Policy[]): readonly Policy[] {
  return policies
}

/** The log and snapshots contain only what this table wrote, so a wrong shape is a bug. */
function decode(value: unknown): readonly Policy[] {
  assert(Array.isArray(value), 'policies must be an array')
  return value.map((policy: unknown) => {
    assert(typeof policy === 'object' && policy !== null && 'policyType' in policy, 'policy must have a type')
    assert('entries' in policy && Array.isArray(policy.entries), 'policy must have entries')
    return { policyType: policy.policyType === 'Default' ? 'Default' : 'Custom', entries: policy.entries.map(entryOf) }
  })
}

function entryOf(value: unknown): PolicyEntry {
  assert(typeof value === 'object' && value !== null, 'policy entry must be an object')
  assert('resource' in value && typeof value.resource === 'string', 'policy entry must have a resource')
  return {
    resource: value.resource,
    actions: 'actions' in value ? stringsOf(value.actions) : [],
    sourceIps: 'sourceIps' in value ? stringsOf(value.sourceIps) : [],
    decision: 'decision' in value && value.decision === 'Allow' ? 'Allow' : 'Deny',
  }
}

function stringsOf(value: unknown): string[] {
  assert(Array.isArray(value), 'policy entry field must be an array')
  return value.map(String)
}
