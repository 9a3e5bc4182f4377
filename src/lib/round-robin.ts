/** A queue in which owners take turns, and the items of each owner keep their order. */
export class RoundRobin<Item> {
  /** In the order of their turns. No list is empty. */
  readonly #lists = new Map<string, { first: Link<Item>; last: Link<Item> }>()
  #size = 0

  get size(): number {
    return this.#size
  }

  push(owner: string, item: Item): void {
    const link = { item, next: undefined }
    const list = this.#lists.get(owner)
    if (list === undefined) this.#lists.set(owner, { first: link, last: link })
    else {
      list.last.next = link
      list.last = link
    }
    this.#size++
  }

  shift(): Item | undefined {
    const [turn] = this.#lists
    if (turn === undefined) return undefined
    const [owner, { first, last }] = turn
    this.#lists.delete(owner)
    if (first.next !== undefined) this.#lists.set(owner, { first: first.next, last })
    this.#size--
    return first.item
  }
}

interface Link<Item> {
  readonly item: Item
  next: Link<Item> | undefined
}
