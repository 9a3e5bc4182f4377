/** Where queues begin, as each node says it: that is decided by the group, and is the same on all of them. */
import { Violation } from '../../testkit/checkers/violation.ts'

export class Minimums {
  readonly #known = new Map<string, number>()

  /** Throws where another node said something else. */
  found(id: string, minimums: ReadonlyMap<string, number>): void {
    for (const [queue, minimum] of minimums) {
      const other = this.#known.get(queue) ?? minimum
      this.#known.set(queue, other)
      if (minimum !== other) {
        throw new Violation('minimum', `${queue} begins at ${minimum} on ${id}, elsewhere at ${other}`)
      }
    }
  }
}
