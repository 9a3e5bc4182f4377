/** Client operations on replicas: proposals and ReadIndex requests. */
import type { Index, NodeId } from '../../src/raft/protocol/types.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Process } from './machine.ts'

export interface RequestsDeps {
  readonly processOf: (id: NodeId) => Process | undefined
  /** The highest commit index that any replica has reported. */
  readonly highestCommit: () => Index
  readonly fail: (error: unknown) => void
}

export class Requests {
  readonly #deps: RequestsDeps
  #proposed = 0

  constructor(deps: RequestsDeps) {
    this.#deps = deps
  }

  /** Returns whether the node accepted the proposal. */
  propose(id: NodeId): boolean {
    const running = this.#deps.processOf(id)
    let accepted = false
    running?.clock.input(() => {
      accepted = running.replica.propose(++this.#proposed) !== undefined
      // Under async flush, some entries are flushed on request and the others on the disks' own schedule.
      if (this.#proposed % 3 === 0) running.replica.expedite()
      if (this.#proposed % 7 === 0) running.replica.setAwaited(this.#proposed % 2 === 0)
    })
    return accepted
  }

  /** Checks that a read observes everything committed before it was issued. */
  readIndex(id: NodeId): void {
    const { processOf, highestCommit, fail } = this.#deps
    const running = processOf(id)
    running?.clock.input(() => {
      const minIndex = highestCommit()
      running.replica.readIndex().then(
        (index) => {
          if (index < minIndex) {
            fail(new Violation('read', `${id} returned read index ${index}, but ${minIndex} was already committed`))
          }
        },
        () => {},
      )
    })
  }
}
