/**
 * ACL 1.0: the accounts and allowlists of `plain_acl.yml`, and what they permit (RocketMQ 4.9 PlainPermissionManager,
 * PlainAccessValidator).
 *
 * RocketMQ 4.9 checks only nine requests, so a batch send or a POP would bypass every topic permission. Here the resources of a
 * request come from `required-permissions.ts`, which covers all of them. docs/operations/security.md lists the differences.
 */
import type { AskedRight } from '../../gateway/remoting/required-permissions.ts'
import { RETRY_TOPIC_PREFIX, SystemTopic } from '../../message/topic-name.ts'
import type { SigningKey } from '../../net/signing-key.ts'
import { RequestCode, requestCodeName } from '../../remoting/codes.ts'
import { AccessField } from '../../remoting/signature.ts'
import type { AddressPattern } from './address-patterns.ts'
import type { UsersCall } from './authorizer.ts'

/** Bits; 0 is DENY. */
export const PlainPermission = { PUB: 1, SUB: 2 } as const

export interface PlainAccount {
  readonly key: SigningKey
  readonly isAdmin: boolean
  /** From here, naming the account is enough: neither signature nor permissions are checked. */
  readonly allowlist: AddressPattern
  readonly defaultTopicPermission: number
  readonly defaultGroupPermission: number
  /** By topic; a group is listed under the name of its retry topic. */
  readonly permissions: ReadonlyMap<string, number>
}

export class PlainAcl {
  readonly #allowlist: readonly AddressPattern[]
  readonly #accounts: ReadonlyMap<string, PlainAccount>
  /** Matching an address costs more than the rest of the check. */
  readonly #allowlisted = new WeakMap<object, { readonly account: unknown; readonly isListed: boolean }>()

  constructor(allowlist: readonly AddressPattern[], accounts: ReadonlyMap<string, PlainAccount>) {
    this.#allowlist = allowlist
    this.#accounts = accounts
  }

  accountOf({ fields }: UsersCall): PlainAccount | undefined {
    return this.#accounts.get(fields.get(AccessField.accessKey) ?? '')
  }

  /** Whether the client's address exempts the request from every check. */
  isAllowlisted(call: UsersCall): boolean {
    const { connection } = call
    const account = this.accountOf(call)
    const known = this.#allowlisted.get(connection)
    if (known !== undefined && known.account === account) return known.isListed
    const { remoteHost } = connection
    const isListed = this.#allowlist.some((matches) => matches(remoteHost)) || account?.allowlist(remoteHost) === true
    this.#allowlisted.set(connection, { account, isListed })
    return isListed
  }

  /** Why an authenticated request is denied, in RocketMQ's words. `asked` returns undefined for a malformed request. */
  forbiddenBecause(call: UsersCall, asked: () => readonly AskedRight[] | undefined): string | undefined {
    if (this.isAllowlisted(call)) return undefined
    const account = this.accountOf(call)
    if (account === undefined) return 'No accessKey is configured'
    if (account.isAdmin && account.permissions.size === 0) return undefined
    const rights = asked()
    if (rights === undefined) return `the ${requestCodeName(call.code)} request is malformed`
    for (const right of rights) {
      const needed = neededFor(call.code, right, account.isAdmin)
      if (needed === 'nothing') continue
      if (needed === 'admin') {
        const accessKey = call.fields.get(AccessField.accessKey)
        return `Need admin permission for request code=${call.code}, but accessKey=${accessKey} is not`
      }
      const isGroup = right.type === 'Group'
      const fallback = isGroup ? account.defaultGroupPermission : account.defaultTopicPermission
      const owned = account.permissions.get(isGroup ? RETRY_TOPIC_PREFIX + right.name : right.name) ?? fallback
      if ((owned & needed) === 0) return `No default permission for ${isGroup ? 'group' : 'topic'} ${right.name}`
    }
    return undefined
  }
}

const USER_QUERIES: ReadonlySet<number> = new Set([
  RequestCode.AUTH_GET_USER,
  RequestCode.AUTH_LIST_USER,
  RequestCode.AUTH_GET_ACL,
  RequestCode.AUTH_LIST_ACL,
])

/** Translates an ACL 2.0 requirement. A number is a set of permissions, one of which is enough. */
function neededFor(code: number, { type, name, actions }: AskedRight, isAdmin: boolean): number | 'admin' | 'nothing' {
  const { PUB, SUB } = PlainPermission
  if (code === RequestCode.QUERY_CONSUMER_OFFSET) return 'nothing'
  if (actions.includes('Pub')) return name === SystemTopic.trace ? 'nothing' : PUB
  if (actions.includes('Sub')) return SUB
  if (isAdmin) return 'nothing'
  if (code === RequestCode.VIEW_MESSAGE_BY_ID) return PUB | SUB
  if (actions.includes('Get')) return USER_QUERIES.has(code) ? 'admin' : 'nothing'
  return type !== 'Cluster' && actions.includes('Update') ? SUB : 'admin'
}
