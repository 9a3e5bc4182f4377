/** A call as the handlers see it. It is on a connection of this thread (`transport.ts`), or of another (`homes.ts`). */
import type { Clock } from '../../lib/clock.ts'
import type { Arrival } from '../../net/arrivals.ts'
import type { MethodDefinition } from './definitions.ts'
import { Session } from '../routing/session.ts'

export const STATUS_CODES = {
  OK: 0,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
} as const

export type GrpcStatus = keyof typeof STATUS_CODES

type Headers = Readonly<Record<string, string | string[] | undefined>>

export interface CallConnection extends Session {
  /** Whether the client answers a ping that follows everything written so far. */
  ping(): Promise<boolean>
}

export interface CallHead {
  readonly method: MethodDefinition
  readonly connection: CallConnection
  readonly headers: Headers
  readonly startedAtMs: number
  readonly deadlineMs: number
  readonly arrival: Arrival | undefined
}

/** Closes when its response has ended, or the client has cancelled it. */
export abstract class Call extends Session {
  readonly method: MethodDefinition
  readonly connection: CallConnection
  readonly headers: Headers
  /** The wall-clock time at which the call began. */
  readonly startedAtMs: number
  /** The client's, on the monotonic clock; Infinity if it has none. */
  readonly deadlineMs: number
  /** Undefined for a stream of requests, which outlasts elections. */
  readonly arrival: Arrival | undefined
  /** Set during a long poll or a telemetry stream. Completes it early, for a shutdown. */
  interrupt: (() => void) | undefined
  readonly #clock: Clock

  constructor(head: CallHead, clock: Clock) {
    super(head.connection)
    this.method = head.method
    this.connection = head.connection
    this.headers = head.headers
    this.startedAtMs = head.startedAtMs
    this.deadlineMs = head.deadlineMs
    this.arrival = head.arrival
    this.#clock = clock
  }

  get remainingMs(): number {
    return this.deadlineMs - this.#clock.monotonicMs()
  }

  /** Sends the messages with one write. */
  write(...responses: readonly object[]): void {
    if (!this.closed && responses.length > 0) this.writeFrames(this.method.response.frames(responses))
  }

  /** Resolves with whether the whole response has reached the client, as far as that can be told. */
  async isReceived(): Promise<boolean> {
    return (await new Promise<boolean>((resolve) => this.onSent(resolve))) && this.connection.ping()
  }

  /**
   * Decodes a request in the owner's time slice, charges for its decoded size, and calls `use` in the same slice.
   * Resolves with undefined if the call has ended instead.
   */
  abstract decode<Result>(bytes: Buffer, use: (request: object) => Promise<Result>): Promise<Result | undefined>

  /** Starts expensive work in the time slice of the connection's owner. `work` must reject instead of throwing. */
  abstract inTimeSlice<Result>(work: () => Promise<Result>): Promise<Result>

  /** Charges for memory that the request being handled has caused, such as a decompressed body. False: refuse it. */
  abstract chargeDecoded(bytes: number): boolean

  /** See `InputWait.isOverdue`. */
  abstract isOverdue(bornMs: number, extraMs: number): boolean

  abstract writeFrames(bytes: Buffer): void

  abstract end(code?: GrpcStatus, details?: string): void

  /** Calls `listener` once the response has left this process, or has been dropped. */
  abstract onSent(listener: (isComplete: boolean) => void): void
}
