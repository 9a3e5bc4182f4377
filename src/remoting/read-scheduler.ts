/**
 * Bounds the time that one event loop turn spends on client input. Node reads up to 2 MB from every ready socket before
 * it runs a timer, so a few flooding connections could delay Raft heartbeats for seconds. Once a turn's time slice is
 * used up, readers queue, and the address with the lowest recent cost goes first, then its cheapest reader. More
 * connections therefore do not give an address more time.
 */
import type { Clock } from '../lib/clock.ts'

export interface Reader {
  readonly remoteHost: string
  /** Continues reading, synchronously. */
  wake(): void
  /** Called once per turn while it stays queued. */
  stillQueued(): void
}

const SLICE_MS = 20
/** While others are queued, a reader yields after this long. */
const QUANTUM_MS = 2
const COST_HALF_LIFE_MS = 1_000
const NEGLIGIBLE_MS = 0.01

interface Cost {
  readonly ms: number
  readonly atMs: number
}

function decayed(cost: Cost | undefined, nowMs: number): number {
  return cost === undefined ? 0 : cost.ms * 0.5 ** ((nowMs - cost.atMs) / COST_HALF_LIFE_MS)
}

export class ReadScheduler {
  readonly #clock: Clock
  readonly #idlesAfterSlice: boolean
  readonly #queued = new Set<Reader>()
  readonly #costs = new WeakMap<Reader, Cost>()
  /** Recorded only while readers compete. */
  readonly #hostCosts = new Map<string, Cost>()
  #hasAccepted = false
  #spentMs = 0
  #isArmed = false

  /** With `idlesAfterSlice`, each full slice is followed by an equal pause, which caps input at half of the CPU. */
  constructor(clock: Clock, idlesAfterSlice: boolean) {
    this.#clock = clock
    this.#idlesAfterSlice = idlesAfterSlice
  }

  /** The time that a reader may use now. At 0 or less it must queue. */
  get allowanceMs(): number {
    const leftMs = SLICE_MS - this.#spentMs
    return this.#queued.size > 0 ? Math.min(leftMs, QUANTUM_MS) : leftMs
  }

  charge(reader: Reader, ms: number, nowMs: number): void {
    if (ms <= 0) return
    this.#spentMs += ms
    if (this.#queued.size > 0) {
      const { remoteHost } = reader
      this.#hostCosts.set(remoteHost, { ms: decayed(this.#hostCosts.get(remoteHost), nowMs) + ms, atMs: nowMs })
    }
    // Ordinary requests cost less than this, and are not worth the bookkeeping.
    if (ms >= QUANTUM_MS / 2) this.#costs.set(reader, { ms: decayed(this.#costs.get(reader), nowMs) + ms, atMs: nowMs })
    this.#arm()
  }

  /**
   * Reports a new connection. Node accepts only one per event loop iteration, so the next full slice is followed by a
   * pause in which the listen backlog can drain.
   */
  accepted(): void {
    this.#hasAccepted = true
  }

  enqueue(reader: Reader): void {
    this.#queued.add(reader)
    this.#arm()
  }

  remove(reader: Reader): void {
    this.#queued.delete(reader)
  }

  #arm(): void {
    if (this.#isArmed) return
    this.#isArmed = true
    this.#clock.endOfTurn(this.#turnEnded)
  }

  readonly #turnEnded = (): void => {
    if (this.#spentMs < SLICE_MS) return this.#nextSlice()
    const idles = this.#idlesAfterSlice || this.#hasAccepted
    this.#hasAccepted = false
    // Use a timer: a nested `endOfTurn` callback may run before sockets and timers are served.
    this.#clock.after(idles ? this.#spentMs : 0, () => this.#nextSlice())
  }

  #nextSlice(): void {
    this.#isArmed = false
    this.#spentMs = 0
    if (this.#queued.size === 0) {
      this.#hasAccepted = false
      if (this.#hostCosts.size > 0) this.#hostCosts.clear()
      return
    }
    const nowMs = this.#clock.monotonicMs()
    for (const [host, cost] of this.#hostCosts) if (decayed(cost, nowMs) < NEGLIGIBLE_MS) this.#hostCosts.delete(host)
    const ranked = [...this.#queued].map((reader) => ({
      reader,
      hostCost: Math.floor(decayed(this.#hostCosts.get(reader.remoteHost), nowMs)),
      cost: Math.floor(decayed(this.#costs.get(reader), nowMs)),
    }))
    for (const { reader } of ranked.sort((a, b) => a.hostCost - b.hostCost || a.cost - b.cost)) {
      if (this.#spentMs >= SLICE_MS) reader.stillQueued()
      else if (this.#queued.delete(reader)) reader.wake()
    }
  }
}
