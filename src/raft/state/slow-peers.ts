/**
 * Extends the timeouts that detect a failed peer while peers are slow rather than silent. A leader that is starved of
 * CPU misses heartbeats again and again. Replacing it does not help: its successor gets the same load, and V8 must
 * first compile the leader's code there.
 *
 * A single gap never extends a timeout, so a peer that was punctual until it failed is detected as quickly as without
 * this class. No safety rule depends on these timeouts.
 */
import type { RaftConfig } from '../protocol/config.ts'

/** The half-life of `#lateMs`, as a multiple of `electionTimeoutMaxMs`. */
const HALF_LIFE = 5
/** The gap that shows a missed heartbeat, as a multiple of `heartbeatMs`. Jitter can make it a little less than 2. */
const MISSED_GAP = 1.9

export class SlowPeers {
  readonly #config: RaftConfig
  #contactMs: number | undefined
  /** The decaying sum of the gaps in which a heartbeat was missed. */
  #lateMs = 0

  constructor(config: RaftConfig) {
    this.#config = config
  }

  /** What is added to the election timeout and to the timeout of CheckQuorum. At most `electionTimeoutMaxMs`. */
  get graceMs(): number {
    return Math.max(0, this.#lateMs - this.#config.electionTimeoutMinMs)
  }

  /** Records a message from the leader or, on a leader, from any follower. */
  contact(nowMs: number): void {
    const { heartbeatMs, electionTimeoutMinMs, electionTimeoutMaxMs } = this.#config
    const gapMs = Math.max(0, nowMs - (this.#contactMs ?? nowMs))
    this.#contactMs = nowMs
    if (this.#lateMs > 0) this.#lateMs *= 0.5 ** (gapMs / (HALF_LIFE * electionTimeoutMaxMs))
    if (gapMs < MISSED_GAP * heartbeatMs) return
    const lateMs = this.#lateMs + Math.min(gapMs, electionTimeoutMinMs)
    this.#lateMs = Math.min(lateMs, electionTimeoutMinMs + electionTimeoutMaxMs)
  }

  /** This process was paused for `gapMs`, which says nothing about its peers. */
  stalled(gapMs: number): void {
    if (this.#contactMs !== undefined) this.#contactMs += gapMs
  }
}
