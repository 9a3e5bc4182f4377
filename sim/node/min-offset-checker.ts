/** Checks that all nodes report the same minimum queueOffset for each queue, since it is replicated state. */
import { Violation } from '../../testkit/checkers/violation.ts'

export class MinOffsetChecker {
  readonly #known = new Map<string, number>()

  /** Throws if another node reported a different value. */
  check(id: string, minimums: ReadonlyMap<string, number>): void {
    for (const [queue, minimum] of minimums) {
      const other = this.#known.get(queue) ?? minimum
      this.#known.set(queue, other)
      if (minimum !== other) {
        throw new Violation(
          'min-offset',
          `minimum queueOffset of ${queue} is ${minimum} on ${id} but ${other} on another node`,
        )
      }
    }
  }
}
