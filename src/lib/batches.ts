/**
 * Combines requests that arrive together, such as those of one read from a socket, without delaying any of them: a
 * batch runs in the next microtask.
 */

const RESOLVED = Promise.resolve()

export class Batches<Item> {
  readonly #itemsMax: number
  readonly #open = new Map<string, { readonly items: Item[]; readonly done: Promise<void> }>()

  constructor(itemsMax: number) {
    this.#itemsMax = itemsMax
  }

  /**
   * Adds the item to the batch of `key`, and returns the outcome of that batch. Only the `run` of the first item is
   * called, so `key` must cover everything else that `run` depends on.
   */
  add(key: string, item: Item, run: (items: readonly Item[]) => Promise<void>): Promise<void> {
    const open = this.#open.get(key)
    if (open !== undefined) {
      if (open.items.push(item) >= this.#itemsMax) this.#open.delete(key)
      return open.done
    }
    const items = [item]
    const done = RESOLVED.then(() => {
      this.#open.delete(key)
      return run(items)
    })
    this.#open.set(key, { items, done })
    return done
  }
}
