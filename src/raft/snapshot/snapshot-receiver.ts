/** Receives snapshot chunks in order and streams them to the store, buffering at most one. */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { raftErrors } from '../protocol/errors.ts'
import type { Append, SnapshotChunk } from '../protocol/message.ts'
import type { LogState } from '../protocol/ports.ts'
import type { SnapshotMeta } from '../protocol/types.ts'

export interface SnapshotReceiverDeps {
  readonly install: (meta: SnapshotMeta, chunks: AsyncIterable<Uint8Array>) => Promise<LogState>
  /** Acknowledges the bytes below `position` to the sender of `message`. */
  readonly acknowledge: (message: SnapshotChunk, position: number) => void
  /** Called after installation; `last` is the final chunk. */
  readonly done: (state: LogState, last: SnapshotChunk) => void
  /** Installation failed and the log is unchanged; the leader retries. `isNewError` is false for a repeated error. */
  readonly failed: (error: unknown, isNewError: boolean) => void
  readonly fatal: (error: unknown) => void
}

export class SnapshotReceiver {
  readonly #deps: SnapshotReceiverDeps
  #current: IncomingSnapshot | undefined
  /** The last failure. On a full disk the same error can recur twice a second for days. */
  #lastError = ''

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
  abortIfSuperseded({ from, term, session }: Append): void {
    const message = this.#current?.message
    if (message?.from === from && message.term === term && session > message.session) this.#current?.abort()
  }

  receive(message: SnapshotChunk, payload: readonly Uint8Array[]): void {
    const current = this.#current
    if (current === undefined) {
      if (message.position === 0) this.#begin(message, payload)
      else this.#deps.acknowledge(message, 0)
      return
    }
    if (!current.isSameTransfer(message)) return current.abort()
    current.receive(message, payload)
  }

  stop(): void {
    this.#current?.abort()
  }

  #begin(message: SnapshotChunk, payload: readonly Uint8Array[]): void {
    const incoming = new IncomingSnapshot(message, this.#deps.acknowledge)
    this.#current = incoming
    this.#deps.install(message.meta, incoming).then(
      (state) => {
        this.#current = undefined
        this.#lastError = ''
        this.#deps.done(state, incoming.message)
      },
      (error: unknown) => {
        this.#current = undefined
        if (!isRetriableSnapshotError(error)) return this.#deps.fatal(error)
        const previousError = this.#lastError
        this.#lastError = errorMessage(error)
        this.#deps.failed(error, this.#lastError !== previousError)
      },
    )
    incoming.receive(message, payload)
  }
}

const retriableCodes: ReadonlySet<string | undefined> = new Set([
  'RAFT_SNAPSHOT_ABORTED',
  'RAFT_BAD_ENTRIES',
  'RAFT_LOG_FULL',
])

/** Whether the error left the log unchanged, so that the leader can retry. Any other error stops the node. */
export function isRetriableSnapshotError(error: unknown): boolean {
  return retriableCodes.has(errorCode(error))
}

/** One incoming snapshot, exposed to the store as a stream of chunks. */
class IncomingSnapshot implements AsyncIterable<Uint8Array> {
  readonly #acknowledge: (message: SnapshotChunk, position: number) => void
  #message: SnapshotChunk
  #position = 0
  #chunks: Uint8Array[] = []
  #aborted = false
  #wake: (() => void) | undefined

  constructor(first: SnapshotChunk, acknowledge: (message: SnapshotChunk, position: number) => void) {
    this.#message = first
    this.#acknowledge = acknowledge
  }

  /** The latest chunk message. */
  get message(): SnapshotChunk {
    return this.#message
  }

  isSameTransfer(message: SnapshotChunk): boolean {
    const { term, from, session, transferId } = this.#message
    return (
      message.term === term && message.from === from && message.session === session && message.transferId === transferId
    )
  }

  receive(message: SnapshotChunk, payload: readonly Uint8Array[]): void {
    this.#message = message
    // Backpressure: a chunk is acknowledged only after the store has consumed it.
    if (this.#chunks.length > 0) return
    if (message.position === this.#position) {
      for (const chunk of payload) {
        this.#chunks.push(chunk)
        this.#position += chunk.byteLength
      }
      if (this.#chunks.length > 0 || this.#isComplete) return this.#wakeReader()
    }
    this.#acknowledge(message, this.#position)
  }

  abort(): void {
    this.#aborted = true
    this.#wakeReader()
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    for (;;) {
      if (this.#aborted) {
        throw raftErrors.create('RAFT_SNAPSHOT_ABORTED', 'the snapshot transfer was aborted or superseded')
      }
      const chunk = this.#chunks[0]
      if (chunk !== undefined) {
        yield chunk
        this.#chunks.shift()
        if (this.#chunks.length === 0 && !this.#isComplete) this.#acknowledge(this.#message, this.#position)
      } else if (this.#isComplete) {
        return
      } else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
    }
  }

  get #isComplete(): boolean {
    return this.#position >= this.#message.meta.byteLength
  }

  #wakeReader(): void {
    const wake = this.#wake
    this.#wake = undefined
    wake?.()
  }
}
