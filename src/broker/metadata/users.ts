/**
 * Who may connect where access is controlled: a replicated table (RocketMQ AuthenticationMetadataManager). Row: the user's
 * name.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `create` | user, by a super user? | adds the user unless the name is there |
 * | `update` | name, changes, by a super user? | replaces what the changes name |
 * | `delete` | name, by a super user? | removes the user, and in the same entry what it may do |
 *
 * What is done to a super user, or makes one, is done by a super user alone. Passwords are there as they are: a signature can
 * be checked with nothing less.
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { TableRows, unknownOperation } from './table-rows.ts'

/** In RocketMQ's words (UserType, UserStatus). */
export interface User {
  readonly username: string
  readonly password: string
  readonly userType: 'Super' | 'Normal'
  readonly userStatus: 'enable' | 'disable'
}

export type UserChanges = Partial<Omit<User, 'username'>>

/** What became of a command. */
export type UserOutcome = 'done' | 'exists' | 'missing' | 'onlyBySuper'

const TABLE = 'users'

export class Users implements ReplicatedTable {
  readonly name = TABLE
  readonly #rows = new TableRows<User>()
  readonly #deleted: (username: string) => void

  /** `deleted` removes what other tables hold of a user, within the entry that deletes it: deterministic. */
  constructor(deleted: (username: string) => void) {
    this.#deleted = deleted
  }

  get(username: string): User | undefined {
    return this.#rows.get(username)
  }

  has(username: string): boolean {
    return this.#rows.has(username)
  }

  /** Sorted by name. */
  all(): User[] {
    return Array.from(
      this.#rows.sorted((user) => user),
      ([, user]) => decode(user),
    )
  }

  apply(op: string, args: readonly unknown[]): UserOutcome {
    switch (op) {
      case 'create':
        return this.#create(decode(args[0]), args[1] === true)
      case 'update':
        return this.#update(nameOf(args[0]), args[1], args[2] === true)
      case 'delete':
        return this.#delete(nameOf(args[0]), args[1] === true)
      default:
        return unknownOperation(TABLE, op)
    }
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges((row) => row)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted((row) => row)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, decode)
  }

  /** `mqadmin -c` tells each node of a group: the same user again is no other one. */
  #create(user: User, isBySuper: boolean): UserOutcome {
    const known = this.get(user.username)
    // First: otherwise the outcome would tell a normal user whether it guessed a super user's password.
    if (user.userType === 'Super' && !isBySuper) return 'onlyBySuper'
    if (known !== undefined) return isSame(known, user) ? 'done' : 'exists'
    this.#rows.set(user.username, user)
    return 'done'
  }

  #update(username: string, changes: unknown, isBySuper: boolean): UserOutcome {
    const known = this.get(username)
    if (known === undefined) return 'missing'
    const user = decode({ ...known, ...(typeof changes === 'object' && changes) })
    if ((known.userType === 'Super' || user.userType === 'Super') && !isBySuper) return 'onlyBySuper'
    this.#rows.set(username, user)
    return 'done'
  }

  #delete(username: string, isBySuper: boolean): UserOutcome {
    if (this.get(username)?.userType === 'Super' && !isBySuper) return 'onlyBySuper'
    this.#rows.delete(username)
    this.#deleted(username)
    return 'done'
  }
}

export const userCommands = {
  create: (user: User, isBySuper: boolean): Command => ({ table: TABLE, op: 'create', args: [user, isBySuper] }),
  update: (username: string, changes: UserChanges, isBySuper: boolean): Command => ({
    table: TABLE,
    op: 'update',
    args: [username, changes, isBySuper],
  }),
  delete: (username: string, isBySuper: boolean): Command => ({
    table: TABLE,
    op: 'delete',
    args: [username, isBySuper],
  }),
}

function isSame(one: User, other: User): boolean {
  return one.password === other.password && one.userType === other.userType && one.userStatus === other.userStatus
}

function nameOf(value: unknown): string {
  assert(typeof value === 'string', 'a command names its user')
  return value
}

/** Log and snapshot hold what this table wrote: a wrong shape is our bug. */
function decode(value: unknown): User {
  assert(typeof value === 'object' && value !== null, 'a user is an object')
  assert('username' in value && typeof value.username === 'string', 'a user has a name')
  assert('password' in value && typeof value.password === 'string', 'a user has a password')
  return {
    username: value.username,
    password: value.password,
    userType: 'userType' in value && value.userType === 'Super' ? 'Super' : 'Normal',
    userStatus: 'userStatus' in value && value.userStatus === 'disable' ? 'disable' : 'enable',
  }
}
