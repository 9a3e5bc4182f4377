/** A leadership transfer in progress. The target is sent TimeoutNow once its log has caught up (thesis §3.10). */
import type { Progress } from '../replication/progress.ts'
import type { Index, NodeId } from '../protocol/types.ts'

export class Transfer {
  readonly to: NodeId
  readonly #deadlineMs: number
  #isAsked = false

  constructor(to: NodeId, deadlineMs: number) {
    this.to = to
    this.#deadlineMs = deadlineMs
  }

  isOver(nowMs: number): boolean {
    return nowMs >= this.#deadlineMs
  }

  /** Returns true once, when the target has caught up to `lastIndex`. */
  asks(progress: Progress, lastIndex: Index): boolean {
    if (this.#isAsked || progress.match !== lastIndex) return false
    this.#isAsked = true
    return true
  }
}
