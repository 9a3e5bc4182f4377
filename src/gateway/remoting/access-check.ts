/**
 * Authenticates remoting requests by their signature, against the users of ACL 2.0 (RocketMQ
 * DefaultAuthenticationHandler) and the accounts of ACL 1.0. If both are enabled, both must accept it. Authorization is
 * the broker's (`Authorizer`).
 */
import { randomBytes } from 'node:crypto'
import type {
  ClientSession,
  Principal,
  RequestContext,
  SignedCredentials,
} from '../../broker/foundation/api/context.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import type { Authorizer } from '../../broker/foundation/auth/authorizer.ts'
import type { PlainAcl } from '../../broker/foundation/auth/plain-acl.ts'
import type { Users, User } from '../../broker/foundation/auth/users.ts'
import { Version } from '../../domain/client-versions.ts'
import { errorCode } from '../../lib/errors.ts'
import { isSameSecret } from '../../lib/same-secret.ts'
import { type AuthThrottle, type AuthRejection, WRONG_SIGNATURE, THROTTLED } from '../../net/auth-throttle.ts'
import { SigningKey } from '../../net/signing-key.ts'
import { UserInfo } from '../../remoting/bodies/auth.ts'
import { VerifyAdminBody } from '../../remoting/bodies/namesrv.ts'
import { RequestCode, requestCodeName, VERIFY_ADMIN, ResponseCode } from '../../remoting/codes.ts'
import { Fields } from '../../remoting/fields.ts'
import { EmptyHeader } from '../../remoting/header.ts'
import { type Reply, type Route, route } from '../../remoting/route.ts'
import { Signatures, AccessField } from '../../remoting/signature.ts'
import { type RequestFrame, usernameOf, protocolRequestOf, SUCCESS } from './bindings/binding.ts'
import { accessDenied } from './bindings/response-codes.ts'
import { bindingOf } from './routes.ts'

export interface AccessCheckDeps {
  readonly users: Pick<Users, 'get'>
  /** Present with `aclEnable=true`. */
  readonly plainAcl?: { readonly current: PlainAcl } | undefined
  readonly authorizer: Authorizer
  readonly authThrottle: AuthThrottle
  /** The whitelists hold the request codes that are exempt. */
  readonly options: {
    readonly authenticationEnabled: boolean
    readonly authenticationWhitelist: readonly string[]
    readonly authorizationWhitelist: readonly string[]
  }
}

export type CheckedCall = RequestFrame & {
  /** The code that was signed, if a name server has its request checked under the `code` of an equivalent one. */
  readonly signedCode?: number
}

/** Old clients add this field after they have signed the request (RocketMQ MixAll.UNIQUE_MSG_QUERY_FLAG). */
const UNSIGNED_FIELD = '_UNIQUE_KEY_QUERY'

/** Limits the body that `repeatsOwnPassword` parses, because its sender is not authenticated yet. */
const PASSWORD_UPDATE_BYTES_MAX = 4_096

/** The credentials of gRPC, MQTT and AMQP sign less than this, and are repeated in many calls of a session. */
const REPEATED_CONTENT_BYTES_MAX = 64

/** No request of a client can have this content (`remoting/signature.ts`). */
const FORWARDED_CONTENT = Buffer.from('raftmq-request:forwarded;')

type Failure = readonly [kind: AuthRejection, remark: string]

/** A valid signature, and the content that it covers. */
interface Proof {
  readonly key: SigningKey
  readonly text: string
  readonly signature: string
}

/** A user name and its proof, in any protocol. */
interface Claim extends Pick<RequestFrame, 'code' | 'connection'> {
  readonly username: string
  isSignedBy(key: SigningKey, isAcl1: boolean): boolean
}

export class AccessCheck {
  readonly #deps: AccessCheckDeps
  readonly #signatures = new Signatures()
  readonly #skipsAuthentication: ReadonlySet<number>
  readonly #skipsAuthorization: ReadonlySet<number>
  /** Derived once for each version of a user. */
  readonly #keys = new WeakMap<User, SigningKey>()
  /** The last valid signature of each session. A new password has a new key, so it does not match any more. */
  readonly #lastProofs = new WeakMap<ClientSession, Proof>()
  /** Stands in for the key of an unknown user, so that the rejection takes as long as for a wrong password. */
  readonly #decoy = new SigningKey(randomBytes(32).toString('hex'))

  constructor(deps: AccessCheckDeps) {
    this.#deps = deps
    this.#skipsAuthentication = new Set(deps.options.authenticationWhitelist.map(Number))
    this.#skipsAuthorization = new Set(deps.options.authorizationWhitelist.map(Number))
  }

  /** The response to a request with missing or wrong credentials; undefined if it may proceed. */
  authenticate(call: CheckedCall): Reply | undefined {
    return this.#reject(call, this.#authenticationFailure(call), true)
  }

  /**
   * Authenticates the request and checks whether the broker would authorize it. Only a final rejection is counted and
   * logged.
   */
  precheck(call: CheckedCall, isFinal = true): Reply | undefined {
    return this.#reject(call, this.#authenticationFailure(call) ?? this.#authorizationFailure(call, isFinal), isFinal)
  }

  /**
   * Verifies the credentials of a principal from `ClusterApi`, and returns the principal that the broker authorizes.
   * @throws `BROKER_UNAUTHENTICATED`, which is counted and logged if `isFinal`.
   */
  verify({ principal, session: connection, protocolRequest }: RequestContext, isFinal: boolean): Principal {
    const { credentials } = principal
    const username = credentials?.username ?? ''
    const { code, name: request } = protocolRequest ?? { code: -1, name: 'unknown' }
    const isSignedBy = (key: SigningKey): boolean =>
      credentials !== undefined && this.#proves(credentials, key, connection)
    const failure = this.#claimFailure({ code, connection, username, isSignedBy })
    if (failure === undefined) return { username, isWhitelisted: this.#skipsAuthorization.has(code) }
    if (isFinal) this.#deps.authThrottle.record(failure[0], { request, connection }, username, failure[1])
    throw brokerError('BROKER_UNAUTHENTICATED', failure[1])
  }

  /**
   * Credentials with which the leader can `verify` that this node knows the current password of a user whose request
   * it has authenticated. They are much smaller than the signed content of a send.
   */
  proofOf(username: string): SignedCredentials {
    const user = this.#deps.users.get(username)
    const key = (user && this.#keyOf(user)) ?? this.#deps.plainAcl?.current.account(username)?.key
    return { username, content: FORWARDED_CONTENT, signature: key?.sign('', [FORWARDED_CONTENT]) ?? '' }
  }

  #proves({ content, signature }: SignedCredentials, key: SigningKey, session: ClientSession): boolean {
    const text = content.length <= REPEATED_CONTENT_BYTES_MAX ? content.toString('latin1') : undefined
    const last = this.#lastProofs.get(session)
    if (last?.key === key && last.text === text && last.signature === signature) return true
    if (!isSameSecret(key.sign('', [content]), signature)) return false
    if (text !== undefined) this.#lastProofs.set(session, { key, text, signature })
    return true
  }

  #reject(call: CheckedCall, failure: Failure | undefined, isFinal: boolean): Reply | undefined {
    if (failure === undefined) return undefined
    const [kind, remark] = failure
    if (isFinal) {
      this.#deps.authThrottle.record(
        kind,
        { request: requestCodeName(call.code), connection: call.connection },
        usernameOf(call),
        remark,
      )
    }
    return accessDenied(call.code, remark)
  }

  #authenticationFailure(call: CheckedCall): Failure | undefined {
    const { body, code, connection, signedCode = code } = call
    const username = usernameOf(call)
    const isSignedBy = (key: SigningKey, isAcl1: boolean): boolean => {
      if (call.signedWith === key.reveal()) return true
      const signature = call.fields.get(AccessField.signature) ?? ''
      const covers = (fields: Readonly<Record<string, string>>): boolean =>
        this.#signatures.isSignedBy(key, { code: signedCode, fields, body }, signature)
      const fields = call.fields.toRecord()
      if (covers(fields)) {
        connection.expectSecret?.(username, key.reveal())
        return true
      }
      if (!isAcl1 && repeatsOwnPassword(call, key)) return true
      if ((!isAcl1 && call.version > Version.V4_9_3) || !Object.hasOwn(fields, UNSIGNED_FIELD)) return false
      return covers(Object.fromEntries(Object.entries(fields).filter(([name]) => name !== UNSIGNED_FIELD)))
    }
    return this.#claimFailure({ code, connection, username, isSignedBy })
  }

  #claimFailure(claim: Claim): Failure | undefined {
    return this.#checkAccount(claim) ?? this.#checkUser(claim)
  }

  #checkUser(claim: Claim): Failure | undefined {
    const { options, users } = this.#deps
    const { code, username } = claim
    if (!options.authenticationEnabled || this.#skipsAuthentication.has(code)) return undefined
    if (username === '') return ['failed', 'username cannot be null.']
    const user = users.get(username)
    const failure = this.#verify(claim, user && this.#keyOf(user), false)
    return failure ?? (user?.userStatus === 'disable' ? ['failed', `User:${username} is disabled.`] : undefined)
  }

  #checkAccount(claim: Claim): Failure | undefined {
    const acl = this.#deps.plainAcl?.current
    if (acl === undefined) return undefined
    const { username, connection } = claim
    if (acl.isAllowlisted(username, connection)) {
      connection.authenticated?.()
      return undefined
    }
    if (username === '') return ['failed', 'No accessKey is configured']
    return this.#verify(claim, acl.account(username)?.key, true)
  }

  /** `key` is undefined for an unknown user. */
  #verify(claim: Claim, key: SigningKey | undefined, isAcl1: boolean): Failure | undefined {
    const isValid = (): boolean => claim.isSignedBy(key ?? this.#decoy, isAcl1) && key !== undefined
    const outcome = this.#deps.authThrottle.verify(claim, claim.username, isValid)
    if (outcome === 'ok') claim.connection.authenticated?.(claim.username)
    return outcome === 'ok' ? undefined : [outcome, outcome === 'failed' ? WRONG_SIGNATURE : THROTTLED]
  }

  #authorizationFailure(call: CheckedCall, isFinal: boolean): Failure | undefined {
    const { code, connection: session } = call
    const principal = { username: usernameOf(call), isWhitelisted: this.#skipsAuthorization.has(code) }
    try {
      const denial = bindingOf(code)?.denial(
        this.#deps.authorizer,
        { principal, session, protocolRequest: protocolRequestOf(code) },
        call,
        isFinal,
      )
      return denial === undefined ? undefined : ['denied', denial]
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      // A broker lets a malformed request pass, because it fails with its decoding error when it is executed. A name
      // server's request is denied, because this is the only check that it gets.
      return call.signedCode === undefined ? undefined : ['denied', 'parse authorization context error.']
    }
  }

  #keyOf(user: User): SigningKey {
    return this.#keys.getOrInsertComputed(user, () => new SigningKey(user.password))
  }
}

/**
 * Whether a user sets its own password to the current one. `mqadmin updateUser -c` repeats a password change on every
 * member of a group, and signs each request with the previous password, which is wrong once the first has succeeded.
 * Presenting the new password proves as much as a signature does, and is throttled like one. No valid signature
 * protects the rest of the request, so it is accepted only if it changes nothing.
 */
function repeatsOwnPassword(call: CheckedCall, key: SigningKey): boolean {
  const { code, fields, body } = call
  if (code !== RequestCode.AUTH_UPDATE_USER || body.length > PASSWORD_UPDATE_BYTES_MAX) return false
  if (fields.get('username') !== usernameOf(call)) return false
  try {
    const { password = '', username = usernameOf(call), userType, userStatus } = UserInfo.decode(body)
    if (username !== usernameOf(call) || userType !== undefined || userStatus !== undefined) return false
    return password !== '' && isSameSecret(new SigningKey(password).sign('', []), key.sign('', []))
  } catch {
    return false
  }
}

/**
 * Verifies administrative requests on behalf of name servers, which hold no users (docs/operations/name-servers.md).
 * Served on the connections that this node opens to them. `check` returns undefined until the node controls access.
 */
export function adminVerification(check: () => Pick<AccessCheck, 'precheck'> | undefined): Route<unknown> {
  return route({
    code: VERIFY_ADMIN,
    request: EmptyHeader,
    handle(_, call) {
      const access = check()
      if (access === undefined) {
        return { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: 'access control is not enabled on this node' }
      }
      const { code, signedCode, version, fields, body, remoteHost } = VerifyAdminBody.decode(call.body)
      const frame = { fields: Fields.ofRecord(Object.fromEntries(fields)), body: Buffer.from(body, 'base64') }
      return access.precheck({ code, signedCode, version, ...frame, connection: { remoteHost } }) ?? SUCCESS
    },
  })
}
