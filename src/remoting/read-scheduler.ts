/**
 * Bounds the time that one event loop turn spends on client input. Node reads up to 2 MB from every ready socket before
 * it runs a timer, so a few flooding connections could delay Raft heartbeats for seconds. Once a turn's time slice is
 * used up, readers queue, and those with the lowest recent cost go first.
 */
import type { Clock } from '../lib/clock.ts'

export interface Reader {
  /** Continues reading, synchronously. */
  wake(): void
  /** Called once per turn while it stays queued. */
  stillQueued(): void
}

const SLICE_MS = 20
/** While others are queued, a reader yields after this long. */
const QUANTUM_MS = 2
const COST_HALF_LIFE_MS = 1_000

export class ReadScheduler {
  readonly #clock: Clock
  readonly #idlesAfterSlice: boolean
  readonly #queued = new Set<Reader>()
  readonly #costs = new WeakMap<Reader, { ms: number; atMs: number }>()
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
    // Ordinary requests cost less than this, and are not worth the bookkeeping.
    if (ms >= QUANTUM_MS / 2) this.#costs.set(reader, { ms: this.#costOf(reader, nowMs) + ms, atMs: nowMs })
    this.#arm()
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
    if (this.#spentMs < SLICE_MS) this.#nextSlice()
    // Use a timer: a nested `endOfTurn` callback may run before sockets and timers are served.
    else this.#clock.after(this.#idlesAfterSlice ? this.#spentMs : 0, () => this.#nextSlice())
  }

  #nextSlice(): void {
    this.#isArmed = false
    this.#spentMs = 0
    if (this.#queued.size === 0) return
    const nowMs = this.#clock.monotonicMs()
    const ranked = [...this.#queued].map((reader) => ({ reader, cost: Math.floor(this.#costOf(reader, nowMs)) }))
    for (const { reader } of ranked.sort((a, b) => a.cost - b.cost)) {
      if (this.#spentMs >= SLICE_MS) reader.stillQueued()
      else if (this.#queued.delete(reader)) reader.wake()
    }
  }

  #costOf(reader: Reader, nowMs: number): number {
    const cost = this.#costs.get(reader)
    return cost === undefined ? 0 : cost.ms * 0.5 ** ((nowMs - cost.atMs) / COST_HALF_LIFE_MS)
  }
}
