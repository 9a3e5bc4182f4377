/**
 * Decides which writes run synchronously instead of in the libuv thread pool. A small write to the page cache takes
 * microseconds, less than two thread wake-ups. However, the kernel blocks writers during an fsync and above its dirty
 * page limit, which would block the event loop.
 */
import type { Clock } from '../../lib/clock.ts'

/** Larger writes use the thread pool. */
const MAX_BYTES = 16_384
/** A write that takes this long was blocked. */
const SLOW_MS = 5
/** After a slow write, all writes use the thread pool for this long. */
const BACKOFF_MS = 2_000

export class SmallWrites {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  #syncs = 0
  #backoffUntilMs = -Infinity

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** Whether a write of `bytes` should run synchronously. */
  shouldWriteInline(bytes: number): boolean {
    return bytes <= MAX_BYTES && this.#syncs === 0 && this.#clock.monotonicMs() >= this.#backoffUntilMs
  }

  /** Runs a synchronous write and backs off if it is slow. */
  measured<T>(write: () => T): T {
    const startedMs = this.#clock.monotonicMs()
    try {
      return write()
    } finally {
      const nowMs = this.#clock.monotonicMs()
      if (nowMs - startedMs >= SLOW_MS) this.#backoffUntilMs = nowMs + BACKOFF_MS
    }
  }

  /** Disables synchronous writes while `sync` is in flight. */
  async duringSync(sync: () => Promise<void>): Promise<void> {
    this.#syncs++
    try {
      await sync()
    } finally {
      this.#syncs--
    }
  }
}
