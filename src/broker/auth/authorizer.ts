/** Whether users may do what they ask for (RocketMQ UserAuthorizationHandler, AclAuthorizationHandler), by the tables as they are here. */
import type { Call } from '../../remoting/route.ts'
import { AccessField } from '../../remoting/signature.ts'
import type { Acls, Policy } from '../metadata/acls.ts'
import type { Users } from '../metadata/users.ts'
import type { AskedRight } from '../../gateway/remoting/required-permissions.ts'
import { AclPolicy } from './acl-policy.ts'

export interface AuthorizerDeps {
  readonly users: Pick<Users, 'get'>
  readonly acls: Pick<Acls, 'get'>
}

export type UsersCall = Pick<Call, 'code' | 'fields'> & { readonly connection: { readonly remoteHost: string } }

const UNNAMED = 'Authorization failed. Please verify your access rights and try again.'

export class Authorizer {
  readonly #deps: AuthorizerDeps
  /** Made once for each version of a row. */
  readonly #rights = new WeakMap<readonly Policy[], AclPolicy>()

  constructor(deps: AuthorizerDeps) {
    this.#deps = deps
  }

  /** Undefined: the user of `call` may. `asked` is looked at unless that is a super user; undefined: it cannot be read. */
  forbiddenBecause(call: UsersCall, asked: () => readonly AskedRight[] | undefined): string | undefined {
    const username = call.fields.get(AccessField.accessKey) ?? ''
    const user = this.#deps.users.get(username)
    if (user?.userType === 'Super') return undefined
    const all = asked()
    if (all === undefined) return 'parse authorization context error.'
    if (all.length === 0) return undefined
    if (user === undefined) return username === '' ? UNNAMED : `User:${username} not found.`
    const policies = this.#deps.acls.get(username)
    const rights = policies === undefined ? undefined : this.#rightsOf(policies)
    const from = call.connection.remoteHost
    for (const one of all) {
      const decision = rights?.decide(one, from, call.code) ?? 'undecided'
      if (decision === 'Allow') continue
      const why = decision === 'Deny' ? 'the decision is deny.' : 'no matched policies.'
      return `User:${username} has no permission to access ${one.type}:${one.name} from ${from}, ${why}`
    }
    return undefined
  }

  #rightsOf(policies: readonly Policy[]): AclPolicy {
    let rights = this.#rights.get(policies)
    if (rights === undefined) this.#rights.set(policies, (rights = new AclPolicy(policies)))
    return rights
  }
}
