/**
 * In-memory registry of connected producers by group and by client (RocketMQ ProducerManager); part of `Clients`.
 * Thousands may disconnect together, so the cost of a removal does not depend on the number of producers.
 */
import type { Member } from './member.ts'
import { SetMap } from '../../../lib/set-map.ts'

/** Called when a member joins (1) or leaves (-1) a group. */
type Account = (group: string, member: Member, sign: 1 | -1) => void

export class Producers {
  /** By group, then by connection. */
  readonly #groups = new Map<string, Map<string, Member>>()
  /** By client, then by connection and group, with the latest heartbeat last. */
  readonly #byClient = new Map<string, Map<string, Member>>()
  readonly #groupsByConnection = new SetMap()
  readonly #keyOf: (member: Member) => string
  readonly #account: Account

  /** `keyOf` returns a unique key for the member's connection. */
  constructor(keyOf: (member: Member) => string, account: Account) {
    this.#account = account
    this.#keyOf = keyOf
  }

  groups(): string[] {
    return [...this.#groups.keys()]
  }

  ofGroup(group: string): Member[] | undefined {
    const members = this.#groups.get(group)
    return members === undefined ? undefined : [...members.values()]
  }

  /** The group's member on the connection `key`. */
  get(group: string, key: string): Member | undefined {
    return this.#groups.get(group)?.get(key)
  }

  /** The members with this client id in any group, with the latest heartbeat last. */
  ofClient(clientId: string): Member[] {
    return [...(this.#byClient.get(clientId)?.values() ?? [])]
  }

  join(group: string, member: Member): void {
    const key = this.#keyOf(member)
    this.#drop(group, key)
    const members = this.#groups.getOrInsertComputed(group, () => new Map())
    members.set(key, member)
    this.#groupsByConnection.add(key, group)
    const memberships = this.#byClient.getOrInsertComputed(member.clientId, () => new Map())
    memberships.set(`${key} ${group}`, member)
    this.#account(group, member, 1)
  }

  /** Removes all members on the connection `key`. */
  connectionClosed(key: string): void {
    for (const group of this.#groupsByConnection.get(key)) this.#drop(group, key)
  }

  remove(group: string, shouldRemove: (member: Member) => boolean): void {
    for (const [key, member] of Array.from(this.#groups.get(group) ?? [])) {
      if (shouldRemove(member)) this.#drop(group, key)
    }
  }

  #drop(group: string, key: string): void {
    const members = this.#groups.get(group)
    const member = members?.get(key)
    if (members === undefined || member === undefined) return
    members.delete(key)
    this.#groupsByConnection.delete(key, group)
    if (members.size === 0) this.#groups.delete(group)
    this.#account(group, member, -1)
    const memberships = this.#byClient.get(member.clientId)
    memberships?.delete(`${key} ${group}`)
    if (memberships?.size === 0) this.#byClient.delete(member.clientId)
  }
}
