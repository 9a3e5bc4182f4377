/**
 * Who is there, in the order in which they came: a `Set` for members that each come and go once, mostly within a microsecond.
 * V8's own draws a hash for every new object, and makes a new table whenever its last member has left.
 */
import { assert } from '../../lib/assert.ts'

/** A member's neighbours. They are the roster's to set, and undefined while it is on none. */
export interface Linked<Member> {
  before: Member | undefined
  behind: Member | undefined
}

export class Roster<Member extends Linked<Member>> {
  #first: Member | undefined
  #last: Member | undefined

  get isEmpty(): boolean {
    return this.#first === undefined
  }

  /** A copy: members may leave while it is gone through. */
  all(): Member[] {
    const members: Member[] = []
    for (let member = this.#first; member !== undefined; member = member.behind) members.push(member)
    return members
  }

  add(member: Member): void {
    assert(!this.#has(member), 'a member comes once')
    member.before = this.#last
    if (this.#last === undefined) this.#first = member
    else this.#last.behind = member
    this.#last = member
  }

  /** Does nothing for one that has left already. */
  delete(member: Member): void {
    if (!this.#has(member)) return
    const { before, behind } = member
    if (before === undefined) this.#first = behind
    else before.behind = behind
    if (behind === undefined) this.#last = before
    else behind.before = before
    member.before = member.behind = undefined
  }

  #has(member: Member): boolean {
    return member.before !== undefined || member === this.#first
  }
}
