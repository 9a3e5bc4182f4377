/** Accounts for incoming requests in flight, per connection and across connections. */
import type { BufferPool } from '../lib/buffer-pool.ts'
import type { ConnectionLimits } from './limits.ts'

export interface SharedLimits {
  /** Total size of in-flight requests across connections. Above it, requests receive SYSTEM_BUSY. */
  readonly requestBytesInFlightMax?: number | undefined
}

/** Accounting shared by all connections of a server or client. */
export class SharedLoad {
  readonly bytesMax: number
  /** Pool for large frames; undefined if they would never be released. */
  readonly blocks: BufferPool | undefined
  /** Total size of in-flight requests. */
  bytes = 0

  constructor({ requestBytesInFlightMax = 67_108_864 }: SharedLimits, blocks?: BufferPool) {
    this.blocks = blocks
    this.bytesMax = requestBytesInFlightMax
  }
}

export class RequestsInFlight {
  readonly #limits: ConnectionLimits
  readonly #shared: SharedLoad
  #count = 0
  #bytes = 0
  /** Size of the one-way requests that are still being processed. */
  #heldBytes = 0

  constructor(limits: ConnectionLimits, shared: SharedLoad) {
    this.#limits = limits
    this.#shared = shared
  }

  /** Requests awaiting a response. */
  get count(): number {
    return this.#count
  }

  /** Size of those requests, plus one-way requests that are still being processed. */
  get bytes(): number {
    return this.#bytes + this.#heldBytes
  }

  /** Whether reading must pause. */
  get isFull(): boolean {
    const { requestsInFlightMax, requestBytesInFlightMax, onewayBytesHeldMax } = this.#limits
    return (
      this.#count >= requestsInFlightMax ||
      this.#bytes >= requestBytesInFlightMax ||
      this.#heldBytes >= onewayBytesHeldMax
    )
  }

  /** Counts a request. Returns false if the shared limit is exceeded, unless this is the only request. */
  add(frameBytes: number): boolean {
    this.#count += 1
    this.#bytes += frameBytes
    this.#shared.bytes += frameBytes
    return this.#shared.bytes <= this.#shared.bytesMax || this.#shared.bytes <= frameBytes
  }

  remove(frameBytes: number): void {
    this.#count -= 1
    this.#bytes -= frameBytes
    this.#shared.bytes -= frameBytes
  }

  /** Adjusts the bytes held by one-way requests. Negative values release them. */
  hold(bytes: number): void {
    this.#heldBytes += bytes
    this.#shared.bytes += bytes
  }

  /** Releases everything when the connection closes. */
  clear(): void {
    this.#shared.bytes -= this.#bytes + this.#heldBytes
    this.#heldBytes = 0
    this.#bytes = 0
    this.#count = 0
  }
}
