/**
 * Bounds the time that one event loop turn spends on client input. Node reads up to 2 MB from every ready socket before
 * it runs a timer, so a few flooding connections could delay Raft heartbeats for seconds. Once a turn's time slice is
 * used up, readers queue, and the owner with the lowest recent cost goes next, with its cheapest reader. More
 * connections therefore do not give an owner more time.
 */
import type { Clock } from '../lib/clock.ts'

export interface Reader {
  /** The user or address that is charged. It must not change while the reader is queued. */
  readonly owner: string
  /** The connection has closed, and waking the reader only releases its state. */
  readonly isClosed?: boolean
  /** Continues reading, synchronously. */
  wake(): void
  /** Called at each review of the queue. */
  stillQueued(): void
}

const SLICE_MS = 20
/** While others are queued, a reader yields after this long. */
const QUANTUM_MS = 2
const COST_HALF_LIFE_MS = 1_000
const NEGLIGIBLE_MS = 0.01
/**
 * The total cost at which the scheduler counts as busy: that of input which takes a fifth of the time. Storing and
 * replicating that input takes about as long again.
 */
const BUSY_COST_MS = 0.2 * (COST_HALF_LIFE_MS / Math.LN2)
/** A background queue ranks costs in steps of this size, which is more than an honest client needs to authenticate. */
const HANDSHAKE_COST_MS = 10
/** In a background queue, the reader that has waited longest goes first once it has waited this long. */
const OVERDUE_MS = 1_000
/** Only one slice in this many starts with an overdue reader, because one TLS handshake can use up a slice. */
const OVERDUE_SLICES = 5
/** A review visits every queued reader, so a longer queue has one only in some slices. */
const REVIEWED_PER_SLICE = 500
/** The next owner is the cheapest of this many at the head of the queue. */
const COMPARED_OWNERS = 32

interface Cost {
  readonly ms: number
  readonly atMs: number
}

function decayed(cost: Cost | undefined, nowMs: number): number {
  return cost === undefined ? 0 : cost.ms * 0.5 ** ((nowMs - cost.atMs) / COST_HALF_LIFE_MS)
}

export class ReadScheduler {
  readonly #clock: Clock
  readonly #isBackground: boolean
  readonly #sliceMs: number
  /** By owner. No set is empty. */
  #queued = new Map<string, Set<Reader>>()
  readonly #costs = new WeakMap<Reader, Cost>()
  /** Recorded only while readers compete. */
  readonly #ownerCostsMs = new Map<string, number>()
  #decayedAtMs = 0
  #totalCost: Cost | undefined
  /** The order and time of arrival in a background queue. */
  readonly #arrivals = new WeakMap<Reader, { readonly order: number; readonly atMs: number }>()
  #lastArrival = 0
  #slices = 0
  #slicesUntilReview = 0
  /**
   * The reader that was charged last. It is also charged for the promise callbacks that it caused, and is cleared once
   * they have run.
   */
  #lastReader: Reader | undefined
  #lastReadAtMs = 0
  #hasAccepted = false
  #spentMs = 0
  #sliceStartMs = 0
  #isArmed = false
  #isServing = false

  /** A background scheduler has half a slice, followed by an equal pause, which caps it at half of the CPU. */
  constructor(clock: Clock, isBackground: boolean) {
    this.#clock = clock
    this.#isBackground = isBackground
    this.#sliceMs = isBackground ? SLICE_MS / 2 : SLICE_MS
  }

  /** The time that a reader may use now. At 0 or less it must queue. */
  get allowanceMs(): number {
    const leftMs = this.#sliceMs - this.#spentMs
    return this.#queued.size > 0 ? Math.min(leftMs, QUANTUM_MS) : leftMs
  }

  /** Whether input has lately taken so much of the time that a request waits for those of other connections. */
  get isBusy(): boolean {
    return decayed(this.#totalCost, this.#clock.monotonicMs()) >= BUSY_COST_MS
  }

  /** Charges `ms`, and later the time of the promise callbacks that follow. */
  charge(reader: Reader, ms: number, nowMs: number): void {
    if (ms <= 0) return
    this.#add(reader, ms, nowMs)
    if (this.#clock.afterMicrotasks === undefined) return
    if (this.#lastReader === undefined) this.#clock.afterMicrotasks(this.#chargeMicrotasks)
    else this.#add(this.#lastReader, Math.max(0, nowMs - ms - this.#lastReadAtMs), nowMs)
    this.#lastReader = reader
    this.#lastReadAtMs = nowMs
  }

  /**
   * Reports a new connection. Node accepts only one per event loop iteration, so the next full slice is followed by a
   * pause in which the listen backlog can drain.
   */
  accepted(): void {
    this.#hasAccepted = true
  }

  enqueue(reader: Reader): void {
    if (this.#isBackground) this.#arrivals.set(reader, { order: ++this.#lastArrival, atMs: this.#clock.monotonicMs() })
    this.#queued.getOrInsertComputed(reader.owner, () => new Set()).add(reader)
    this.#arm()
  }

  remove(reader: Reader): void {
    const readers = this.#queued.get(reader.owner)
    if (readers?.delete(reader) === true && readers.size === 0) this.#queued.delete(reader.owner)
  }

  #add(reader: Reader, ms: number, nowMs: number): void {
    if (this.#spentMs === 0) this.#sliceStartMs = nowMs - ms
    this.#spentMs += ms
    if (this.#queued.size > 0) this.#ownerCostsMs.set(reader.owner, this.#costOf(reader.owner) + ms)
    // Record only high costs per reader. Ordinary requests cost less than this, and are not worth the bookkeeping.
    if (ms >= QUANTUM_MS / 2) this.#costs.set(reader, { ms: decayed(this.#costs.get(reader), nowMs) + ms, atMs: nowMs })
    this.#arm()
  }

  readonly #chargeMicrotasks = (): void => {
    const nowMs = this.#clock.monotonicMs()
    if (this.#lastReader !== undefined) this.#add(this.#lastReader, nowMs - this.#lastReadAtMs, nowMs)
    this.#lastReader = undefined
    if (this.#isServing) this.#serve()
  }

  #arm(): void {
    if (this.#isArmed || this.#isServing) return
    this.#isArmed = true
    this.#clock.endOfTurn(this.#turnEnded)
  }

  readonly #turnEnded = (): void => {
    const nowMs = this.#clock.monotonicMs()
    this.#totalCost = { ms: decayed(this.#totalCost, nowMs) + this.#spentMs, atMs: nowMs }
    if (this.#spentMs < this.#sliceMs) {
      // A burst of connections arrives one per turn. Carry the time spent over to the next turn. Otherwise the slice is
      // never used up, and the listen backlog drains no faster than connections are served.
      const isBurst = this.#isBackground && nowMs - this.#sliceStartMs < 2 * this.#spentMs
      return this.#nextSlice(isBurst ? this.#spentMs : 0)
    }
    const idles = this.#isBackground || this.#hasAccepted
    this.#hasAccepted = false
    // Use a timer: a nested `endOfTurn` callback may run before sockets and timers are served.
    this.#clock.after(idles ? Math.min(this.#spentMs, SLICE_MS) : 0, () => this.#nextSlice(0))
  }

  #nextSlice(spentMs: number): void {
    this.#isArmed = false
    this.#spentMs = spentMs
    if (this.#queued.size === 0) {
      this.#hasAccepted = false
      this.#slicesUntilReview = 0
      if (this.#ownerCostsMs.size > 0) this.#ownerCostsMs.clear()
      return
    }
    this.#slices++
    this.#isServing = true
    // The order of a background queue must be current, and the limit on unauthenticated connections keeps it short.
    if (--this.#slicesUntilReview <= 0 || this.#isBackground) this.#review(this.#clock.monotonicMs())
    this.#serve()
  }

  #review(nowMs: number): void {
    for (const readers of this.#queued.values()) for (const reader of readers) reader.stillQueued()
    const decay = decayed({ ms: 1, atMs: this.#decayedAtMs }, nowMs)
    this.#decayedAtMs = nowMs
    for (const [owner, ms] of this.#ownerCostsMs) {
      if (ms * decay < NEGLIGIBLE_MS) this.#ownerCostsMs.delete(owner)
      else this.#ownerCostsMs.set(owner, ms * decay)
    }
    const owners = Array.from(this.#queued, ([owner, readers]) => ({ owner, readers, ms: this.#costOf(owner) }))
    this.#slicesUntilReview = owners.reduce((sum, { readers }) => sum + readers.size, 0) / REVIEWED_PER_SLICE
    owners.sort((a, b) => a.ms - b.ms)
    this.#queued = new Map(owners.map(({ owner, readers }) => [owner, this.#ranked(readers, nowMs)]))
  }

  #costOf(owner: string): number {
    return this.#ownerCostsMs.get(owner) ?? 0
  }

  /**
   * Cheapest first. Unauthenticated connections are evicted oldest first, so in a long queue all would be evicted
   * before their turn. A background queue therefore serves the newest first, after those that only free memory.
   * Connections that keep sending are always the newest, so some slices start with an overdue reader, which would
   * otherwise never be served.
   */
  #ranked(readers: Set<Reader>, nowMs: number): Set<Reader> {
    if (readers.size === 1) return readers
    const ranked = [...readers].map((reader) => {
      const ms = decayed(this.#costs.get(reader), nowMs)
      if (!this.#isBackground) return { reader, cost: Math.floor(ms), order: 0, atMs: nowMs }
      const cost = reader.isClosed === true ? -1 : Math.floor(ms / HANDSHAKE_COST_MS)
      return { reader, cost, order: 0, atMs: nowMs, ...this.#arrivals.get(reader) }
    })
    const oldest = ranked.reduce((a, b) => (b.order < a.order ? b : a))
    if (this.#slices % OVERDUE_SLICES === 0 && nowMs - oldest.atMs >= OVERDUE_MS) oldest.cost = -Infinity
    return new Set(ranked.sort((a, b) => a.cost - b.cost || b.order - a.order).map(({ reader }) => reader))
  }

  /** Wakes readers until the slice is used up. The promise callbacks of each run before the next is chosen. */
  #serve(): void {
    while (this.#spentMs < this.#sliceMs) {
      const reader = this.#cheapest()
      if (reader === undefined) break
      this.remove(reader)
      reader.wake()
      if (this.#lastReader !== undefined) return
    }
    this.#isServing = false
    if (this.#spentMs > 0) this.#arm()
  }

  #cheapest(): Reader | undefined {
    if (this.#queued.size === 0) return undefined
    const owners = this.#queued.keys().take(COMPARED_OWNERS)
    const [reader] = this.#queued.get(owners.reduce((a, b) => (this.#costOf(b) < this.#costOf(a) ? b : a))) ?? []
    return reader
  }
}
