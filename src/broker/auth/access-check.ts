/**
 * Authenticates and authorizes client requests, synchronously: by ACL 2.0 (RocketMQ DefaultAuthenticationHandler and
 * `authorizer.ts`) against this node's tables, and by ACL 1.0 (`plain-acl.ts`). If both are enabled, both must agree.
 */
import { randomBytes } from 'node:crypto'
import { type AskedRight, askedRights } from '../../gateway/remoting/required-permissions.ts'
import { Version } from '../../lib/client-versions.ts'
import { errorCode } from '../../lib/errors.ts'
import { type AuthRefusal, type AuthThrottle, THROTTLED, WRONG_SIGNATURE } from '../../net/auth-throttle.ts'
import { SigningKey } from '../../net/signing-key.ts'
import { RaftmqCode, ResponseCode } from '../../remoting/codes.ts'
import type { Call, Origin, Reply } from '../../remoting/route.ts'
import { AccessField, Signatures } from '../../remoting/signature.ts'
import type { User } from '../metadata/users.ts'
import { Authorizer, type AuthorizerDeps, type UsersCall } from './authorizer.ts'
import type { PlainAcl } from './plain-acl.ts'

export interface AccessCheckDeps extends AuthorizerDeps {
  readonly options: AccessOptions
  readonly authThrottle: AuthThrottle
  /** Present with `aclEnable=true`. */
  readonly plainAcl?: { readonly current: PlainAcl } | undefined
}

export interface AccessOptions {
  readonly brokerClusterName: string
  readonly authenticationEnabled: boolean
  readonly authorizationEnabled: boolean
  /** Request codes that nobody is asked for. */
  readonly authenticationWhitelist: readonly string[]
  readonly authorizationWhitelist: readonly string[]
}

export type CheckedCall = UsersCall &
  Pick<Call, 'version' | 'body'> & {
    readonly connection: Pick<Origin, 'authenticated'>
    /** The code that was signed, if a name server has its request checked under the `code` of an equivalent one. */
    readonly signedCode?: number
  }

/** Added behind the signature by old clients (RocketMQ MixAll.UNIQUE_MSG_QUERY_FLAG). */
const UNSIGNED_FIELD = '_UNIQUE_KEY_QUERY'

type Refusal = readonly [kind: AuthRefusal, remark: string]

export class AccessCheck {
  readonly #deps: AccessCheckDeps
  readonly #signatures = new Signatures()
  readonly #unauthenticated: ReadonlySet<number>
  readonly #unauthorized: ReadonlySet<number>
  /** Made once for each version of a row. */
  readonly #keys = new WeakMap<User, SigningKey>()
  readonly #rights: Authorizer
  /** Stands in for the key of an unknown user, so that the refusal takes as long as for a wrong password. */
  readonly #decoy = new SigningKey(randomBytes(32).toString('hex'))

  constructor(deps: AccessCheckDeps) {
    this.#deps = deps
    this.#rights = new Authorizer(deps)
    this.#unauthenticated = new Set(deps.options.authenticationWhitelist.map(Number))
    this.#unauthorized = new Set(deps.options.authorizationWhitelist.map(Number))
  }

  /** The response to a request that is refused; undefined if it may proceed. Only a final refusal is counted and logged. */
  refusal(call: CheckedCall, isFinal = true): Reply | undefined {
    const refused = this.#byPlainAcl(call) ?? this.#byUsers(call)
    if (refused === undefined) return undefined
    const [kind, remark] = refused
    if (isFinal)
      this.#deps.authThrottle.record(
        kind,
        { request: String(call.code), connection: call.connection },
        usernameOf(call),
        remark,
      )
    // The producer then sends each message on its own, and learns which of them is refused.
    const isOfMany = call.code === RaftmqCode.SEND_TO_MANY_QUEUES
    return { code: isOfMany ? ResponseCode.REQUEST_CODE_NOT_SUPPORTED : ResponseCode.NO_PERMISSION, remark }
  }

  #byUsers(call: CheckedCall): Refusal | undefined {
    const { options, users } = this.#deps
    if (options.authenticationEnabled && !this.#unauthenticated.has(call.code)) {
      const username = usernameOf(call)
      if (username === '') return ['failed', 'username cannot be null.']
      const user = users.get(username)
      const refused = this.#verify(call, user && this.#keyOf(user), call.version <= Version.V4_9_3)
      if (refused !== undefined) return refused
      if (user?.userStatus === 'disable') return ['failed', `User:${username} is disabled.`]
    }
    if (!options.authorizationEnabled || this.#unauthorized.has(call.code)) return undefined
    return denial(this.#rights.forbiddenBecause(call, () => this.#asked(call)))
  }

  #byPlainAcl(call: CheckedCall): Refusal | undefined {
    const acl = this.#deps.plainAcl?.current
    if (acl === undefined) return undefined
    if (acl.isAllowlisted(call)) {
      call.connection.authenticated?.()
      return undefined
    }
    if (usernameOf(call) === '') return ['failed', 'No accessKey is configured']
    const refused = this.#verify(call, acl.accountOf(call)?.key, true)
    return refused ?? denial(acl.forbiddenBecause(call, () => this.#asked(call)))
  }

  /** `key` is undefined for an unknown user. `isFlagUnsigned`: the signature may leave out `UNSIGNED_FIELD`. */
  #verify(call: CheckedCall, key: SigningKey | undefined, isFlagUnsigned: boolean): Refusal | undefined {
    const { body, signedCode: code = call.code } = call
    const signature = call.fields.get(AccessField.signature) ?? ''
    const covers = (fields: Readonly<Record<string, string>>): boolean =>
      this.#signatures.isSignedBy(key ?? this.#decoy, { code, fields, body }, signature) && key !== undefined
    const outcome = this.#deps.authThrottle.verify(call, usernameOf(call), () => {
      const fields = call.fields.toRecord()
      if (covers(fields)) return true
      if (!isFlagUnsigned || !Object.hasOwn(fields, UNSIGNED_FIELD)) return false
      return covers(Object.fromEntries(Object.entries(fields).filter(([name]) => name !== UNSIGNED_FIELD)))
    })
    if (outcome === 'ok') call.connection.authenticated?.()
    return outcome === 'ok' ? undefined : [outcome, outcome === 'failed' ? WRONG_SIGNATURE : THROTTLED]
  }

  /** Undefined for what cannot be read. */
  #asked(call: CheckedCall): readonly AskedRight[] | undefined {
    try {
      return askedRights(call, this.#deps.options.brokerClusterName) ?? []
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      return undefined
    }
  }

  #keyOf(user: User): SigningKey {
    let key = this.#keys.get(user)
    if (key === undefined) this.#keys.set(user, (key = new SigningKey(user.password)))
    return key
  }
}

const usernameOf = ({ fields }: CheckedCall): string => fields.get(AccessField.accessKey) ?? ''
const denial = (why: string | undefined): Refusal | undefined => (why === undefined ? undefined : ['denied', why])
