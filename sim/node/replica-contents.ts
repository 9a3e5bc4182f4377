/** The final messages of one replica, by position (`topic/queueId/queueOffset`). */
import { idOf } from './bodies.ts'
import type { QueueContents } from './read-queue.ts'

export class ReplicaContents {
  readonly #ids = new Map<string, string>()
  readonly #minimums = new Map<string, number>()

  /** Throws if a body differs from the one sent. */
  add(queue: string, { minimum, messages }: QueueContents): void {
    this.#minimums.set(queue, minimum)
    for (const { queueOffset, body } of messages) this.put(`${queue}/${queueOffset}`, idOf(body))
  }

  put(position: string, id: string): void {
    this.#ids.set(position, id)
  }

  get ids(): Iterable<string> {
    return this.#ids.values()
  }

  /** Minimum queueOffset of each queue. */
  get minimums(): ReadonlyMap<string, number> {
    return this.#minimums
  }

  /** Whether `id` is at this position, or retention has deleted the position. */
  containsOrExpired(position: string, id: string): boolean {
    const at = position.lastIndexOf('/')
    return (
      this.#ids.get(position) === id ||
      Number(position.slice(at + 1)) < (this.#minimums.get(position.slice(0, at)) ?? 0)
    )
  }
}
