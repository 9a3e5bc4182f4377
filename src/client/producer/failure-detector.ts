/**
 * Detects a leader that stops storing messages without closing its connection (frozen, partitioned or without quorum).
 * Waiting for attempts to time out would take seconds longer than the election.
 */
import { Alarm } from '../../lib/alarm.ts'
import type { Clock } from '../../lib/clock.ts'

export interface FailureDetectorDeps {
  readonly clock: Clock
  /** An address is suspected if it has pending requests and no successful response for this long. */
  readonly silentMs: number
  /** Refreshes leader addresses. Called repeatedly while any address is suspected. */
  readonly refreshRoutes: () => void
  readonly isLeader: (address: string) => boolean
  /** Called when a suspected address is no longer the leader. Its pending sends have an unknown outcome. */
  readonly disconnect: (address: string) => void
}

interface AddressState {
  /** Number of pending requests. */
  requests: number
  /** Time of the last successful response, or of the first pending request. */
  sinceMs: number
  /** The highest recent latency, and when it was observed. */
  latencyMs: number
  latencyAtMs: number
}

/** A suspected leader may just be slow, so it is rechecked after this fraction of its silence. */
const RECHECK_FRACTION = 1 / 8
const RECHECK_MS = 50
/**
 * During a leadership transfer, the old leader responds only after its successor commits the pending entries, which
 * takes about four fsync latencies. Disconnecting earlier would duplicate all of those messages.
 */
const TRANSFER_LATENCIES = 4
const TRANSFER_MAX_MS = 2_000
/** How long a peak latency is remembered. */
const LATENCY_WINDOW_MS = 10_000

export class FailureDetector {
  readonly #deps: FailureDetectorDeps
  readonly #alarm: Alarm
  /** By address. */
  readonly #pending = new Map<string, AddressState>()

  constructor(deps: FailureDetectorDeps) {
    this.#deps = deps
    // Timers run before socket reads, so defer the check until responses buffered during a process pause are read.
    this.#alarm = new Alarm(deps.clock, () => deps.clock.endOfTurn(() => this.check()))
  }

  /** Records a request. Must be paired with one call to `requestEnded`. */
  requestStarted(address: string): void {
    let pending = this.#pending.get(address)
    if (pending === undefined) {
      pending = { requests: 0, sinceMs: 0, latencyMs: 0, latencyAtMs: 0 }
      this.#pending.set(address, pending)
    }
    pending.requests += 1
    if (pending.requests > 1) return
    pending.sinceMs = this.#deps.clock.monotonicMs()
    this.#alarm.fireBy(pending.sinceMs + this.#deps.silentMs)
  }

  /**
   * Records the end of a request. Only a stored message counts as progress: a leader without quorum rejects new
   * requests while earlier ones remain stuck.
   */
  requestEnded(address: string, isStored: boolean): void {
    const pending = this.#pending.get(address)
    if (pending === undefined) return
    pending.requests -= 1
    if (!isStored) return
    const nowMs = this.#deps.clock.monotonicMs()
    const tookMs = nowMs - pending.sinceMs
    if (tookMs >= pending.latencyMs || nowMs - pending.latencyAtMs > LATENCY_WINDOW_MS) {
      pending.latencyMs = tookMs
      pending.latencyAtMs = nowMs
    }
    pending.sinceMs = nowMs
  }

  /** Whether the address has pending requests and no progress for `silentMs`. */
  isSilent(address: string): boolean {
    const { clock, silentMs } = this.#deps
    const pending = this.#pending.get(address)
    return pending !== undefined && pending.requests > 0 && clock.monotonicMs() - pending.sinceMs >= silentMs
  }

  /** Checks all addresses. Runs on a timer and after route changes. */
  check(): void {
    const { clock, silentMs, isLeader, disconnect, refreshRoutes } = this.#deps
    const nowMs = clock.monotonicMs()
    let nextCheckMs = Number.POSITIVE_INFINITY
    let isAnySilent = false
    // Iterate over a copy, because disconnecting modifies the map.
    for (const [address, { requests, sinceMs, latencyMs }] of Array.from(this.#pending)) {
      if (requests === 0) {
        this.#pending.delete(address)
        continue
      }
      const gapMs = nowMs - sinceMs
      const isSilent = gapMs >= silentMs
      nextCheckMs = Math.min(nextCheckMs, isSilent ? nowMs + gapMs * RECHECK_FRACTION : sinceMs + silentMs)
      isAnySilent ||= isSilent
      const isExpired = isSilent && gapMs >= Math.min(TRANSFER_LATENCIES * latencyMs, TRANSFER_MAX_MS)
      if (isExpired && !isLeader(address)) disconnect(address)
    }
    if (this.#pending.size > 0) this.#alarm.fireBy(Math.max(nextCheckMs, nowMs + RECHECK_MS))
    if (isAnySilent) refreshRoutes()
  }

  close(): void {
    this.#alarm.cancel()
    this.#pending.clear()
  }
}
