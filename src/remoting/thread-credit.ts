/**
 * Bounds the requests that an I/O thread has passed on and the main thread has not started. The rest stays in the
 * sockets, where it costs no memory and is not ahead of other clients' requests in the thread's channel.
 */
import { CALL_OVERHEAD_BYTES } from './route.ts'

/** Every connection may have this much waiting. The main thread reports its progress in steps of this size. */
export const CREDIT_STEP_BYTES = 65_536
/** What the connections of a thread share beyond that. Each may use as much as is left, so a sole one gets half. */
const SHARED_BYTES = 4 * 1024 * 1024

export const creditOf = (frame: Buffer): number => frame.length + CALL_OVERHEAD_BYTES

export class Credit {
  readonly #shared: { bytes: number }
  #bytes = 0

  /** `shared` starts at 0, and is the same for all connections of a thread. */
  constructor(shared: { bytes: number }) {
    this.#shared = shared
  }

  get isUsedUp(): boolean {
    return this.#excessBytes > Math.max(0, SHARED_BYTES - this.#shared.bytes)
  }

  /** A negative amount has been started. */
  use(bytes: number): void {
    this.#shared.bytes -= this.#excessBytes
    this.#bytes += bytes
    this.#shared.bytes += this.#excessBytes
  }

  close(): void {
    this.use(-this.#bytes)
  }

  get #excessBytes(): number {
    return Math.max(0, this.#bytes - CREDIT_STEP_BYTES)
  }
}
