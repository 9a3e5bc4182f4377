/** What the peer's requests on one connection hold until they are answered, also of what all connections may hold. */
import type { BufferPool } from '../lib/buffer-pool.ts'
import type { ConnectionLimits } from './limits.ts'

export interface SharedLimits {
  /** Bytes of requests in flight over many connections; who is over it gets SYSTEM_BUSY. */
  readonly requestBytesInFlightMax?: number | undefined
}

/** What many connections hold together. */
export class SharedLoad {
  readonly bytesMax: number
  /** For large frames; undefined where nobody would let go of them. */
  readonly blocks: BufferPool | undefined
  /** Of requests in flight. */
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
  /** Of one-way requests, whose work goes on: nobody waits for an answer to them. */
  #heldBytes = 0

  constructor(limits: ConnectionLimits, shared: SharedLoad) {
    this.#limits = limits
    this.#shared = shared
  }

  /** Requests not answered yet. */
  get count(): number {
    return this.#count
  }

  /** Bytes of those, and of one-way requests that are still being handled. */
  get bytes(): number {
    return this.#bytes + this.#heldBytes
  }

  /** No more are to be read. */
  get isFull(): boolean {
    const { requestsInFlightMax, requestBytesInFlightMax, onewayBytesHeldMax } = this.#limits
    return (
      this.#count >= requestsInFlightMax ||
      this.#bytes >= requestBytesInFlightMax ||
      this.#heldBytes >= onewayBytesHeldMax
    )
  }

  /** Takes a request in. False: all connections hold too much together, and more than this one request. */
  add(frameBytes: number): boolean {
    this.#count += 1
    this.#bytes += frameBytes
    this.#shared.bytes += frameBytes
    return this.#shared.bytes <= this.#shared.bytesMax || this.#shared.bytes <= frameBytes
  }

  answered(frameBytes: number): void {
    this.#count -= 1
    this.#bytes -= frameBytes
    this.#shared.bytes -= frameBytes
  }

  /** `bytes` of a one-way request are held, or, below zero, let go. */
  hold(bytes: number): void {
    this.#heldBytes += bytes
    this.#shared.bytes += bytes
  }

  /** The connection is gone: everything is given back. */
  clear(): void {
    this.#shared.bytes -= this.#bytes + this.#heldBytes
    this.#heldBytes = 0
    this.#bytes = 0
    this.#count = 0
  }
}
