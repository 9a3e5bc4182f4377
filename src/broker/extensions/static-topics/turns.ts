/**
 * The queues that wait to be moved, by target group. They are taken round-robin by owner (user), so that an owner with
 * many queues does not delay the others.
 */

export class MoveTurns {
  /** By target and then by owner, with the next owner first. No collection is empty. */
  readonly #waiting = new Map<string, Map<string, Set<string>>>()

  add(target: string, owner: string, key: string): void {
    const byOwner = this.#waiting.getOrInsertComputed(target, () => new Map())
    byOwner.getOrInsertComputed(owner, () => new Set()).add(key)
  }

  /** Removes and returns the queue whose turn it is. */
  take(target: string): string | undefined {
    const byOwner = this.#waiting.get(target)
    const [[owner, keys] = []] = byOwner ?? []
    const [key] = keys ?? []
    if (byOwner === undefined || owner === undefined || keys === undefined || key === undefined) return undefined
    keys.delete(key)
    byOwner.delete(owner)
    if (keys.size > 0) byOwner.set(owner, keys)
    if (byOwner.size === 0) this.#waiting.delete(target)
    return key
  }

  targets(): Iterable<string> {
    return this.#waiting.keys()
  }
}
