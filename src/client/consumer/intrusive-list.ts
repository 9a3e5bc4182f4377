/**
 * Intrusive doubly linked list for short-lived members. Faster than a `Set`, for which V8 hashes each new object and
 * reallocates the table whenever it becomes empty.
 */
import { assert } from '../../lib/assert.ts'

/** Links managed by the list; undefined while the member is not in a list. */
export interface Linked<Member> {
  previous: Member | undefined
  next: Member | undefined
}

export class IntrusiveList<Member extends Linked<Member>> {
  #first: Member | undefined
  #last: Member | undefined

  get isEmpty(): boolean {
    return this.#first === undefined
  }

  /** Returns a copy, so that members can be deleted during iteration. */
  all(): Member[] {
    const members: Member[] = []
    for (let member = this.#first; member !== undefined; member = member.next) members.push(member)
    return members
  }

  add(member: Member): void {
    assert(!this.#has(member), 'member is already in the list')
    member.previous = this.#last
    if (this.#last === undefined) this.#first = member
    else this.#last.next = member
    this.#last = member
  }

  /** No-op if the member is not in the list. */
  delete(member: Member): void {
    if (!this.#has(member)) return
    const { previous, next } = member
    if (previous === undefined) this.#first = next
    else previous.next = next
    if (next === undefined) this.#last = previous
    else next.previous = previous
    member.previous = undefined
    member.next = undefined
  }

  #has(member: Member): boolean {
    return member.previous !== undefined || member === this.#first
  }
}
