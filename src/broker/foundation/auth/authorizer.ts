/**
 * Authorizes operations against this node's tables: by ACL 2.0 (RocketMQ UserAuthorizationHandler,
 * AclAuthorizationHandler) and by ACL 1.0 (`plain-acl.ts`). If both are enabled, both must allow the operation.
 */
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import {
  type StoredMessage,
  decodeRecord,
  recordProperties,
  recordTopic,
  splitRecords,
} from '../../../message/record.ts'
import { isSendForbidden, isRetryTopic } from '../../../message/topic-name.ts'
import type { AuthThrottle } from '../../../net/auth-throttle.ts'
import type { RequestContext, Requester } from '../api/context.ts'
import { wired } from '../api/feature.ts'
import type { Operation } from '../api/operation.ts'
import { onGroup, type Permission, shownName } from '../api/permissions.ts'
import type { Base } from '../base/base.ts'
import { brokerError, busy } from '../common/errors.ts'
import { isObject } from '../../../lib/guards.ts'
import { type AccessLease, EXPIRED_LEASE } from './access-lease.ts'
import type { Acls, Policy } from './acls.ts'
import type { Users } from './users.ts'
import { AclPolicy } from './acl-policy.ts'
import type { PlainAcl } from './plain-acl.ts'
import { parseResource, type Resource } from '../../../domain/acl-resource.ts'
import { forMessage, forSharedTopic, mayReachOthers, needsMessageCheck } from './contained-topics.ts'

export interface AuthorizerDeps extends Base {
  readonly users: Users
  readonly acls: Acls
  /** Present with `aclEnable=true`. */
  readonly plainAcl?: { readonly current: PlainAcl } | undefined
  readonly accessLease?: AccessLease
  readonly authThrottle: AuthThrottle
}

const ANONYMOUS = 'Authorization failed. Please verify your access rights and try again.'

/** What a user without an ACL may do with authentication alone: everything but change the cluster. */
const WITHOUT_ACL: readonly Policy[] = [
  {
    policyType: 'Custom',
    entries: [
      { resource: 'Topic:*', actions: ['All'], sourceIps: [], decision: 'Allow' },
      { resource: 'Group:*', actions: ['All'], sourceIps: [], decision: 'Allow' },
      { resource: 'Cluster:*', actions: ['Get', 'List'], sourceIps: [], decision: 'Allow' },
    ],
  },
]

/** Without a lease, an operator must still be able to inspect and recover the cluster. */
const needsLease = ({ type, actions }: Permission): boolean => type !== 'Cluster' && !actions.includes('Get')

const changesRetryTopic = ({ retryTopic, actions }: Permission): boolean =>
  retryTopic !== undefined && actions.every((action) => action === 'Create' || action === 'Delete')

type Requirement<Request> = (request: Request, clusterName: string) => readonly Permission[]

type DenialListener = (operation: Operation, requester: Requester, request: unknown) => void

export class Authorizer {
  /** The existing groups whose retries a topic may hold. */
  retryReaders: (topic: string) => readonly string[] = () => []
  readonly #deps: AuthorizerDeps
  /** Compiled once for each version of a user's policies. */
  readonly #policies = new WeakMap<readonly Policy[], AclPolicy>()
  /** By the name of the operation. */
  readonly #requirements = new Map<string, Requirement<never>[]>()
  #onDenied: DenialListener = () => {}

  constructor(deps: AuthorizerDeps) {
    this.#deps = deps
  }

  /** False if no check can fail. */
  get isEnforced(): boolean {
    const { options, plainAcl } = this.#deps
    return options.authorizationEnabled || options.authenticationEnabled || plainAcl !== undefined
  }

  /** Makes an operation need further permissions, for those that depend on the tables and not only on the request. */
  addRequirement<Request, Result>(operation: Operation<Request, Result>, requirement: Requirement<Request>): void {
    this.#requirements.set(operation.name, [...(this.#requirements.get(operation.name) ?? []), requirement])
  }

  /** Calls `listener` for each request that `check` or `denial` denies. */
  onDenied(listener: DenialListener): void {
    this.#onDenied = listener
  }

  /** Whether a gateway has checked the signature of the request. */
  verifiesUser({ protocolRequest }: Requester): boolean {
    const { options, plainAcl } = this.#deps
    const isSkipped = (code: string | number): boolean => Number(code) === protocolRequest?.code
    return plainAcl !== undefined || (options.authenticationEnabled && !options.authenticationWhitelist.some(isSkipped))
  }

  /** Marks a user name that no gateway has verified, so that a client cannot choose who is charged for its request. */
  identify(context: RequestContext): RequestContext {
    const { principal, session, deadlineMs, protocolRequest, isOneway } = context
    if (principal.username === '' || this.verifiesUser(context)) return context
    return { principal: { isUnverified: true, ...principal }, session, deadlineMs, protocolRequest, isOneway }
  }

  /** Throws `BROKER_NO_PERMISSION`, and counts the denial, unless the operation is allowed. */
  check<Request, Result>(operation: Operation<Request, Result>, requester: Requester, request: Request): void {
    if (!this.isEnforced || operation.isInternal === true) return
    const isExpired = this.#deps.accessLease?.isExpired === true
    if (isExpired && (operation.records !== undefined || this.#required(operation, request).some(needsLease))) {
      throw busy(EXPIRED_LEASE)
    }
    const denial = this.#denial(operation, requester, () => this.#required(operation, request))
    if (denial !== undefined) this.#onDenied(operation, requester, request)
    this.#enforce(operation, requester, denial)
  }

  /**
   * Why the operation is denied; undefined if it is allowed. `request` is called only if the decision depends on the
   * request, and this method throws if the request exceeds its bounds. `isFinal` is false if the caller will check a
   * denied request again, so that the `onDenied` listener is not called twice.
   */
  denial<Request, Result>(
    operation: Operation<Request, Result>,
    requester: Requester,
    request: () => Request,
    isFinal = true,
  ): string | undefined {
    let decoded: Request | undefined
    const denial = this.#denial(operation, requester, () => {
      decoded = request()
      const oversized = operation.boundsError(decoded)
      if (oversized !== undefined) throw oversized
      return this.#required(operation, decoded)
    })
    if (isFinal && denial !== undefined && decoded !== undefined) this.#onDenied(operation, requester, decoded)
    return denial
  }

  #required<Request, Result>(operation: Operation<Request, Result>, request: Request): readonly Permission[] {
    const { permissions, anyUser, checkedByHandler } = operation
    const name = this.#deps.options.brokerClusterName
    const required = permissions(request, name)
    if (required.length > 0 || anyUser !== undefined || checkedByHandler !== undefined) {
      const added = this.#requirements.get(operation.name)
      return added === undefined ? required : [...required, ...added.flatMap((one) => one(wired(request), name))]
    }
    // A request that lists no permission requires `All` on the cluster, so that leaving out a field or sending an empty
    // list cannot lift a check.
    return [{ type: 'Cluster', name, actions: ['All'] }]
  }

  /** Whether the requester has `permissions`. Unlike a check, it neither throws nor counts a denial. */
  allows(operation: Operation, requester: Requester, permissions: readonly Permission[]): boolean {
    return this.#denial(operation, requester, () => permissions) === undefined
  }

  /**
   * Checks an operation that names a message by its offset against the topic of that message. RocketMQ trusts the topic
   * in the request, which lets any user read every message and end the transactions of others.
   */
  checkMessage(
    operation: Operation,
    requester: Requester,
    record: Buffer,
    required: (message: StoredMessage) => readonly Permission[],
  ): void {
    if (this.#deps.accessLease?.isExpired === true) throw busy(EXPIRED_LEASE)
    this.#enforce(
      operation,
      requester,
      this.#denial(operation, requester, () => {
        const message = decodeRecord(record, 0)
        return this.#withOrigin(requester, message, required(message))
      }),
    )
  }

  /** Like `checkMessage`, but it neither throws nor counts a denial. */
  allowsMessage(
    operation: Operation,
    requester: Requester,
    message: StoredMessage,
    required: readonly Permission[],
  ): boolean {
    return this.#denial(operation, requester, () => this.#withOrigin(requester, message, required)) === undefined
  }

  /**
   * If the request reads a topic that holds the messages of other topics, such as a retry topic: the permission with
   * which it does so. The result of the request must then pass `checkResult`.
   */
  containerOf(operation: Operation, request: unknown): Permission | undefined {
    if (operation.records === undefined || !this.isEnforced || !isObject(request)) return undefined
    const { topic } = request
    if (typeof topic !== 'string' || !needsMessageCheck(topic)) return undefined
    return { type: 'Topic', name: topic, actions: this.#required(operation, request)[0]?.actions ?? ['Sub'] }
  }

  /**
   * Throws `BROKER_NO_PERMISSION` if the result has a message that the requester may not read. The whole read fails,
   * because silently leaving the message out would make the consumer group skip it.
   */
  checkResult<Result>(
    operation: Operation<unknown, Result>,
    requester: Requester,
    container: Permission,
    result: Result,
  ): void {
    const required = (): Permission[] => {
      let known: Resource[] | undefined
      const restricted = (): Resource[] => (known ??= this.restrictedTopics(requester.principal.username))
      return (operation.records?.(result) ?? [])
        .flatMap((slice) => splitRecords(slice))
        .map((record) => ({ topic: recordTopic(record, 0), properties: recordProperties(record, 0) }))
        .flatMap((message) => forMessage(message, container.actions, restricted, container.name))
    }
    this.#enforce(operation, requester, this.#denial(operation, requester, required))
  }

  #withOrigin({ principal }: Requester, message: StoredMessage, required: readonly Permission[]): Permission[] {
    const restricted = (): Resource[] => this.restrictedTopics(principal.username)
    return [...required, ...forMessage(message, required[0]?.actions ?? ['Get'], restricted)]
  }

  /** Like `check`, for a part of a request that is authorized on its own. */
  require(operation: Operation, requester: Requester, permissions: readonly Permission[]): void {
    this.#enforce(
      operation,
      requester,
      this.#denial(operation, requester, () => permissions),
    )
  }

  /**
   * The user whose namespace applies (`scoped-name.ts`). Empty without access control, where a user name proves
   * nothing.
   */
  scopeOf({ principal }: Pick<Requester, 'principal'>): string {
    return this.isEnforced ? principal.username : ''
  }

  /** Whether access control is on, and `username` can make requests. */
  isActive(username: string): boolean {
    const { users, plainAcl } = this.#deps
    const isKnown = users.get(username)?.userStatus === 'enable' || plainAcl?.current.account(username) !== undefined
    return this.isEnforced && isKnown
  }

  /** The topics with a rule that may deny `username` what a broader rule allows. */
  restrictedTopics(username: string): Resource[] {
    const { acls, plainAcl } = this.#deps
    const denied = (acls.get(username) ?? []).flatMap(({ entries }) =>
      entries.filter(({ decision }) => decision === 'Deny'),
    )
    const listed = [...(plainAcl?.current.account(username)?.permissions.keys() ?? [])]
    return [
      ...denied.flatMap(({ resource }) => parseResource(resource) ?? []).filter(({ type }) => type === 'Topic'),
      ...listed.map((name) => ({ type: 'Topic', name, pattern: 'literal' }) as const),
    ]
  }

  #enforce(operation: Operation, { principal, session, protocolRequest }: Requester, denial: string | undefined): void {
    if (denial === undefined) return
    this.#deps.authThrottle.record(
      'denied',
      { request: protocolRequest?.name ?? operation.name, connection: session },
      principal.username,
      denial,
    )
    throw brokerError('BROKER_NO_PERMISSION', denial)
  }

  #denial(operation: Operation, requester: Requester, named: () => readonly Permission[]): string | undefined {
    if (!this.isEnforced) return undefined
    const required = (): readonly Permission[] => {
      let permissions = named()
      // `%RETRY%a_b` is the retry topic of group `a_b`, and also holds the POP retries of group `a` for topic `b`.
      if (permissions.some(changesRetryTopic)) {
        permissions = permissions.flatMap((one) => {
          const readers = changesRetryTopic(one) ? this.retryReaders(one.retryTopic ?? '') : []
          return [one, ...readers.flatMap((group) => onGroup(group, ...one.actions))]
        })
      }
      if (!permissions.some(mayReachOthers)) return permissions
      const restricted = this.restrictedTopics(requester.principal.username)
      // A request can name a topic thousands of times.
      const distinct = new Map(permissions.map((one) => [`${one.type} ${one.actions.join()} ${one.name}`, one]))
      return [...permissions, ...[...distinct.values()].flatMap((one) => forSharedTopic(one, () => restricted))]
    }
    return (
      this.#deps.plainAcl?.current.denial(operation, requester, required) ?? this.#policyDenial(requester, required)
    )
  }

  #policyDenial({ principal, session }: Requester, required: () => readonly Permission[]): string | undefined {
    const { users, acls, options } = this.#deps
    const { username, isWhitelisted } = principal
    const user = users.get(username)
    if (isWhitelisted === true || user?.userType === 'Super') return undefined
    // With authentication alone, only a request that is exempt from it has no user.
    if (!options.authorizationEnabled && (!options.authenticationEnabled || user === undefined)) return undefined
    const permissions = required()
    if (permissions.length === 0) return undefined
    if (user === undefined) return username === '' ? ANONYMOUS : `User:${username} not found.`
    const policies = acls.get(username) ?? (options.authorizationEnabled ? undefined : WITHOUT_ACL)
    const policy = policies === undefined ? undefined : this.#compiled(policies)
    for (const permission of permissions) {
      const decision = policy?.decide(permission, session.remoteHost) ?? 'undecided'
      if (decision === 'Allow') continue
      const why = decision === 'Deny' ? 'the decision is deny.' : 'no matched policies.'
      const { type, isPrefix } = permission
      const name = shownName(permission)
      const resource = isPrefix === true ? `any ${type}:${name}*` : `${type}:${name}`
      return `User:${username} has no permission to access ${resource} from ${session.remoteHost}, ${why}`
    }
    return undefined
  }

  #compiled(policies: readonly Policy[]): AclPolicy {
    return this.#policies.getOrInsertComputed(policies, () => new AclPolicy(policies))
  }
}

/** The topic that the producer sent a message to. Delayed, half and retried messages are stored under another one. */
export function originalTopic(message: StoredMessage): string {
  const { topic } = message
  return isSendForbidden(topic) ? (realDestination(message)?.topic ?? topic) : consumedTopic(message)
}

/** Uses the property, because the name of a retry topic is ambiguous: `%RETRY%a_b` may belong to group `a` or `a_b`. */
export function consumedTopic({ topic, properties }: StoredMessage): string {
  return isRetryTopic(topic) ? (findProperty(properties, PropertyName.RETRY_TOPIC) ?? topic) : topic
}
