/** Evaluates one user's ACL policies. The most specific entry that matches a request decides. */
import { AddressRanges } from '../../net/address-ranges.ts'
import type { Permission } from '../api/permissions.ts'
import type { Policy, PolicyEntry } from '../metadata/acls.ts'
import { covers, parseResource, type Resource, vagueness } from './resource.ts'

/** `undecided`: no entry matches, so access is denied. */
export type Decision = PolicyEntry['decision'] | 'undecided'

interface Entry {
  readonly resource: Resource
  readonly actions: ReadonlySet<string>
  /** Undefined matches any source address. */
  readonly from: AddressRanges | undefined
  readonly decision: PolicyEntry['decision']
}

/** Maximum number of cached decisions. The cache is cleared when it is full. */
const DECISIONS_MAX = 4_096
/** Longer keys are not cached. Valid topic and group names are shorter, but a request can contain any name. */
const KEY_LENGTH_MAX = 512

export class AclPolicy {
  readonly #custom: readonly Entry[]
  readonly #default: readonly Entry[]
  readonly #decisions = new Map<string, Decision>()

  constructor(policies: readonly Policy[]) {
    const entriesOf = (type: Policy['policyType']): Entry[] =>
      policies
        .filter(({ policyType }) => policyType === type)
        .flatMap(({ entries }) => entries.flatMap(read))
        .sort((a, b) => vagueness(a.resource) - vagueness(b.resource))
    this.#custom = entriesOf('Custom')
    this.#default = entriesOf('Default')
  }

  /** Decides whether any action of `permission` is allowed from `address`. */
  decide(asked: Permission, address: string): Decision {
    const key = `${asked.actions.join()} ${address} ${asked.type}:${asked.name}`
    const known = this.#decisions.get(key)
    if (known !== undefined) return known
    const decision = this.#decided(asked, address)
    if (key.length > KEY_LENGTH_MAX) return decision
    if (this.#decisions.size >= DECISIONS_MAX) this.#decisions.clear()
    this.#decisions.set(key, decision)
    return decision
  }

  #decided(asked: Permission, address: string): Decision {
    const speaks = ({ resource, actions, from }: Entry): boolean =>
      covers(resource, asked.type, asked.name) &&
      (actions.has('All') || asked.actions.some((action) => actions.has(action))) &&
      (from === undefined || from.has(address))
    const entry = this.#custom.find(speaks) ?? this.#default.find(speaks)
    return entry?.decision ?? 'undecided'
  }
}

function read({ resource: text, actions, sourceIps, decision }: PolicyEntry): Entry[] {
  const resource = parseResource(text)
  if (resource === undefined) return []
  const from = sourceIps.length === 0 ? undefined : new AddressRanges(sourceIps)
  return [{ resource, actions: new Set(actions), from, decision }]
}
