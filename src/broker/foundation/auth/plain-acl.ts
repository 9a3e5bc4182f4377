/**
 * ACL 1.0: the accounts and allowlists of `plain_acl.yml`, and what they permit (RocketMQ 4.9 PlainPermissionManager,
 * PlainAccessValidator).
 *
 * RocketMQ 4.9 checks only nine requests, so a batch send or a POP would bypass every topic permission. Here the
 * resources of a request come from the operation table, which covers all of them. See docs/reference/access-control.md.
 */
import { RETRY_TOPIC_PREFIX, SystemTopic } from '../../../message/topic-name.ts'
import type { SigningKey } from '../../../net/signing-key.ts'
import type { Requester } from '../api/context.ts'
import type { Operation } from '../api/operation.ts'
import { type Permission, shownName } from '../api/permissions.ts'
import type { AddressPattern } from './address-patterns.ts'

/** Bits; 0 is DENY. */
export const PlainPermission = { PUB: 1, SUB: 2 } as const

export interface PlainAccount {
  readonly key: SigningKey
  readonly isAdmin: boolean
  /** Requests from these addresses only need to name the account: neither signature nor permissions are checked. */
  readonly allowlist: AddressPattern
  readonly defaultTopicPermission: number
  readonly defaultGroupPermission: number
  /** By topic; a group is listed under the name of its retry topic. */
  readonly permissions: ReadonlyMap<string, number>
}

export class PlainAcl {
  readonly #allowlist: readonly AddressPattern[]
  readonly #accounts: ReadonlyMap<string, PlainAccount>
  /** Cached per connection, because matching an address costs more than the rest of the check. */
  readonly #allowlisted = new WeakMap<object, { readonly account: unknown; readonly isListed: boolean }>()

  constructor(allowlist: readonly AddressPattern[], accounts: ReadonlyMap<string, PlainAccount>) {
    this.#allowlist = allowlist
    this.#accounts = accounts
  }

  account(accessKey: string): PlainAccount | undefined {
    return this.#accounts.get(accessKey)
  }

  /** Whether the client's address exempts its requests from every check. */
  isAllowlisted(accessKey: string, connection: Requester['session']): boolean {
    const account = this.account(accessKey)
    const known = this.#allowlisted.get(connection)
    if (known !== undefined && known.account === account) return known.isListed
    const { remoteHost } = connection
    const isListed = this.#allowlist.some((matches) => matches(remoteHost)) || account?.allowlist(remoteHost) === true
    this.#allowlisted.set(connection, { account, isListed })
    return isListed
  }

  /** RocketMQ's error text if an authenticated request is denied; undefined if it is allowed. */
  denial(
    operation: Operation,
    { principal, session, protocolRequest }: Requester,
    required: () => readonly Permission[],
  ): string | undefined {
    const { username } = principal
    if (this.isAllowlisted(username, session)) return undefined
    const account = this.account(username)
    if (account === undefined) return 'No accessKey is configured'
    if (account.isAdmin && account.permissions.size === 0) return undefined
    for (const permission of required()) {
      const needed = requiredFor(operation, permission, account.isAdmin)
      if (needed === 'nothing') continue
      if (needed === 'admin') {
        return `Need admin permission for request code=${protocolRequest?.code ?? operation.name}, but accessKey=${username} is not`
      }
      const isGroup = permission.type === 'Group'
      const fallback = isGroup ? account.defaultGroupPermission : account.defaultTopicPermission
      const granted =
        account.permissions.get(isGroup ? RETRY_TOPIC_PREFIX + permission.name : permission.name) ?? fallback
      const isUnderPrefix = ([name, bits]: readonly [string, number]): boolean =>
        name.startsWith(permission.name) && (bits & needed) !== 0
      if (permission.isPrefix === true && [...account.permissions].some(isUnderPrefix)) continue
      if ((granted & needed) === 0) {
        return `No default permission for ${isGroup ? 'group' : 'topic'} ${shownName(permission)}`
      }
    }
    return undefined
  }
}

/** Translates an ACL 2.0 requirement. A number is a set of permissions, one of which is enough. */
function requiredFor(
  operation: Operation,
  { type, name, actions }: Permission,
  isAdmin: boolean,
): number | 'admin' | 'nothing' {
  const { PUB, SUB } = PlainPermission
  if (actions.includes('Pub')) return name === SystemTopic.trace ? 'nothing' : actions.includes('Sub') ? PUB | SUB : PUB
  if (actions.includes('Sub')) return SUB
  if (isAdmin) return 'nothing'
  if (type === 'Cluster' || operation.needsAdminAccount === true) return 'admin'
  if (actions.includes('Get')) return PUB | SUB
  return actions.includes('Update') ? SUB : 'admin'
}
