/**
 * The cluster-wide table of users, keyed by name (RocketMQ AuthenticationMetadataManager).
 *
 * Only a super user can create, change or delete a super user. Passwords are stored in plain text, because verifying a
 * RocketMQ signature requires them.
 */
import { assert } from '../../../lib/assert.ts'
import { command, commandGrowth, commandHandlers, defineCommands, unchecked } from '../common/commands.ts'
import { isBoolean, isString } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'
import { NO_GROWTH, type TableBudget, textBytes } from '../common/budgets.ts'

/** Uses RocketMQ's values (UserType, UserStatus). */
export interface User {
  readonly username: string
  readonly password: string
  readonly userType: 'Super' | 'Normal'
  readonly userStatus: 'enable' | 'disable'
}

export type UserChanges = Partial<Omit<User, 'username'>>

/** The result of a command. */
export type UserOutcome = 'done' | 'exists' | 'missing' | 'onlyBySuper'

const TABLE = 'users'

export const userCommands = defineCommands(TABLE, {
  /** Adds the user unless the name exists. `decode` checks it. */
  create: command({ user: unchecked<User>, isBySuper: isBoolean }).returns<UserOutcome>(),
  /** Replaces the given fields. */
  update: command({ username: isString, changes: unchecked<UserChanges>, isBySuper: isBoolean }).returns<UserOutcome>(),
  /** Removes the user and its ACL policies. */
  delete: command({ username: isString, isBySuper: isBoolean }).returns<UserOutcome>(),
})

export class Users extends RowTable<User> implements ReplicatedTable {
  readonly name = TABLE
  readonly clusterWide = this.share()
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(userCommands, {
      create: ({ user }) => ({ users: this.stored.growth(user.username, decode(user)) }),
      update: ({ username, changes }) => {
        const existing = this.get(username)
        return existing === undefined
          ? NO_GROWTH
          : { users: this.stored.growth(username, decode({ ...existing, ...changes })) }
      },
    }),
  }
  readonly #deleted: (username: string) => void

  /** `deleted` removes a user's rows from other tables. It runs during apply and must be deterministic. */
  constructor(deleted: (username: string) => void) {
    super(
      {
        name: 'users',
        bytes: ({ username, password }) => 64 + textBytes(username) + textBytes(password),
      },
      { decode },
    )
    this.#deleted = deleted
  }

  get size(): number {
    return this.stored.size
  }

  get(username: string): User | undefined {
    return this.stored.get(username)
  }

  has(username: string): boolean {
    return this.stored.has(username)
  }

  some(matches: (user: User) => boolean): boolean {
    for (const user of this.stored.values()) if (matches(user)) return true
    return false
  }

  /** Sorted by name. */
  all(): User[] {
    return Array.from(
      this.stored.sorted((user) => user),
      ([, user]) => decode(user),
    )
  }

  readonly apply = commandHandlers(userCommands, {
    create: ({ user, isBySuper }) => this.#create(decode(user), isBySuper),
    update: ({ username, changes, isBySuper }) => this.#update(username, changes, isBySuper),
    delete: ({ username, isBySuper }) => this.#delete(username, isBySuper),
  })

  /** Creating an identical user succeeds, because `mqadmin -c` sends the request to every node of a group. */
  #create(user: User, isBySuper: boolean): UserOutcome {
    const existing = this.get(user.username)
    // Check this first, or the outcome would reveal whether a normal user guessed a super user's password.
    if (user.userType === 'Super' && !isBySuper) return 'onlyBySuper'
    if (existing !== undefined) return isSame(existing, user) ? 'done' : 'exists'
    this.stored.set(user.username, user)
    return 'done'
  }

  #update(username: string, changes: UserChanges, isBySuper: boolean): UserOutcome {
    const existing = this.get(username)
    if (existing === undefined) return 'missing'
    const user = decode({ ...existing, ...changes })
    if ((existing.userType === 'Super' || user.userType === 'Super') && !isBySuper) return 'onlyBySuper'
    this.stored.set(username, user)
    return 'done'
  }

  #delete(username: string, isBySuper: boolean): UserOutcome {
    if (this.get(username)?.userType === 'Super' && !isBySuper) return 'onlyBySuper'
    this.stored.delete(username)
    this.#deleted(username)
    return 'done'
  }
}

function isSame(one: User, other: User): boolean {
  return one.password === other.password && one.userType === other.userType && one.userStatus === other.userStatus
}

/** The log and snapshots contain only what this table wrote, so a wrong shape is a bug. */
function decode(value: unknown): User {
  assert(typeof value === 'object' && value !== null, 'user must be an object')
  assert('username' in value && typeof value.username === 'string', 'user must have a name')
  assert('password' in value && typeof value.password === 'string', 'user must have a password')
  return {
    username: value.username,
    password: value.password,
    userType: 'userType' in value && value.userType === 'Super' ? 'Super' : 'Normal',
    userStatus: 'userStatus' in value && value.userStatus === 'disable' ? 'disable' : 'enable',
  }
}
