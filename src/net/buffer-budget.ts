/**
 * Bounds the memory that connections hold for their peers: incomplete frames, unread input and unsent responses. A peer
 * that never completes a frame or never reads cannot be sent a "busy" response, so the last resort is to close its
 * connection.
 *
 * Backpressure comes first. A large frame waits briefly while other recent ones occupy half of the budget, so a burst
 * from well-behaved clients is received in sequence without closing any connection.
 *
 * A budget may span threads. Each can close only its own connections, so it leaves the eviction to another one that
 * has better victims.
 */
import type { Clock } from '../lib/clock.ts'

export interface BufferHolder {
  /** The user or address that is charged. It must not change while the holder is tracked. */
  readonly owner: string
  /**
   * Whether this is a `MeteredSocket`. Such a stream holds memory for as long as it is connected, so it is never
   * considered stale because of its age.
   */
  readonly isStream?: boolean
  /** Bytes held at this moment. */
  readonly bufferedBytes: number
  /** Declared length of the incomplete frame; 0 between frames. */
  readonly pendingFrameBytes: number
  /** Closes the connection. */
  evict(): void
}

/** What the other threads hold of the same budget (`threads/budget-ledger.ts`). */
export interface OtherThreads {
  readonly clock: Pick<Clock, 'after'>
  bytesMax(): number
  bytes(): number
  reservedBytes(): number
  bytesOf(owner: string): number
  /** The most that one of them holds for `owner`. */
  mostBytesOf(owner: string): number
  /** Whether no owner holds more on all threads together, this one included. */
  isHeaviest(owner: string): boolean
  /** These two report this thread's use. */
  publish(bytesMax: number, reservedBytes: number): void
  add(owner: string, bytes: number): void
}

interface Victim {
  readonly holder: BufferHolder
  readonly ownerBytes: number
  readonly staleMs: number
  readonly wantedBytes: number
}

interface Usage {
  readonly bytes: number
  readonly sinceMs: number
}

/** A well-behaved peer has normally completed a frame, or read a response, within this time. */
const STALE_MS = 1_000
/** A peer that has made no progress for this long is stale, too. */
const STALLED_MS = 250
/** Eviction frees an eighth of the budget at once, so that holders are not ranked again on every read. */
const AFTER_EVICTION = 7 / 8
const NEARLY_EXHAUSTED = 3 / 4
/** How often a thread that holds memory looks whether the others have exhausted the budget. */
const CHECK_PERIOD_MS = 50
/** How long the others get to evict their stale holders, while the budget is exceeded by at most the largest frame. */
const PATIENCE_MS = 5 * CHECK_PERIOD_MS
const PATIENCE_BYTES = 16 * 1024 * 1024

export class BufferBudget {
  #bytesMax: number
  /** The budget of which this is a part. */
  #whole: BufferBudget | undefined
  readonly #ownerBytes = new Map<string, number>()
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #held = new Map<BufferHolder, { bytes: number; readonly sinceMs: number; activeMs: number }>()
  /** Declared lengths of the large frames being received, oldest first. */
  readonly #reserved = new Map<BufferHolder, Usage & { readonly isOverdue: boolean }>()
  #bytes = 0
  #reservedBytes = 0
  #isEvicting = false
  #others: OtherThreads | undefined
  #isCheckDue = false
  #measuredMs = 0
  /** Since when this thread has left an eviction to the others. */
  #deferredMs: number | undefined

  constructor(bytesMax: number, clock: Pick<Clock, 'monotonicMs'>) {
    this.#bytesMax = bytesMax
    this.#clock = clock
  }

  /**
   * Creates a smaller budget whose holders also count against this one. This budget grows to the size of its largest
   * part.
   */
  part(bytesMax: number): BufferBudget {
    this.#bytesMax = Math.max(this.#bytesMax, bytesMax)
    this.#publish()
    const part = new BufferBudget(bytesMax, this.#clock)
    part.#whole = this
    return part
  }

  /** Call it before the budget is used. */
  shareWith(others: OtherThreads | undefined): void {
    this.#others = others
    this.#publish()
  }

  /**
   * Whether memory is nearly exhausted, and both `holder` and its owner use at least an equal share. A protocol that
   * can refuse single requests should then refuse those of `holder`, which leaves the remaining memory to others
   * without closing a connection.
   */
  isOverShare(holder: BufferHolder): boolean {
    if (!this.#exceeds(NEARLY_EXHAUSTED)) return this.#whole?.isOverShare(holder) === true
    // This thread does not know how many owners the others have, so it only spares those that are not the heaviest.
    if (this.#others !== undefined && this.#others.bytes() > this.#bytes && !this.#others.isHeaviest(holder.owner)) {
      return false
    }
    const ownerBytes = this.#ownerBytes.get(holder.owner) ?? 0
    const bytes = this.#held.get(holder)?.bytes ?? 0
    return ownerBytes * this.#ownerBytes.size >= this.#bytes && bytes * this.#held.size >= this.#bytes
  }

  /** Whether more than half of the budget is in use. */
  get isTight(): boolean {
    return this.#exceeds(1 / 2)
  }

  /**
   * Whether `holder` may receive its pending large frame now. Always true if `isOverdue`, which means that the frame
   * has waited as long as it may.
   */
  admit(holder: BufferHolder, isOverdue: boolean): boolean {
    const nowMs = this.#clock.monotonicMs()
    this.#expireReservations(nowMs)
    const bytes = holder.pendingFrameBytes
    const reservedBytes = this.#reservedBytes + (this.#others?.reservedBytes() ?? 0)
    if (!isOverdue && reservedBytes > 0 && reservedBytes + bytes > this.#bytesMax / 2) return false
    // Time spent waiting for admission does not count towards staleness.
    this.release(holder)
    this.#reserved.set(holder, { bytes, sinceMs: nowMs, isOverdue })
    this.#reservedBytes += bytes
    this.#publish()
    return true
  }

  /** Records what `holder` holds now. May evict any holder, this one included. */
  update(holder: BufferHolder): void {
    this.#measure(holder, true)
    // After this thread has deferred to the others, it looks again only periodically.
    const isDue = this.#deferredMs === undefined || this.#bytes > this.#bytesMax
    if (this.#bytes > 0 && isDue && this.#exceeds(1) && !this.#isEvicting) this.#evict()
    this.#whole?.update(holder)
  }

  /** Stops tracking `holder` after it closes, moves to another budget or completes a frame. */
  release(holder: BufferHolder): void {
    this.#unreserve(holder)
    this.#add(holder, -(this.#held.get(holder)?.bytes ?? 0))
    this.#held.delete(holder)
    this.#whole?.release(holder)
  }

  /** Whether all threads together use more than this fraction of the budget. */
  #exceeds(fraction: number, byBytes = 0): boolean {
    const others = this.#others
    if (others === undefined) return this.#bytes > this.#bytesMax * fraction
    return this.#bytes + others.bytes() > Math.max(this.#bytesMax, others.bytesMax()) * fraction + byBytes
  }

  #publish(): void {
    this.#others?.publish(this.#bytesMax, this.#reservedBytes)
    this.#checkLater()
  }

  #checkLater(): void {
    if (this.#others === undefined || this.#isCheckDue || this.#bytes + this.#reservedBytes === 0) return
    this.#isCheckDue = true
    this.#others.clock.after(CHECK_PERIOD_MS, () => {
      const nowMs = this.#clock.monotonicMs()
      this.#expireReservations(nowMs)
      if (nowMs - this.#measuredMs >= STALE_MS) this.#measureAll()
      if (this.#bytes > 0 && this.#exceeds(1)) this.#evict()
      else this.#deferredMs = undefined
      this.#isCheckDue = false
      this.#checkLater()
    })
  }

  #expireReservations(nowMs: number): void {
    for (const [holder, { sinceMs }] of this.#reserved) {
      if (nowMs - sinceMs < STALE_MS) break
      this.#unreserve(holder)
    }
  }

  /** Sockets write in the background, so the recorded usage may be too high. */
  #measureAll(): void {
    this.#measuredMs = this.#clock.monotonicMs()
    for (const holder of this.#held.keys()) this.#measure(holder, false)
  }

  #add({ owner }: BufferHolder, bytes: number): void {
    if (bytes === 0) return
    this.#bytes += bytes
    this.#others?.add(owner, bytes)
    this.#checkLater()
    const ownerBytes = (this.#ownerBytes.get(owner) ?? 0) + bytes
    if (ownerBytes === 0) this.#ownerBytes.delete(owner)
    else this.#ownerBytes.set(owner, ownerBytes)
  }

  #measure(holder: BufferHolder, isActive: boolean): void {
    const bytes = holder.bufferedBytes
    const before = this.#held.get(holder)
    if (bytes === (before?.bytes ?? 0) && (bytes === 0 || !isActive)) return
    const nowMs = this.#clock.monotonicMs()
    this.#add(holder, bytes - (before?.bytes ?? 0))
    if (bytes === 0) this.#held.delete(holder)
    else if (before === undefined) this.#held.set(holder, { bytes, sinceMs: nowMs, activeMs: nowMs })
    else {
      before.bytes = bytes
      before.activeMs = nowMs
    }
  }

  #unreserve(holder: BufferHolder): void {
    this.#reservedBytes -= this.#reserved.get(holder)?.bytes ?? 0
    if (this.#reserved.delete(holder)) this.#publish()
  }

  #evict(): void {
    this.#measureAll()
    this.#isEvicting = true
    try {
      for (const victim of this.#victims()) {
        if (!this.#exceeds(AFTER_EVICTION) || !this.#isOwnVictim(victim)) break
        this.release(victim.holder)
        victim.holder.evict()
      }
      this.#deferredMs =
        this.#bytes > 0 && this.#exceeds(1) ? (this.#deferredMs ?? this.#clock.monotonicMs()) : undefined
    } finally {
      this.#isEvicting = false
    }
  }

  /** False if another thread probably has a better victim. */
  #isOwnVictim({ holder: { owner }, staleMs, wantedBytes }: Victim): boolean {
    const others = this.#others
    if (others === undefined || others.bytes() === 0 || this.#bytes > Math.max(this.#bytesMax, others.bytesMax())) {
      return true
    }
    if (!others.isHeaviest(owner)) return false
    const waitedMs = this.#clock.monotonicMs() - (this.#deferredMs ?? Infinity)
    if (staleMs > 0 || waitedMs >= 2 * PATIENCE_MS) return true
    const isFirst = wantedBytes > 0 && (this.#ownerBytes.get(owner) ?? 0) >= others.mostBytesOf(owner)
    return isFirst && (waitedMs >= PATIENCE_MS || this.#exceeds(1, PATIENCE_BYTES))
  }

  /** Eviction order: the owner with the highest usage first; within it, stale holders by age, then by demand. */
  #victims(): Victim[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#held]
      .map(([holder, { bytes, sinceMs, activeMs }]) => ({
        holder,
        ownerBytes: (this.#ownerBytes.get(holder.owner) ?? 0) + (this.#others?.bytesOf(holder.owner) ?? 0),
        staleMs: holder.isStream === true ? 0 : Math.max(0, nowMs - sinceMs - STALE_MS, nowMs - activeMs - STALLED_MS),
        // Frames that were admitted without being overdue take at most half of the budget together, so they are evicted
        // last.
        wantedBytes: this.#reserved.get(holder)?.isOverdue === false ? 0 : Math.max(bytes, holder.pendingFrameBytes),
      }))
      .sort((a, b) => b.ownerBytes - a.ownerBytes || b.staleMs - a.staleMs || b.wantedBytes - a.wantedBytes)
  }
}
