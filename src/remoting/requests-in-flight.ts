/** Accounts for incoming requests in flight, per connection and across connections. */
import type { BufferPool } from '../lib/buffer-pool.ts'
import { FairShares, SOLE_SHARE } from '../lib/fair-shares.ts'
import type { ConnectionLimits } from './limits.ts'

export interface SharedLimits {
  /** Total size of the requests that one owner may have in flight. Above it, requests receive SYSTEM_BUSY. */
  readonly requestBytesInFlightMax?: number | undefined
}

/** Accounting shared by all connections of a server or client. */
export class SharedLoad {
  /** For all owners together. */
  readonly bytesMax: number
  /** Pool for large frames; undefined if they would never be released. */
  readonly blocks: BufferPool | undefined
  /** The size of the in-flight requests, by owner. */
  readonly shares = new FairShares()

  constructor({ requestBytesInFlightMax = 67_108_864 }: SharedLimits, blocks?: BufferPool) {
    this.blocks = blocks
    this.bytesMax = requestBytesInFlightMax / SOLE_SHARE
  }
}

export class RequestsInFlight {
  readonly #limits: ConnectionLimits
  readonly #shared: SharedLoad
  #owner: string
  #count = 0
  #bytes = 0
  /** Size of the one-way requests that are still being processed. */
  #heldBytes = 0

  constructor(limits: ConnectionLimits, shared: SharedLoad, owner: string) {
    this.#owner = owner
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
    const { shares, bytesMax } = this.#shared
    const isAdmitted = shares.total === 0 || shares.fits(this.#owner, frameBytes, bytesMax)
    shares.add(this.#owner, frameBytes)
    return isAdmitted
  }

  remove(frameBytes: number): void {
    this.#count -= 1
    this.#bytes -= frameBytes
    this.#shared.shares.add(this.#owner, -frameBytes)
  }

  /** Adjusts the bytes held by one-way requests. Negative values release them. */
  hold(bytes: number): void {
    this.#heldBytes += bytes
    this.#shared.shares.add(this.#owner, bytes)
  }

  /** Charges the connection's requests to `owner` from now on. */
  moveTo(owner: string): void {
    if (owner === this.#owner) return
    this.#shared.shares.add(this.#owner, -this.bytes)
    this.#shared.shares.add(owner, this.bytes)
    this.#owner = owner
  }

  /** Releases everything when the connection closes. */
  clear(): void {
    this.#shared.shares.add(this.#owner, -this.bytes)
    this.#heldBytes = 0
    this.#bytes = 0
    this.#count = 0
  }
}
