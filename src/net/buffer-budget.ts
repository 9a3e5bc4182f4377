/**
 * Bounds the memory that connections hold for their peers: incomplete frames, unread input and unsent responses. A peer
 * that never completes a frame or never reads cannot be sent a "busy" response, so the last resort is to close its
 * connection.
 *
 * Backpressure comes first. A large frame waits briefly while other recent ones occupy half of the budget, so a burst
 * from well-behaved clients is received in sequence without closing any connection.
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
    const part = new BufferBudget(bytesMax, this.#clock)
    part.#whole = this
    return part
  }

  /**
   * Whether memory is nearly exhausted, and both `holder` and its owner use at least an equal share. A protocol that
   * can refuse single requests should then refuse those of `holder`, which leaves the remaining memory to others
   * without closing a connection.
   */
  isOverShare(holder: BufferHolder): boolean {
    if (this.#bytes <= this.#bytesMax * NEARLY_EXHAUSTED) return this.#whole?.isOverShare(holder) === true
    const ownerBytes = this.#ownerBytes.get(holder.owner) ?? 0
    const bytes = this.#held.get(holder)?.bytes ?? 0
    return ownerBytes * this.#ownerBytes.size >= this.#bytes && bytes * this.#held.size >= this.#bytes
  }

  /** Whether more than half of the budget is in use. */
  get isTight(): boolean {
    return this.#bytes > this.#bytesMax / 2
  }

  /**
   * Whether `holder` may receive its pending large frame now. Always true if `isOverdue`, which means that the frame
   * has waited as long as it may.
   */
  admit(holder: BufferHolder, isOverdue: boolean): boolean {
    const nowMs = this.#clock.monotonicMs()
    for (const [other, { sinceMs }] of this.#reserved) {
      if (nowMs - sinceMs < STALE_MS) break
      this.#unreserve(other)
    }
    const bytes = holder.pendingFrameBytes
    if (!isOverdue && this.#reservedBytes > 0 && this.#reservedBytes + bytes > this.#bytesMax / 2) return false
    // Time spent waiting for admission does not count towards staleness.
    this.release(holder)
    this.#reserved.set(holder, { bytes, sinceMs: nowMs, isOverdue })
    this.#reservedBytes += bytes
    return true
  }

  /** Records what `holder` holds now. May evict any holder, this one included. */
  update(holder: BufferHolder): void {
    this.#measure(holder, true)
    if (this.#bytes > this.#bytesMax && !this.#isEvicting) this.#evict()
    this.#whole?.update(holder)
  }

  /** Stops tracking `holder` after it closes, moves to another budget or completes a frame. */
  release(holder: BufferHolder): void {
    this.#unreserve(holder)
    this.#add(holder, -(this.#held.get(holder)?.bytes ?? 0))
    this.#held.delete(holder)
    this.#whole?.release(holder)
  }

  #add({ owner }: BufferHolder, bytes: number): void {
    if (bytes === 0) return
    this.#bytes += bytes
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
    this.#reserved.delete(holder)
  }

  #evict(): void {
    // Sockets write in the background, so the recorded usage may be too high.
    for (const holder of this.#held.keys()) this.#measure(holder, false)
    this.#isEvicting = true
    try {
      for (const holder of this.#victims()) {
        if (this.#bytes <= this.#bytesMax * AFTER_EVICTION) return
        this.release(holder)
        holder.evict()
      }
    } finally {
      this.#isEvicting = false
    }
  }

  /** Eviction order: the owner with the highest usage first; within it, stale holders by age, then by demand. */
  #victims(): BufferHolder[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#held]
      .map(([holder, { bytes, sinceMs, activeMs }]) => ({
        holder,
        ownerBytes: this.#ownerBytes.get(holder.owner) ?? 0,
        staleMs: holder.isStream === true ? 0 : Math.max(0, nowMs - sinceMs - STALE_MS, nowMs - activeMs - STALLED_MS),
        // Frames that were admitted without being overdue take at most half of the budget together, so they are evicted
        // last.
        wantedBytes: this.#reserved.get(holder)?.isOverdue === false ? 0 : Math.max(bytes, holder.pendingFrameBytes),
      }))
      .sort((a, b) => b.ownerBytes - a.ownerBytes || b.staleMs - a.staleMs || b.wantedBytes - a.wantedBytes)
      .map(({ holder }) => holder)
  }
}
