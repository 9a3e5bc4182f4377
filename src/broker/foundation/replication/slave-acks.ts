/**
 * On a SYNC_MASTER, delays the response to a send until slaves have replicated it (RocketMQ CommitLog.handleHA and
 * GroupTransferService; `isSlaveOK` as in 4.9). The message is stored and delivered in any case. The result only
 * describes its replication:
 * - `replicated`: enough slaves have stored it, according to the group's flush mode.
 * - `unavailable`: too few slaves are connected and in sync, or one disconnected during the wait.
 * - `timeout`: the slaves did not acknowledge it in time.
 */
import type { Clock, Timer } from '../../../lib/clock.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'

export type SlaveAckResult = 'replicated' | 'unavailable' | 'timeout'

export interface SlaveAcksDeps {
  readonly replica: { status(): Pick<ReplicaStatus, 'members' | 'progress'> }
  /** The size of log entries `first` to `last`. */
  readonly byteLength: (first: number, last: number) => number
  readonly clock: Clock
  readonly options: {
    /** The number of slaves that must store a send. At least 1. */
    readonly needed: number
    readonly timeoutMs: number
    /** A slave that lags by more than this is not waited for. */
    readonly maxGapBytes: number
    /** A slave with no contact for longer than this counts as disconnected. */
    readonly contactTimeoutMs: number
  }
}

interface Slave {
  /** The highest index that the slave has stored. */
  readonly match: number
  readonly isConnected: boolean
}

interface Waiter {
  readonly index: number
  readonly deadlineMs: number
  readonly done: (result: SlaveAckResult) => void
}

const SWEEP_PERIOD_MS = 50

export class SlaveAcks {
  readonly #deps: SlaveAcksDeps
  readonly #sweep: Timer
  #slaves: readonly Slave[] = []
  /** In deadline order, which is approximately index order. */
  #waiters: Waiter[] = []

  constructor(deps: SlaveAcksDeps) {
    this.#deps = deps
    this.#sweep = deps.clock.every(SWEEP_PERIOD_MS, () => this.update())
  }

  /** Calls `done` with the replication result for entry `index`, which the master has applied. */
  confirm(index: number, done: (result: SlaveAckResult) => void): void {
    const { clock, options } = this.#deps
    if (index <= this.#replicatedIndex) return done('replicated')
    if (this.#count((slave) => this.#isInSync(slave, index)) < options.needed) return done('unavailable')
    this.#waiters.push({ index, deadlineMs: clock.monotonicMs() + options.timeoutMs, done })
  }

  /** Re-evaluates the waiters. Called periodically, and when slaves advance, connect or disconnect. */
  update(): void {
    const { replica, clock, options } = this.#deps
    const { members, progress } = replica.status()
    this.#slaves = members.learners.map((id) => {
      const { match = 0, isDisconnected = true, lastContactMs = Infinity } = progress[id] ?? {}
      // The state of a slave that has not responded in this term is unknown.
      return { match, isConnected: match > 0 && !isDisconnected && lastContactMs <= options.contactTimeoutMs }
    })
    const replicatedIndex = this.#replicatedIndex
    const hasEnoughSlaves = this.#count(({ isConnected }) => isConnected) >= options.needed
    const nowMs = clock.monotonicMs()
    this.#settle(({ index, deadlineMs }) => {
      if (index <= replicatedIndex) return 'replicated'
      if (!hasEnoughSlaves) return 'unavailable'
      return deadlineMs <= nowMs ? 'timeout' : undefined
    })
  }

  close(): void {
    this.#sweep.cancel()
    this.#settle(() => 'unavailable')
  }

  /** Completes waiters in order, stopping at the first that must keep waiting. */
  #settle(resultOf: (waiter: Waiter) => SlaveAckResult | undefined): void {
    const results: SlaveAckResult[] = []
    for (const waiter of this.#waiters) {
      const result = resultOf(waiter)
      if (result === undefined) break
      results.push(result)
    }
    const completed = this.#waiters.slice(0, results.length)
    if (completed.length === 0) return
    this.#waiters = this.#waiters.slice(results.length)
    for (const [at, { done }] of completed.entries()) done(results[at] ?? 'unavailable')
  }

  /** The highest index that enough slaves have stored. */
  get #replicatedIndex(): number {
    const matches = this.#slaves.map(({ match }) => match).sort((a, b) => b - a)
    return matches[this.#deps.options.needed - 1] ?? 0
  }

  #isInSync({ match, isConnected }: Slave, index: number): boolean {
    const { byteLength, options } = this.#deps
    return isConnected && (match >= index || byteLength(match + 1, index) < options.maxGapBytes)
  }

  #count(counts: (slave: Slave) => boolean): number {
    return this.#slaves.filter(counts).length
  }
}
