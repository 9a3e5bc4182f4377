/** Evaluates one user's ACL policies. The most specific entry that matches a request decides. */
import { AddressRanges } from '../../../net/address-ranges.ts'
import type { Permission } from '../api/permissions.ts'
import type { Policy, PolicyEntry } from './acls.ts'
import { covers, parseResource, type Resource, specificityRank } from '../../../domain/acl-resource.ts'

/** `undecided`: no entry matches, so access is denied. */
export type Decision = PolicyEntry['decision'] | 'undecided'

interface Entry {
  readonly resource: Resource
  readonly actions: ReadonlySet<string>
  /** Undefined matches any source address. */
  readonly sourceRanges: AddressRanges | undefined
  readonly decision: PolicyEntry['decision']
}

/** Maximum number of cached decisions. The cache is cleared when it is full. */
const DECISIONS_MAX = 4_096
/** Longer names are not cached. Valid topic and group names are shorter, but a request can contain any name. */
const NAME_LENGTH_MAX = 512

export class AclPolicy {
  readonly #custom: readonly Entry[]
  readonly #default: readonly Entry[]
  /** By address and name. Building one key for each request would cost more than the rest of its authorization. */
  readonly #decisions = new Map<string, Map<string, { permission: Permission; decision: Decision }[]>>()
  #decisionCount = 0

  constructor(policies: readonly Policy[]) {
    const entriesOf = (type: Policy['policyType']): Entry[] =>
      policies
        .filter(({ policyType }) => policyType === type)
        .flatMap(({ entries }) => entries.flatMap(parseEntry))
        .sort((a, b) => specificityRank(a.resource) - specificityRank(b.resource))
    this.#custom = entriesOf('Custom')
    this.#default = entriesOf('Default')
  }

  /** Decides whether any action of `permission` is allowed from `address`. */
  decide(permission: Permission, address: string): Decision {
    const { name } = permission
    const cached = this.#decisions.get(address)?.get(name)
    for (const one of cached ?? []) if (isSameExceptName(one.permission, permission)) return one.decision
    const decision =
      permission.isPrefix === true ? this.#evaluateAny(permission, address) : this.#evaluate(permission, address)
    if (name.length > NAME_LENGTH_MAX) return decision
    if (this.#decisionCount++ % DECISIONS_MAX === 0) this.#decisions.clear()
    this.#decisions.getOrInsert(address, new Map()).getOrInsert(name, []).push({ permission, decision })
    return decision
  }

  /**
   * Decides whether any resource under a name prefix is allowed. It evaluates one sample name for the entries that
   * cover the whole prefix, and one for each `Allow` entry under it.
   */
  #evaluateAny(permission: Permission, address: string): Decision {
    const names = [...this.#custom, ...this.#default]
      .filter(({ resource, decision }) => decision === 'Allow' && resource.name.startsWith(permission.name))
      .map(({ resource }) => (resource.pattern === 'literal' ? resource.name : `${resource.name}*`))
    const isAllowed = (name: string): boolean => this.#evaluate({ ...permission, name }, address) === 'Allow'
    return isAllowed(`${permission.name}*`) || names.some(isAllowed) ? 'Allow' : 'undecided'
  }

  #evaluate(permission: Permission, address: string): Decision {
    const matches = ({ resource, actions, sourceRanges }: Entry): boolean =>
      covers(resource, permission.type, permission.name) &&
      (actions.has('All') || permission.actions.some((action) => actions.has(action))) &&
      (sourceRanges === undefined || sourceRanges.has(address))
    const entry = this.#custom.find(matches) ?? this.#default.find(matches)
    return entry?.decision ?? 'undecided'
  }
}

const isSameExceptName = (first: Permission, second: Permission): boolean =>
  first.type === second.type &&
  first.isPrefix === second.isPrefix &&
  first.actions.length === second.actions.length &&
  first.actions.every((action, at) => action === second.actions[at])

function parseEntry({ resource: text, actions, sourceIps, decision }: PolicyEntry): Entry[] {
  const resource = parseResource(text)
  if (resource === undefined) return []
  const sourceRanges = sourceIps.length === 0 ? undefined : new AddressRanges(sourceIps)
  return [{ resource, actions: new Set(actions), sourceRanges, decision }]
}
