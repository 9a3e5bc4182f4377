/**
 * Keeps the credentials in the log, which are the passwords of users and the access of mirrors to their sources, from
 * parties that have proved nothing. This holds without authentication too:
 *
 * - Any member gets the whole log, so a group that anyone can join stores no credentials.
 * - A request that can reveal them needs a super user. Without authentication anyone can create one, so the request
 *   must then be signed with a secret from this node's own files.
 */
import type { ClusterSecret } from '../../../domain/cluster-secret.ts'
import { isObject } from '../../../lib/guards.ts'
import { isSameSecret } from '../../../lib/same-secret.ts'
import type { AuthThrottle } from '../../../net/auth-throttle.ts'
import { SigningKey } from '../../../net/signing-key.ts'
import type { Requester, SignedCredentials } from '../api/context.ts'
import type { Base } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import { initialUsers } from '../config/options-access.ts'
import { decodeCommand } from '../metadata/command-codec.ts'
import type { Authorizer } from './authorizer.ts'
import type { Users } from './users.ts'

export interface StoredCredentialsDeps extends Base {
  readonly users: Users
  readonly authorizer: Authorizer
  readonly authThrottle: AuthThrottle
  readonly clusterSecret?: ClusterSecret | undefined
  /** Whether another host can act as a node without proving anything. */
  readonly acceptsAnyNode?: boolean | undefined
}

/** The fields in which tables and their commands keep a password or a private key. */
const isCredential = ([name, value]: [string, unknown]): boolean =>
  typeof value === 'string' &&
  (name === 'password' || name === 'secretKey' || (name === 'key' && value.includes('PRIVATE KEY')))
const MARKS = ['password', 'secretKey', 'PRIVATE KEY']

const hasCredentials = (value: unknown): boolean =>
  Array.isArray(value)
    ? value.some(hasCredentials)
    : isObject(value) &&
      !ArrayBuffer.isView(value) &&
      Object.entries(value).some((field) => isCredential(field) || hasCredentials(field[1]))

/** Whether the command of a data entry has credentials. The log keeps it after the user or mirror is deleted. */
export const commandHasCredentials = (command: Buffer): boolean =>
  MARKS.some((mark) => command.includes(mark)) && hasCredentials(decodeCommand(command).args)

export class StoredCredentials {
  readonly #deps: StoredCredentialsDeps
  readonly #tables: (() => unknown)[] = []

  constructor(deps: StoredCredentialsDeps) {
    this.#deps = deps
  }

  /** Registers the rows of another table that may have credentials. */
  addTable(rows: () => unknown): void {
    this.#tables.push(rows)
  }

  /** Whether the tables have any. */
  get exist(): boolean {
    return this.#deps.users.size > 0 || this.#tables.some((rows) => hasCredentials(rows()))
  }

  /** Throws `BROKER_REJECTED` if `value` has credentials that this group cannot protect. */
  checkStorable(value: unknown): void {
    if (this.#deps.acceptsAnyNode !== true || !hasCredentials(value)) return
    throw brokerError(
      'BROKER_REJECTED',
      'this group stores no passwords or keys, because any host can join it and read them; restart all brokers and ' +
        'name servers with the same clusterSecretFile, and without raftPeerSecretRequired=false (docs/operations/security.md)',
    )
  }

  mayRead(requester: Requester): boolean {
    const { users, authorizer, authThrottle, options } = this.#deps
    const { principal, session: connection } = requester
    if (authorizer.verifiesUser(requester)) {
      // ACL 1.0 has no super users. There, the permissions of these operations require an admin account.
      return !options.authenticationEnabled || users.get(principal.username)?.userType === 'Super'
    }
    const { credentials } = principal
    if (credentials === undefined) return false
    return authThrottle.verify({ connection }, credentials.username, () => this.#isOfOwnFiles(credentials)) === 'ok'
  }

  /** Throws `BROKER_NO_PERMISSION` unless `mayRead`. `danger` says how the request would reveal credentials. */
  checkReadable(requester: Requester, danger: string): void {
    if (this.mayRead(requester)) return
    const remedy = this.#deps.authorizer.verifiesUser(requester)
      ? 'only a super user may do this'
      : 'without authentication you must sign with the cluster secret (RAFTMQ_ACCESS_KEY=cluster ' +
        "RAFTMQ_SECRET_KEY_FILE=SECRET_FILE), or as the initAuthenticationUser in the broker's file. If it has neither, set " +
        'clusterSecretFile on every node and restart them'
    throw brokerError('BROKER_NO_PERMISSION', `${danger}, so ${remedy}`)
  }

  #isOfOwnFiles({ username, content, signature }: SignedCredentials): boolean {
    const { clusterSecret, options } = this.#deps
    const signs = (password: string): boolean => isSameSecret(new SigningKey(password).sign('', [content]), signature)
    return (
      clusterSecret?.some(signs) === true ||
      initialUsers(options).some((user) => user.username === username && signs(user.password))
    )
  }
}
