/** Receives snapshot chunks in order and streams them to the store, buffering at most one. */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { raftErrors } from '../protocol/errors.ts'
import type { Append, ResetChunk } from '../protocol/message.ts'
import type { LogState, ResetMeta } from '../protocol/ports.ts'

export interface SnapshotReceiverDeps {
  readonly apply: (meta: ResetMeta, chunks: AsyncIterable<Uint8Array>) => Promise<LogState>
  /** Acknowledges the bytes below `position` to the sender of `message`. */
  readonly taken: (message: ResetChunk, position: number) => void
  /** Called after installation; `last` is the final chunk. */
  readonly done: (state: LogState, last: ResetChunk) => void
  /** Installation failed and the log is unchanged; the leader retries. `isNewError` is false for a repeated error. */
  readonly refused: (error: unknown, isNews: boolean) => void
  readonly fatal: (error: unknown) => void
}

export class SnapshotReceiver {
  readonly #deps: SnapshotReceiverDeps
  #current: Reception | undefined
  /** The last failure. On a full disk the same error can recur twice a second for days. */
  #refusedFor = ''

  constructor(deps: SnapshotReceiverDeps) {
    this.#deps = deps
  }

  /** True from the first chunk until installation succeeds or fails. */
  get isActive(): boolean {
    return this.#current !== undefined
  }

  /**
   * Aborts a transfer from another term. A fully received snapshot is still installed, because it is committed state.
   */
  abortUnless(term: number): void {
    if (this.#current !== undefined && this.#current.message.term !== term) this.#current.abort()
  }

  /**
   * Aborts the transfer when its leader sends an append in a later session. The leader has restarted the session and
   * sends no more chunks, so waiting for them would block appends.
   */
  overtakenBy({ from, term, session }: Append): void {
    const message = this.#current?.message
    if (message?.from === from && message.term === term && session > message.session) this.#current?.abort()
  }

  take(message: ResetChunk, payload: readonly Uint8Array[]): void {
    const current = this.#current
    if (current === undefined) {
      if (message.position === 0) this.#begin(message, payload)
      else this.#deps.taken(message, 0)
      return
    }
    if (!current.belongs(message)) return current.abort()
    current.take(message, payload)
  }

  stop(): void {
    this.#current?.abort()
  }

  #begin(message: ResetChunk, payload: readonly Uint8Array[]): void {
    const reception = new Reception(message, this.#deps.taken)
    this.#current = reception
    this.#deps.apply(message.meta, reception).then(
      (state) => {
        this.#current = undefined
        this.#refusedFor = ''
        this.#deps.done(state, reception.message)
      },
      (error: unknown) => {
        this.#current = undefined
        if (!isResetRefusal(error)) return this.#deps.fatal(error)
        const before = this.#refusedFor
        this.#refusedFor = errorMessage(error)
        this.#deps.refused(error, this.#refusedFor !== before)
      },
    )
    reception.take(message, payload)
  }
}

const refusals: ReadonlySet<string | undefined> = new Set([
  'RAFT_SNAPSHOT_ABORTED',
  'RAFT_BAD_ENTRIES',
  'RAFT_LOG_FULL',
])

/** Whether the error left the log unchanged, so that the leader can retry. Any other error stops the node. */
export function isResetRefusal(error: unknown): boolean {
  return refusals.has(errorCode(error))
}

/** One incoming snapshot, exposed to the store as a stream of chunks. */
class Reception implements AsyncIterable<Uint8Array> {
  readonly #taken: (message: ResetChunk, position: number) => void
  #message: ResetChunk
  #position = 0
  #chunks: Uint8Array[] = []
  #aborted = false
  #wake: (() => void) | undefined

  constructor(first: ResetChunk, taken: (message: ResetChunk, position: number) => void) {
    this.#message = first
    this.#taken = taken
  }

  /** The latest chunk message. */
  get message(): ResetChunk {
    return this.#message
  }

  belongs(message: ResetChunk): boolean {
    const { term, from, session, reset } = this.#message
    return message.term === term && message.from === from && message.session === session && message.reset === reset
  }

  take(message: ResetChunk, payload: readonly Uint8Array[]): void {
    this.#message = message
    // Backpressure: a chunk is acknowledged only after the store has consumed it.
    if (this.#chunks.length > 0) return
    if (message.position === this.#position) {
      for (const chunk of payload) {
        this.#chunks.push(chunk)
        this.#position += chunk.byteLength
      }
      if (this.#chunks.length > 0 || this.#isWhole) return this.#stir()
    }
    this.#taken(message, this.#position)
  }

  abort(): void {
    this.#aborted = true
    this.#stir()
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    for (;;) {
      if (this.#aborted)
        throw raftErrors.create('RAFT_SNAPSHOT_ABORTED', 'the snapshot transfer was aborted or superseded')
      const chunk = this.#chunks[0]
      if (chunk !== undefined) {
        yield chunk
        this.#chunks.shift()
        if (this.#chunks.length === 0 && !this.#isWhole) this.#taken(this.#message, this.#position)
      } else if (this.#isWhole) {
        return
      } else {
        await new Promise<void>((resolve) => (this.#wake = resolve))
      }
    }
  }

  get #isWhole(): boolean {
    return this.#position >= this.#message.meta.byteLength
  }

  #stir(): void {
    const wake = this.#wake
    this.#wake = undefined
    wake?.()
  }
}
