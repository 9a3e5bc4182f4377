/** Users of brokers that control access, and what they may do: 3001 to 3010 (RocketMQ ACL 2.0). */
import { AclInfo, AclInfoList, UserInfo, UserInfoList } from '../../remoting/bodies/auth.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { checkText } from '../core/call-options.ts'
import { clientErrors } from '../core/errors.ts'
import type { AdminConnection, Which } from './connection.ts'

export interface UserSettings {
  readonly password?: string | undefined
  readonly userType?: 'Super' | 'Normal' | undefined
  readonly userStatus?: 'enable' | 'disable' | undefined
}

/** One thing that a user may do, or may not. */
export interface Right {
  /** `Topic:orders`, `Topic:app-*`, `Group:*`, `Cluster:DefaultCluster` or `*`. */
  readonly resource: string
  readonly actions: readonly string[]
  /** Addresses and ranges; empty: from anywhere. */
  readonly sourceIps: readonly string[]
  readonly decision: 'Allow' | 'Deny'
}

/** Each broker group has users of its own: what is changed, is in all of those that are meant. */
export class Access {
  readonly #at: AdminConnection

  constructor(at: AdminConnection) {
    this.#at = at
  }

  /** As the first of the broker groups has them, sorted by name. */
  async users(which: Which = {}): Promise<readonly UserInfo[]> {
    const body = await this.#first(which, { code: RequestCode.AUTH_LIST_USER })
    return body.length === 0 ? [] : UserInfoList.decode(body)
  }

  /** Undefined: there is none. */
  async user(username: string, which: Which = {}): Promise<UserInfo | undefined> {
    checkText('username', username)
    const body = await this.#first(which, { code: RequestCode.AUTH_GET_USER, header: { username } })
    return body.length === 0 ? undefined : UserInfo.decode(body)
  }

  async createUser(username: string, settings: UserSettings, which: Which = {}): Promise<void> {
    await this.#user(RequestCode.AUTH_CREATE_USER, username, settings, which)
  }

  /** What is not named stays. */
  async updateUser(username: string, settings: UserSettings, which: Which = {}): Promise<void> {
    await this.#user(RequestCode.AUTH_UPDATE_USER, username, settings, which)
  }

  /** With all that it may do. */
  async deleteUser(username: string, which: Which = {}): Promise<void> {
    checkText('username', username)
    await this.#all(which, { code: RequestCode.AUTH_DELETE_USER, header: { username } })
  }

  /** What users may do, as the first of the broker groups has it. */
  async rights(which: Which = {}): Promise<readonly AclInfo[]> {
    const body = await this.#first(which, { code: RequestCode.AUTH_LIST_ACL })
    return body.length === 0 ? [] : AclInfoList.decode(body)
  }

  /** Errors: `CLIENT_REFUSED` (code 16) when there is no such user. */
  async rightsOf(username: string, which: Which = {}): Promise<AclInfo> {
    const subject = subjectOf(username)
    const body = await this.#first(which, { code: RequestCode.AUTH_GET_ACL, header: { subject } })
    return body.length === 0 ? { subject, policies: [] } : AclInfo.decode(body)
  }

  /** Takes the place of what was said of these resources; what was said of others stays. */
  async setRights(username: string, rights: readonly Right[], which: Which = {}): Promise<void> {
    await this.#setPolicies(username, [{ policyType: 'Custom', entries: rights }], which)
  }

  /** Without a resource: all that the user may do. */
  async deleteRights(username: string, resource: string | undefined, which: Which = {}): Promise<void> {
    const header = { subject: subjectOf(username), resource }
    await this.#all(which, { code: RequestCode.AUTH_DELETE_ACL, header })
  }

  /** Users of one broker group, those named or all, as they are, in another. Resolves with their names. */
  async copyUsers(names: readonly string[], from: string, to: string): Promise<string[]> {
    const copied = chosen(await this.users({ broker: from }), names, ({ username }) => username)
    if (copied.some(({ password = '' }) => password === '')) {
      const how = 'restart its nodes with exposeUserPasswords=true and copy as a super user'
      throw clientErrors.create('CLIENT_REFUSED', `${from} does not reveal passwords, so no user was copied: ${how}`)
    }
    const there = new Set((await this.users({ broker: to })).map(({ username }) => username))
    for (const { username = '', ...settings } of copied) {
      const code = there.has(username) ? RequestCode.AUTH_UPDATE_USER : RequestCode.AUTH_CREATE_USER
      await this.#user(code, username, settings, { broker: to })
    }
    return copied.map(({ username = '' }) => username)
  }

  /** The same with what they may do. */
  async copyRights(names: readonly string[], from: string, to: string): Promise<string[]> {
    const copied = chosen(await this.rights({ broker: from }), names, ({ subject }) => nameOf(subject))
    for (const { subject, policies } of copied) await this.#setPolicies(nameOf(subject), policies, { broker: to })
    return copied.map(({ subject }) => nameOf(subject))
  }

  async #user(code: number, username: string, settings: Partial<UserInfo>, which: Which): Promise<void> {
    checkText('username', username)
    const { password, userType, userStatus } = settings
    const body = UserInfo.encode({ username, password, userType, userStatus })
    await this.#all(which, { code, header: { username }, body })
  }

  async #setPolicies(username: string, policies: AclInfo['policies'], which: Which): Promise<void> {
    const subject = subjectOf(username)
    const body = AclInfo.encode({ subject, policies })
    await this.#all(which, { code: RequestCode.AUTH_UPDATE_ACL, header: { subject }, body })
  }

  async #first(which: Which, request: Parameters<AdminConnection['leader']>[1]): Promise<Buffer> {
    const [group] = await this.#at.brokersOf(which)
    return group === undefined ? Buffer.alloc(0) : (await this.#at.leader(group, request)).body
  }

  async #all(which: Which, request: Parameters<AdminConnection['leader']>[1]): Promise<void> {
    for (const group of await this.#at.brokersOf(which)) await this.#at.leader(group, request)
  }
}

export function nameOf(subject = ''): string {
  return subject.replace(/^User:/, '')
}

function subjectOf(username: string): string {
  checkText('username', username)
  return `User:${username}`
}

function chosen<Row>(rows: readonly Row[], names: readonly string[], of: (row: Row) => string | undefined): Row[] {
  return rows.filter((row) => names.length === 0 || names.includes(of(row) ?? ''))
}
