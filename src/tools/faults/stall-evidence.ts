/** Decides from the responses of a node under load whether its disk has stalled. The node itself goes on responding. */
import type { NodeStatus } from '../../net/status/node-status.ts'

/** Longer than an ordinary fsync, and than the default of `maxUnflushedMs`. */
const MIN_STALL_MS = 2_000

export class StallEvidence {
  readonly #limitMs: number
  /** Since when the node has reported the same flushed offset while it had more to flush. */
  #waiting: { readonly flushedOffset: number; readonly sinceMs: number } | undefined
  #isStalled = false

  constructor(maxUnflushedMs = 0) {
    this.#limitMs = Math.max(MIN_STALL_MS, 2 * maxUnflushedMs)
  }

  /**
   * Takes the response to a request at `askedMs`, and for how long the group has acknowledged nothing. Once true, the
   * result stays so, because a node that has handed over may have nothing left to write.
   */
  update(status: NodeStatus, askedMs: number, unacknowledgedMs: number): boolean {
    // A stock broker reports too rarely, but it acknowledges nothing without its disk.
    this.#isStalled ||= status.isStock
      ? unacknowledgedMs >= MIN_STALL_MS
      : saysSo(status) || this.#flushesNothing(status, askedMs)
    return this.#isStalled
  }

  /**
   * Whether the node has had data to flush for too long without flushing any. A node that lacks CPU time does not judge
   * its disk, so its own report of a stall may never come.
   */
  #flushesNothing({ flushedOffset, endOffset }: NodeStatus, askedMs: number): boolean {
    if (this.#waiting?.flushedOffset === flushedOffset) return askedMs - this.#waiting.sinceMs >= this.#limitMs
    this.#waiting = endOffset > flushedOffset ? { flushedOffset, sinceMs: askedMs } : undefined
    return false
  }
}

const saysSo = ({ unfitMembers, nodeId }: NodeStatus): boolean =>
  unfitMembers.some(({ member, cause }) => member === nodeId && cause === 'disk-slow')
