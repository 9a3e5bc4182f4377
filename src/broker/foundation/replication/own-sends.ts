/**
 * Lets a read see the sends that were acknowledged before it. Under async flush they may not be committed yet, so the
 * read has them flushed, and waits until they are applied.
 */
import type { Clock } from '../../../lib/clock.ts'

export interface OwnSendsDeps {
  /** The last entry that was acknowledged ahead of its fsync and is not applied, or 0. */
  readonly unflushedIndex: () => number
  readonly expedite: () => void
  readonly whenApplied: (index: number) => Promise<void>
  /** After this long, the read continues with what is committed. Stalled disks thus stop no reads, as in sync flush. */
  readonly timeoutMs: number
  readonly clock: Clock
}

export class OwnSends {
  readonly #deps: OwnSendsDeps
  /** Shared by all reads until another send is acknowledged, which bounds the waiters of a stalled disk. */
  #latest: { readonly index: number; readonly applied: Promise<void> } | undefined

  constructor(deps: OwnSendsDeps) {
    this.#deps = deps
  }

  /** Undefined if there is nothing to wait for. Never rejects. */
  applied(): Promise<void> | undefined {
    const { unflushedIndex, expedite, whenApplied, timeoutMs, clock } = this.#deps
    const index = unflushedIndex()
    if (index === 0) return undefined
    if (this.#latest?.index === index) return this.#latest.applied
    expedite()
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = clock.after(timeoutMs, resolve)
    void whenApplied(index).then(() => {
      timer.cancel()
      resolve()
    })
    this.#latest = { index, applied: promise }
    return promise
  }
}
