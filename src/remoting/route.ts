/**
 * Request routing. A route consists of a code, a header schema and a handler. The router decodes the header, calls the
 * handler and converts its result or exception into exactly one reply.
 */
import { assert } from '../lib/assert.ts'
import type { BufferLoan } from '../lib/buffer-pool.ts'
import { errorCode, errorMessage, formatErrorForLog } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { Arrival } from '../net/arrivals.ts'
import type { InputWait } from '../net/input-wait.ts'
import { requestCodeName, ResponseCode, type SerializeType } from './codes.ts'
import type { RemotingCommand } from './command.ts'
import type { OnResponse } from './invocations.ts'
import type { Fields, HeaderRecord } from './fields.ts'
import type { Body } from './frame-writer.ts'
import type { HeaderSchema } from './header.ts'

export interface Request {
  /** A RequestCode. */
  readonly code: number
  readonly header?: HeaderRecord | undefined
  readonly body?: Body | undefined
  /** Loan on the body, ended once it is written. A request with a loan must not be resent. */
  readonly loan?: BufferLoan | undefined
  /** Defaults to JSON, which every implementation supports. */
  readonly form?: SerializeType | undefined
  readonly language?: number | undefined
  readonly version?: number | undefined
}

export interface Reply {
  /** A ResponseCode. */
  readonly code: number
  readonly header?: HeaderRecord | undefined
  readonly remark?: string | undefined
  /** Large bodies are not copied and must not change until they are sent. */
  readonly body?: Body | undefined
  /** Loan on the body, ended after a successful write. */
  readonly loan?: BufferLoan | undefined
  /** Why this node lacks capacity, if it refuses the request for that (`send-window.ts`). It is not sent. */
  readonly overload?: string | undefined
}

/** The source of a request: a local `Connection`, or a client whose requests another node forwards. */
export interface Origin {
  /** `host:port` of the client. */
  readonly remoteAddress: string
  readonly remoteHost: string
  readonly remotePort: number
  /** The `host:port` that the client connected to. */
  readonly localAddress: string
  /** The peer presented a certificate that `nodeCheck` accepts. Set only on ports that identify nodes. */
  readonly hasNodeCertificate?: boolean
  readonly closed: boolean
  /** Set if the client connected to this server. */
  readonly inputWait?: InputWait | undefined
  /**
   * Reports that the client has proved its identity. That lifts the limits for unauthenticated connections and charges
   * the connection to `username`, unless `refusalOf` gives a reason not to.
   */
  authenticated?(username?: string): void
  /** Whether the server authenticates its clients, and this one has not authenticated yet. */
  readonly isRestricted?: boolean
  /** Set if this connection is not authenticated and `username` has too many others. Respond with SYSTEM_BUSY. */
  refusalOf?(username: string): string | undefined
  /** Unsent bytes. Set if the client connected to this server. */
  readonly outgoingBytes?: number
  /** A request was signed with this password, so an I/O thread should try it on the next ones (`Call.signedWith`). */
  expectSecret?(username: string, secret: string): void
  /** Closes the connection once its requests have been answered. Set if the client connected to this server. */
  drain?(): void
  /** Calls `listener` once when the client disconnects, or immediately if it already has. */
  onClose(listener: () => void): void
  invoke(request: Request, timeoutMs: number): Promise<RemotingCommand>
  invokeCallback(request: Request, timeoutMs: number, done: OnResponse): void
  invokeOneway(request: Request): boolean
}

/** An incoming request. */
export interface Call {
  readonly code: number
  readonly version: number
  readonly language: number
  readonly fields: Fields
  /** A view of the bytes received. */
  readonly body: Buffer
  readonly oneway: boolean
  readonly connection: Origin
  readonly arrival?: Arrival | undefined
  /** All bytes of the request, without the length prefix. */
  readonly frame?: Buffer
  /** A password for which an I/O thread has found the signature valid. It need not be the user's current one. */
  readonly signedWith?: string | undefined
  /** See `Decoding.bodyCrcOf`. */
  readonly bodyCrc?: number | undefined
  /**
   * Keeps a one-way request counted against the connection's limits until `respond` is called. For asynchronous
   * handlers; it has no effect on other requests, which always count.
   */
  hold(): void
  /** Sends the response. Must be called exactly once; it is discarded for one-way requests and closed connections. */
  respond(reply: Reply): void
  /**
   * Returns the request's buffer to the pool; `fields`, `body` and views of them must no longer be used. An optional
   * optimization for large, frequent requests.
   */
  release?(): void
}

/** Heap memory of an in-flight request, in addition to its frame. */
export const CALL_OVERHEAD_BYTES = 2_048

/** An estimate of the memory retained by a reference to `call`. */
export function retainedBytes({ fields, body }: Pick<Call, 'fields' | 'body'>): number {
  const headerBytes = fields.entries().reduce((sum, [name, value]) => sum + name.length + value.length, 0)
  return CALL_OVERHEAD_BYTES + Math.max(fields.bytes.length, body.length > 0 ? body.buffer.byteLength : 0) + headerBytes
}

export interface Route<Header> {
  /** A RequestCode, unique among the routes. */
  readonly code: number
  readonly request: HeaderSchema<Header>
  /** The ResponseCode for a missing or invalid header field. Defaults to SYSTEM_ERROR. */
  readonly illegal?: number
  /**
   * Returns the reply or a promise of it. Returns undefined if the handler calls `call.respond` itself or the request
   * is one-way. Exceptions are mapped to replies by `RouterDeps.errors`.
   */
  handle(header: Header, call: Call): Reply | Promise<Reply> | undefined
}

/** Ties the header's type to the handler's. */
export function route<Header>(row: Route<Header>): Route<unknown> {
  return row
}

export interface ErrorReply {
  readonly code: number
  /** Builds the remark. Defaults to the error message. */
  readonly remark?: (message: string) => string
}

/** Error code → reply. */
export type ErrorReplies = Readonly<Record<string, ErrorReply>>

export interface RouterDeps {
  readonly routes: readonly Route<unknown>[]
  readonly errors?: ErrorReplies
  readonly log: Log
  /** Wraps every call first, including rejected ones, to adapt responses for particular clients. */
  readonly adapt?: (call: Call) => Call
  /** Called for each request that is rejected because the requests in flight have used up their memory. */
  readonly onRejected?: ((connection: Origin) => void) | undefined
  /** Called before routing. Returns true if it takes over the call and will respond to it. */
  readonly intercept?: (call: Call) => boolean
  /** Explains why a request code is unsupported, for the remark. */
  readonly unsupportedReason?: (code: number) => string | undefined
}

export class Router {
  readonly #routes = new Map<number, Route<unknown>>()
  readonly #errors: ReadonlyMap<string, ErrorReply>
  readonly #log: Log
  readonly #intercept: ((call: Call) => boolean) | undefined
  readonly #unsupportedReason: (code: number) => string | undefined
  readonly #onRejected: RouterDeps['onRejected']
  readonly #adapt: ((call: Call) => Call) | undefined

  constructor(deps: RouterDeps) {
    for (const row of deps.routes) {
      assert(!this.#routes.has(row.code), 'two routes for %', requestCodeName(row.code))
      this.#routes.set(row.code, row)
    }
    this.#errors = new Map(Object.entries(deps.errors ?? {}))
    this.#log = deps.log
    this.#intercept = deps.intercept
    this.#unsupportedReason = deps.unsupportedReason ?? (() => undefined)
    this.#adapt = deps.adapt
    this.#onRejected = deps.onRejected
  }

  /** Rejects a request without dispatching it. */
  reject(original: Call, reply: Reply): void {
    this.#onRejected?.(original.connection)
    const call = this.#adapt?.(original) ?? original
    call.respond(reply)
  }

  /** Handles one request. Throws only assertion errors. */
  dispatch(original: Call): void {
    const call = this.#adapt?.(original) ?? original
    try {
      if (this.#intercept?.(call) === true) return
      const row = this.#routes.get(call.code)
      if (row === undefined) {
        const reason = this.#unsupportedReason(call.code)
        const remark = ` request type ${call.code} not supported${reason === undefined ? '' : `: ${reason}`}`
        return call.respond({ code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED, remark })
      }
      const result = row.handle(row.request.decode(call.fields), call)
      if (result === undefined) return
      if (result instanceof Promise) this.#respondAsync(call, result)
      else call.respond(result)
    } catch (error) {
      this.#failed(error, call)
    }
  }

  #failed(error: unknown, call: Call): void {
    call.respond(this.replyTo(error, call))
  }

  /** Maps a handler's exception to a reply. Rethrows assertion errors, which stop the node. */
  replyTo(error: unknown, call: Call): Reply {
    const code = errorCode(error)
    if (code === 'RMQ_ASSERTION') throw error
    const message = errorMessage(error)
    if (code === 'REMOTING_HEADER_INVALID') {
      return { code: this.#routes.get(call.code)?.illegal ?? ResponseCode.SYSTEM_ERROR, remark: message }
    }
    const row = code === undefined ? undefined : this.#errors.get(code)
    if (row !== undefined) return { code: row.code, remark: row.remark?.(message) ?? message }
    if (code === undefined) {
      this.#log.error(
        { error: formatErrorForLog(error), request: requestCodeName(call.code) },
        'request failed with an unexpected error',
      )
    }
    return { code: ResponseCode.SYSTEM_ERROR, remark: message }
  }

  #respondAsync(call: Call, result: Promise<Reply>): void {
    result.then(
      (reply) => call.respond(reply),
      (error: unknown) => this.#failed(error, call),
    )
  }
}
